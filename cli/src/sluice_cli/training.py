"""Runs the training pipeline and shows its progress on the terminal."""

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from sluice.services.target import DEFAULT_WORKSPACE
from sluice_components.evaluation_report import NOT_MEASURED, format_value
from sluice_components.hints import find_hints
from sluice_components.project.config import Project
from sluice_components.project.load import load_project
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.progress import show_progress
from sluice_pipelines.result_text import format_rows, format_serving, list_warnings, read_reviewed
from sluice_pipelines.runner import TrainingResult, run_local

from sluice_cli.output import console

_SHOWN: Final = 10
"""The number of dropped features that are listed on the terminal."""


def train_with_progress(
    file: Path, workspace: Path, to: Console = console, runner: ModuleRunner | None = None
) -> dict[str, Any]:
    """Train a project locally, and return a JSON-compatible result."""
    project = load_project(file)
    with show_progress(to) as on_progress:
        result = run_local(
            project, base=file.parent, workspace=workspace, on_progress=on_progress, runner=runner
        )
    print_hints(project, result, to)
    summary = print_result(result, to, project)
    to.print(
        _format_next_step(result, project.registration.alias, workspace),
        markup=False,
        soft_wrap=True,
    )
    return summary


def print_hints(project: Project, result: TrainingResult, to: Console) -> None:
    """Print suggestions for improving a project after successful training."""
    seen = project.model_copy(update={"features": project.features.without(result.dropped)})
    for hint in find_hints(seen, result.artifacts["train"]):
        to.print(f"hint: {hint}", markup=False, soft_wrap=True)


def print_result(
    result: TrainingResult, to: Console, project: Project | None = None
) -> dict[str, Any]:
    """Print the result and return it for JSON output. With `project`, also report row usage."""
    to.print(_format_result(result))
    to.print(_format_metrics(result), markup=False, soft_wrap=True)
    if result.champion:
        to.print(f"champion: {result.champion.describe()}", markup=False, soft_wrap=True)
    if result.compilation:
        to.print(result.compilation, markup=False, soft_wrap=True)
    if result.serving:
        to.print(format_serving(result.serving), markup=False, soft_wrap=True)
    warnings = list_warnings(result, project) if project else list(result.warnings)
    for warning in warnings:
        to.print(f"warning: {warning}", markup=False, soft_wrap=True)
    if result.dropped:
        to.print(_format_dropped(result.dropped), markup=False, soft_wrap=True)
    reviewed = read_reviewed(result) if project and project.reviewed else None
    to.print(format_rows(result, project, reviewed), markup=False, soft_wrap=True)
    return {
        "model": f"models:/{result.model_name}/{result.version}",
        "digest": result.digest,
        "package": result.source,
        "run": result.run_id,
        "metrics": dict(result.metrics),
        "baseline": dict(result.baseline),
        **({"champion": result.champion.model_dump(mode="json")} if result.champion else {}),
        "compilation": result.compilation,
        **({"serving": result.serving.model_dump(exclude={"digest"})} if result.serving else {}),
        "warnings": warnings,
        "dropped": list(result.dropped),
        "rows": {
            "read": result.rows.read,
            "kept": result.rows.kept,
            "quarantined": result.rows.quarantined,
        },
        **({"reviewed": reviewed.model_dump(exclude={"keys"})} if reviewed else {}),
        **({"refit": {"rows": result.refit_rows}} if result.refit_rows else {}),
        "report": str(result.report),
        "quarantine": str(result.quarantine),
        "artifacts": {name: str(path) for name, path in result.artifacts.items()},
        "seconds": dict(result.seconds),
        "log": str(result.log),
    }


def _format_result(result: TrainingResult) -> str:
    head = f"[bold]models:/{result.model_name}/{result.version}[/]  {result.digest[:19]}"
    return f"{head}  {sum(result.seconds.values()):.1f} s"


def _format_metrics(result: TrainingResult) -> str:
    """Format each metric next to the score of a constant baseline."""
    rows = [("", "model", "baseline")]
    for name, value in result.metrics.items():
        constant = result.baseline.get(name)
        baseline = NOT_MEASURED if constant is None else format_value(constant)
        rows.append((name, format_value(value), baseline))
    width = max(len(name) for name, _, _ in rows)
    return "\n".join(f"{name:<{width}}  {value:>10}  {other:>15}" for name, value, other in rows)


def _format_dropped(names: Sequence[str]) -> str:
    # In a long list, the last entry is the number of further features.
    shown = ", ".join(names[:_SHOWN]) + (" and others" if len(names) > _SHOWN else "")
    return f"dropped uninformative features: {shown}; see the report for details"


def _format_next_step(result: TrainingResult, alias: str, workspace: Path) -> str:
    """Return instructions for serving the model."""
    name = result.model_name
    file = Path(f"{name}.yaml")
    if file.exists():
        from sluice.services.deployment_file import advise_on_file  # noqa: PLC0415 - slow to import

        return advise_on_file(file, name, result.version, alias, result.digest)
    where = "" if workspace == DEFAULT_WORKSPACE else f" -w {shlex.quote(str(workspace))}"
    return f"to serve it, run `sluice rollout init {name}{where}`"
