"""Publishes the interface of a loaded model, so that the operator can compare revisions."""

from collections.abc import Sequence
from pathlib import Path

from sluice_package.interface import describe_interface
from sluice_package.layout import PROFILE
from sluice_package.profile import Profile

from sluice_serving.metrics import INTERFACES
from sluice_serving.model_service import ModelService
from sluice_serving.response import TensorMetadata


def publish_interface(
    folder: Path, service: ModelService, outputs: Sequence[TensorMetadata]
) -> None:
    """Publish the interface of the package in `folder`, which the service has verified."""
    profile = Profile.model_validate_json((folder / PROFILE).read_bytes())
    datatypes = {one["name"]: one["datatype"] for one in outputs}
    interface = describe_interface(
        service.contract,
        profile,
        datatypes,
        service.tagger.declared,
        has_views=bool(service.lookup),
        objective=service.objective,
    )
    INTERFACES.publish(service.settings, interface | {"digest": service.digest})
