"""Finds and compares the training runs of a workspace or a cluster."""

import sqlite3
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from sluice_base.text import Text
from sluice_components.register.mlflow_run import (
    TrainingRun,
    TrialRun,
    read_run_ids,
    read_runs,
    read_trials,
    read_versions,
)
from sluice_components.registry import sqlite_file
from sluice_core.types import REGISTRY_PREFIX

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.installation.registry import tracking_uri
from sluice.services.installation.target import Target, format_hint

__all__ = ["TrainingRun", "TrialRun", "read_runs", "read_trials"]

SHORT_ID: Final = 8
"""The number of ID characters shown. Any unique prefix is accepted as input."""
_TAGS: Final = {
    "data": {
        "source": "sluice.data.raw",
        "training rows": "sluice.data.training",
        "hold-out": "sluice.data.holdout",
    },
    "code": {"commit": "mlflow.source.git.commit", "Sluice": "sluice.code"},
    "environment": {"libraries": "sluice.libraries", "everything": "sluice.environment"},
}
"""The run tags that identify a model's data, code and environment."""
Pair = tuple[Any, Any]
Differences = dict[str, dict[str, Pair]]


def complete_runs(workspace: Path, incomplete: str) -> list[str]:
    """Return the run IDs with this prefix. Errors give an empty list, to keep the shell quiet."""
    ids = _read_quietly(read_run_ids, workspace)
    return [one[:SHORT_ID] for one in ids if one.startswith(incomplete)]


def complete_versions(workspace: Path, incomplete: str) -> list[str]:
    """Return the versions with this prefix, as `churn/3` or, if so typed, as `models:/churn/3`."""
    prefix = REGISTRY_PREFIX if incomplete.startswith(REGISTRY_PREFIX) else ""
    names = [f"{prefix}{one}" for one in _read_quietly(read_versions, workspace)]
    return [name for name in names if name.startswith(incomplete)]


def _read_quietly(read: Callable[[Path], list[str]], workspace: Path) -> list[str]:
    store = sqlite_file(tracking_uri(workspace))
    try:
        return read(store) if store is not None else []
    except sqlite3.Error:
        return []


def find_differences(one: TrainingRun, other: TrainingRun) -> Differences:
    """Return the differing values by category, with None for a value that a run lacks."""
    parts: dict[str, tuple[Mapping[str, Any], Mapping[str, Any]]] = {
        part: (_pick_tags(one, tags), _pick_tags(other, tags)) for part, tags in _TAGS.items()
    }
    parts["parameters"] = (one.parameters, other.parameters)
    parts["figures"] = (one.metrics, other.metrics)
    found = {part: _differ(*values) for part, values in parts.items()}
    return {part: pairs for part, pairs in found.items() if pairs}


def _pick_tags(run: TrainingRun, tags: Mapping[str, str]) -> dict[str, str]:
    return {name: run.tags[tag] for name, tag in tags.items() if tag in run.tags}


def _differ(one: Mapping[str, Any], other: Mapping[str, Any]) -> dict[str, Pair]:
    names = dict.fromkeys([*one, *other])
    pairs = {name: (one.get(name), other.get(name)) for name in names}
    return {name: pair for name, pair in pairs.items() if pair[0] != pair[1]}


def pick_run(runs: Sequence[TrainingRun], text: str, target: Target) -> TrainingRun:
    """Return the run identified by a version, such as `3` or `churn/3`, or by an ID prefix."""
    named = text.removeprefix(REGISTRY_PREFIX)
    by_version = [r for r in runs if r.version and named in {r.version, f"{r.model}/{r.version}"}]
    found = by_version or [run for run in runs if text and run.id.startswith(text)]
    if not found:
        raise NotFoundError(
            Text(
                "{!r} matches no run ID or model version; {} lists them",
                text,
                format_hint(target, "runs"),
            ),
            code="RunNotFound",
        )
    if len(found) > 1:
        several = ", ".join(format_title(run) for run in found[:5])
        raise InvalidInputError(
            f"{text!r} is ambiguous, because it matches {several}",
            hint="use a longer ID or NAME/VERSION",
            code="AmbiguousRun",
        )
    return found[0]


def run_to_dict(run: TrainingRun) -> dict[str, Any]:
    return {
        "run": run.id,
        "began": run.began.isoformat(),
        "model": run.model,
        "version": run.version or None,
        "accepted": run.accepted,
        "refusals": run.refusals,
        "metrics": run.metrics,
        "rows": run.rows,
        "trials": run.trials,
    }


def format_title(run: TrainingRun) -> str:
    version = f" ({run.model}/{run.version})" if run.version else ""
    return f"{run.id[:SHORT_ID]}{version}"
