"""What each kind of change must be able to say."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from sluice_components.project.config import Project
from sluice_operator.api.retraining import Trigger

from sluice_cli.impact.graph import StepImpact
from sluice_cli.impact.inventory import ProjectFile
from sluice_cli.impact.models import Model


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """How a project or a model depends on what is changed."""

    role: str
    """In a word or two, for scripts."""
    why: str
    triggers: tuple[Trigger, ...] = ()
    """Of a project: those by which retraining notices the change."""
    steps: Sequence[StepImpact] = ()
    """Of a project."""


class Change(Protocol):
    """A file, column, step or package that is about to change."""

    def trace_project(self, found: ProjectFile) -> Use | None:
        """None if the project does not depend on it."""
        ...

    def trace_model(self, model: Model, project: Project) -> Use | None:
        """None if the model, made from that project, does not depend on it."""
        ...

    def explain_absence(self) -> str:
        """For a name that nothing depends on: where it was looked for, and near ones."""
        ...
