"""The version of a server that already serves when its deployment is created."""

from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.server import _IMAGE, _URL, _VERSION, UrlPath


class Baseline(ApiModel):
    """The version that serves today. Its other settings are those of `model`."""

    version: Annotated[str, Field(max_length=63, pattern=_VERSION)]
    """Your name for this version."""
    url: Annotated[str, Field(max_length=512, pattern=_URL)] | None = None
    """Its base URL, if `model` has a `url`."""
    image: Annotated[str, Field(max_length=512, pattern=_IMAGE)] | None = None
    """Its image, if `model` has an `image`."""
    server_path: UrlPath | None = None
    """Its path for predictions, if that differs from `request.path`."""
