"""The container image of all components, which is fixed when a pipeline is compiled."""

import os
import re
from typing import Final

from sluice_base.errors import InvalidValueError
from sluice_base.version import VERSION

IMAGE: Final = os.environ.get("SLUICE_COMPONENTS_IMAGE", f"sluice-components:{VERSION}")
"""Registry, name and tag; `SLUICE_COMPONENTS_IMAGE` overrides it at compile time."""
_REFERENCE: Final = re.compile(
    r"(?P<name>([\w.-]+:\d+/)?[\w.-]+(/[\w.-]+)*)"
    r"(:(?P<tag>[\w][\w.-]{0,127}))?(@sha256:[0-9a-f]{64})?"
)


def require_fixed_image(reference: str) -> str:
    """Return the image reference after checking that it is pinned to a tag or digest.

    Raises:
        ValueError: It has neither tag nor digest, or the tag is `latest`.
    """
    found = _REFERENCE.fullmatch(reference)
    if found is None:
        raise InvalidValueError(
            f"{reference!r} is not a valid image reference; use [REGISTRY/]NAME:TAG",
            code="InvalidImage",
        )
    if "@" in reference:
        return reference
    if found["tag"] in {None, "latest"}:
        raise InvalidValueError(
            f"the image {reference!r} is not pinned, so it can change between runs; use a release "
            "tag or a digest",
            code="MutableImageTag",
        )
    return reference
