"""Reads the objective and the hold-out figures of the model that a plan is about."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from math import sqrt
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote, urlsplit

from sluice_base.masking import hide_passwords
from sluice_core.api.compatibility import Compatibility
from sluice_core.api.server import Server, ServerResponse
from sluice_core.tally import ModelObjective
from sluice_operator.rollout.model_interface import ModelInterface, ObjectiveInterface
from sluice_operator.rollout.objective import choose_objective, convert_objective
from sluice_operator.simulation.labels_needed import ClassResult, HoldoutFigures
from sluice_package.objective import Goal, Objective, choose_positive, read_objective

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS

if TYPE_CHECKING:
    from sluice_package.package import ModelPackage


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedModel:
    """What a plan knows about a model."""

    objective: ModelObjective | None = None
    purpose: str = ""
    """The objective in words."""
    figures: HoldoutFigures = field(default_factory=HoldoutFigures)
    may_have_segments: bool = True
    """False if the package is known to have no `slices` or `protected` columns."""
    inputs: int = 0
    problem: str = ""
    """Why the package was not read."""


def read_model(uri: str, target: Target, workspace: Path, folder: Path) -> PlannedModel:
    """Read a registered package, or one whose path is relative to `folder`."""
    try:
        if uri.startswith("models:/"):
            return _read_registered(uri, target, workspace)
        parts = urlsplit(uri)
        if not target.traits.reads_local_files or parts.scheme not in {"", "file"}:
            return PlannedModel(problem="it is neither registered nor in a local folder")
        from sluice_package.package import ModelPackage  # noqa: PLC0415 - slow to import

        return _describe(ModelPackage.open(folder / (unquote(parts.path) if parts.scheme else uri)))
    except (*KNOWN_ERRORS, ValueError) as error:
        return PlannedModel(problem=hide_passwords(str(error)))


def describe_server(server: Server) -> PlannedModel:
    """Return what the spec states about a user's own server, which has no hold-out figures."""
    if server.is_judged_on_feedback:
        return PlannedModel(purpose="earn feedback from its users", may_have_segments=False)
    response = server.response or ServerResponse()
    classes, usual = response.classes, Goal.CLASSIFY if response.classes else Goal.AMOUNT
    objective = Objective(
        goal=Goal(server.objective.goal) if server.objective else usual,
        positive=choose_positive(dict.fromkeys(classes, 0), response.positive),
        has_probabilities=bool(response.score or response.confidence),
        loss=None if classes else "squared",
    )
    if server.sample and not server.objective:
        return PlannedModel(problem="model.sample has the objective")
    return PlannedModel(
        objective=convert_objective(ObjectiveInterface.model_validate(objective.model_dump())),
        purpose=objective.describe(),
        may_have_segments=bool(server.sample),
    )


def _read_registered(uri: str, target: Target, workspace: Path) -> PlannedModel:
    if not choose_installation(target).has_registry(workspace):
        return PlannedModel(problem="the workspace has no registry")
    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow to import

    with open_registry(target, workspace, None) as registry, registry.open_package(uri) as package:
        return _describe(package)


def _describe(package: "ModelPackage") -> PlannedModel:
    from sluice_package.holdout import read_holdout_performance  # noqa: PLC0415 - slow to import
    from sluice_package.interface import describe_interface  # noqa: PLC0415 - slow to import
    from sluice_package.segments import read_segments  # noqa: PLC0415 - slow to import

    objective, figures = read_objective(package), HoldoutFigures()
    if package.contract.classes:
        # The metrics of a manually sealed package can have any shape.
        with suppress(AttributeError, KeyError, TypeError, ValueError):
            figures = _parse_classes(package.metrics, objective.positive)
    elif (holdout := read_holdout_performance(package)) and holdout.capped_loss:
        figures = HoldoutFigures(errors=(holdout.capped_loss, sqrt(holdout.variance)))
    interface = ModelInterface.model_validate(
        describe_interface(package.contract, package.profile, objective=objective)
    )
    return PlannedModel(
        objective=choose_objective(interface, interface, Compatibility()),
        purpose=objective.describe(),
        figures=figures,
        inputs=len(package.contract.input.columns),
        may_have_segments=bool(read_segments(package)),
    )


def _parse_classes(metrics: Mapping[str, Any], positive: str | None) -> HoldoutFigures:
    found = [one for one in metrics["per_class"] if one["rows"] > 0]
    rows, auc = sum(one["rows"] for one in found), metrics["metrics"].get("roc_auc")
    classes = {
        one["name"]: ClassResult(
            one["rows"] / rows, float(one["recall"] or 0), float(one["precision"] or 0)
        )
        for one in found
    }
    return HoldoutFigures(
        classes=classes if len(classes) > 1 else {},
        positive=positive,
        auc=None if auc is None else float(auc),
    )
