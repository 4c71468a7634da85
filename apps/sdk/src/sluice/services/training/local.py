"""Trains a project on this machine. Slow imports come late, so the fork server starts first."""

from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from sluice_pipelines.module_runner import (
    RUNNER_LIBRARIES,
    SHARED_LIBRARIES,
    ModuleRunner,
    fork_module_runner,
)
from sluice_pipelines.progress import show_progress
from sluice_pipelines.workspace import Workspace

from sluice.services.messages.notices import show_steps

if TYPE_CHECKING:
    from sluice.services.training.summary import Summary

__all__ = ["ModuleRunner", "show_progress", "train_locally"]


def train_locally(
    file: Path, workspace: Path, runner: ModuleRunner | None = None, *, trainer: str = ""
) -> "Summary":
    """Train a project and register its model. The trainer defaults to this user.

    Raises:
        ProjectError: The project is invalid, or another run is in progress in the workspace.
        PipelineFailedError: A step failed, or the model was refused.
    """
    checked, passed = Workspace(root=workspace).checked, ""
    with suppress(OSError, ValueError):  # after an edit, the steps need scikit-learn anyway
        if checked.stat().st_mtime >= file.stat().st_mtime:
            passed = checked.read_text("utf-8")
    shared = RUNNER_LIBRARIES if passed else SHARED_LIBRARIES
    with nullcontext(runner) if runner else fork_module_runner(shared) as used:
        from sluice_components.project.load import load_project  # noqa: PLC0415
        from sluice_components.project.validation import digest_estimators  # noqa: PLC0415
        from sluice_pipelines.runner import run_local  # noqa: PLC0415

        from sluice.services.training.summary import format_next_step, summarize  # noqa: PLC0415

        project = load_project(file, passed)
        with show_steps() as on_progress:
            result = run_local(
                project,
                base=file.parent,
                workspace=workspace,
                on_progress=on_progress,
                runner=used,
                trainer=trainer,
            )
        with suppress(OSError):
            checked.write_text(digest_estimators(dict(project)), "utf-8")
        summary = summarize(result, project)
        advice = format_next_step(result, project.registration.alias, workspace)
        return replace(summary, text=f"{summary.text}\n{advice}")
