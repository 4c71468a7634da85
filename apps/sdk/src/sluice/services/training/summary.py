"""Summarizes a training result, as lines of text and as JSON."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from sluice_components.evaluation_report import NOT_MEASURED, format_value
from sluice_components.hints import find_hints
from sluice_components.project.config import Project
from sluice_components.reviewed_rows import ReviewReport
from sluice_core.signing.keys import SHORT_ID
from sluice_pipelines.result_text import (
    format_rows,
    format_serving,
    list_warnings,
    read_reviewed,
    read_samples,
)
from sluice_pipelines.runner import TrainingResult

from sluice.services.installation.target import DEFAULT_WORKSPACE

_SHOWN: Final = 10
"""The number of dropped features that are listed on the terminal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Summary:
    """The result of a successful training run."""

    hints: Sequence[str]
    """Suggestions for improving the project."""
    text: str
    """The hints, the version, its metrics and warnings, and the use of the rows."""
    data: dict[str, Any]
    """The result in a form that JSON can represent."""


def summarize(
    result: TrainingResult, project: Project | None = None, *, has_files: bool = True
) -> Summary:
    """Summarize a result. With `project`, also give hints and report how the rows were used.

    Without `has_files`, the text omits the paths of the report and of the quarantined rows.
    """
    hints = _list_hints(project, result) if project else []
    warnings = list_warnings(result, project) if project else list(result.warnings)
    reviewed = read_reviewed(result) if project and project.reviewed else None
    lines = [
        *(f"hint: {hint}" for hint in hints),
        _format_result(result),
        result.signed_by and f"signed with the key {result.signed_by[:SHORT_ID]}",
        _format_metrics(result),
        result.champion and f"champion: {result.champion.describe()}",
        result.serving and format_serving(result.serving),
        *(f"warning: {warning}" for warning in warnings),
        result.dropped and _format_dropped(result.dropped),
        format_rows(result, project, reviewed, has_files=has_files),
    ]
    text = "\n".join(line for line in lines if line)
    return Summary(hints=hints, text=text, data=_to_dict(result, warnings, reviewed))


def _list_hints(project: Project, result: TrainingResult) -> list[str]:
    seen = project.model_copy(update={"features": project.features.without(result.dropped)})
    return list(find_hints(seen, result.artifacts["train"]))


def _to_dict(
    result: TrainingResult, warnings: list[str], reviewed: ReviewReport | None
) -> dict[str, Any]:
    sample, refit = ({"sample": one.model_dump()} if one else {} for one in read_samples(result))
    return {
        "model": f"models:/{result.model_name}/{result.version}",
        "digest": result.digest,
        "package": result.source,
        **({"signed_by": result.signed_by} if result.signed_by else {}),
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
        **sample,
        **({"refit": {"rows": result.refit_rows, **refit}} if result.refit_rows else {}),
        "report": str(result.report),
        "quarantine": str(result.quarantine),
        "artifacts": {name: str(path) for name, path in result.artifacts.items()},
        "seconds": dict(result.seconds),
        "log": str(result.log),
    }


def _format_result(result: TrainingResult) -> str:
    head = f"models:/{result.model_name}/{result.version}  {result.digest[:19]}"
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


def format_next_step(result: TrainingResult, alias: str, workspace: Path) -> str:
    """Return instructions for serving the model."""
    name = result.model_name
    file = Path(f"{name}.yaml")
    if file.exists():
        from sluice.services.policy.deployment_file import advise_on_file  # noqa: PLC0415 - slow to import

        return advise_on_file(file, name, result.version, alias, result.digest)
    where = "" if workspace == DEFAULT_WORKSPACE else f" -w {shlex.quote(str(workspace))}"
    return f"to serve it, run `sluice rollout init {name}{where}`"
