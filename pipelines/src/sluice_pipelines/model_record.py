"""Read how a model was trained from its lineage, and list what has changed since."""

from collections.abc import Iterator, Mapping
from importlib.metadata import PackageNotFoundError, version
from typing import Any

from pydantic import ValidationError
from sluice_base.text import Text
from sluice_components.environment import environment, source_digest
from sluice_components.errors import format_path
from sluice_components.evaluation_report import FeatureSelection, unpack_report
from sluice_components.parameter import shorten_names
from sluice_components.project.config import Project
from sluice_components.project.features import Features
from sluice_package.contract import Contract
from sluice_package.layout import LINEAGE
from sluice_package.package import ModelPackage

from sluice_pipelines.errors import RecordError


def read_project(recorded: ModelPackage) -> Project:
    """Return the project as it was at training time, including the results of any search.

    Raises:
        RecordError: The lineage has no project, or this version of Sluice cannot read it.
    """
    file = recorded.folder / LINEAGE
    if recorded.is_imported:
        raise RecordError(
            f"{file}: the model was trained elsewhere, so Sluice cannot reproduce it",
            hint=Text("run {sluice package --from} again, and compare the digests"),
            code="ImportedModel",
        )
    values = recorded.lineage.get("parameters", {}).get("values")
    if not values:
        raise RecordError(
            f"{file}: `parameters.values` is missing, so the model cannot be reproduced",
            hint=Text("run {sluice train}, and verify the new version"),
            code="MissingParameters",
        )
    try:
        return Project.model_validate(values)
    except ValidationError as error:
        first = error.errors()[0]
        raise RecordError(
            f"{file}: parameters.values.{format_path(first['loc'])}: {first['msg']}",
            hint="verify the model with the version of Sluice that trained it",
            code="IncompatibleRecord",
        ) from error


def list_changes(lineage: Mapping[str, Any]) -> Iterator[str]:
    """Yield the recorded software versions that have changed since the model was trained."""
    then, now = lineage.get("environment", {}), environment()
    if lineage.get("code", {}).get("digest") not in {None, source_digest()}:
        yield "the version of Sluice changed"
    pairs = {"Python": (then.get("python"), now["python"])}
    pairs["the platform"] = (then.get("platform"), now["platform"])
    for pinned in then.get("requirements", ()):
        name, _, number = pinned.partition("==")
        pairs[name] = (number, _find_version(name))
    changed = {name: pair for name, pair in pairs.items() if pair[0] not in {None, pair[1]}}
    yield from (f"{name} was {was} and is now {found}" for name, (was, found) in changed.items())
    if not changed and then.get("digest") not in {None, now["digest"]}:
        yield "installed packages other than the model's libraries changed"


def list_other_features(
    then: Contract, features: Features, selection: dict[str, Any] | None
) -> Iterator[str]:
    """Yield the differences between the current and the recorded `features.select` result.

    Args:
        then: The contract of the recorded model.
        features: The project's features.
        selection: The selection report of the new training, if selection is enabled.
    """
    if found := unpack_report(FeatureSelection, selection):
        features = features.without(found.dropped)
    known = [column.name for column in then.input.columns]
    if more := [name for name in features.names if name not in known]:
        yield f"`features.select` now keeps {', '.join(shorten_names(more))}"
    if less := [name for name in known if name not in features.names]:
        yield f"`features.select` now drops {', '.join(shorten_names(less))}"


def _find_version(name: str) -> str:
    try:
        return version(name)
    except PackageNotFoundError:
        return "not installed"
