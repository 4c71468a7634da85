"""The interface that each kind of change implements."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from sluice_components.project.config import Project
from sluice_core.api.retraining import Trigger

from sluice.services.impact.graph import StepImpact
from sluice.services.impact.inventory import ProjectFile
from sluice.services.impact.models import Model


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """How a project or model depends on the changed object."""

    role: str
    """A short, machine-readable name for the dependency."""
    why: str
    triggers: tuple[Trigger, ...] = ()
    """For a project, the retraining triggers that the change fires."""
    steps: Sequence[StepImpact] = ()
    """For a project, the effect on each step."""


class Change(Protocol):
    """A file, column, step or package that is about to change."""

    def trace_project(self, found: ProjectFile) -> Use | None:
        """Return how a project depends on the change, or None if it does not."""
        ...

    def trace_model(self, model: Model, project: Project) -> Use | None:
        """Return how a model trained from `project` depends on the change, or None."""
        ...

    def explain_absence(self) -> str:
        """Explain that nothing depends on the name, and suggest similar names."""
        ...
