"""The arguments of an own step. Building a pipeline needs them, so this imports no pandas."""

from typing import Any

from sluice_package.schema import Column

from sluice_components.project.config import Project, as_parameter
from sluice_components.project.field_types import Section
from sluice_components.project.own_code import OwnStep


class StepPlan(Section):
    """What a step must know about its project."""

    is_final: bool = False
    """Whether the table is only stored, so that it may have any rows and columns."""
    features: tuple[str, ...] = ()
    label: str = ""
    """The target column, if the table has rows of the hold-out."""
    time: str | None = None
    computes: tuple[Column, ...] = ()
    personal: tuple[str, ...] = ()
    seed: int = 0

    @property
    def computed_features(self) -> list[str]:
        """The inputs of the model that the step adds."""
        return [one.name for one in self.computes if one.name in self.features]


def plan_step(project: Project, step: OwnStep) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the arguments `code` and `plan` of one of the project's steps."""
    plan = StepPlan(
        is_final=step.after == "evaluate",
        features=() if step.after == "evaluate" else project.features.names,
        label=project.target.column if step.after == "ingest" else "",
        time=project.time,
        computes=tuple(one for one in project.columns if one.name in step.computes),
        personal=tuple(one.name for one in project.columns if one.personal),
        seed=project.seed,
    )
    return as_parameter(step.prune()), as_parameter(plan)
