"""A project that has been trained once, and can be trained again with changes."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from sluice_components.registry import connect
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.progress import Step, StepState
from sluice_pipelines.runner import TrainingResult, run_local
from sluice_pipelines.workspace import Workspace

from support.data.training_projects import tumour_project


@dataclass(frozen=True)
class TrainedProject:
    """The tumour project, its workspace, and the result and progress of its first run."""

    base: Path
    workspace: Path
    first: TrainingResult
    seen: list[tuple[Step, ...]]
    runner: ModuleRunner

    @classmethod
    def create(cls, base: Path, runner: ModuleRunner) -> Self:
        """Write the project into the folder and train it."""
        return cls(base, base / "work", *_train(base, runner), runner)

    def train(self, **changes: Any) -> tuple[TrainingResult, dict[str, StepState]]:
        """Train with changed sections. Return the result and the final state of each step."""
        result, seen = _train(self.base, self.runner, **changes)
        return result, {step.name: step.state for step in seen[-1]}

    @property
    def registry(self) -> Any:
        """A client of its MLflow registry."""
        return connect(Workspace(root=self.workspace).tracking_uri)


def _train(
    base: Path, runner: ModuleRunner, **changes: Any
) -> tuple[TrainingResult, list[tuple[Step, ...]]]:
    seen: list[tuple[Step, ...]] = []
    project = tumour_project(base, **changes)
    result = run_local(
        project, base=base, workspace=base / "work", on_progress=seen.append, runner=runner
    )
    return result, seen
