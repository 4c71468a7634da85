"""`sluice runs`: list and compare the training runs of a workspace or a cluster."""

import sqlite3
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

import typer
from rich.markup import escape
from rich.table import Table
from sluice.services.model_registry import tracking_uri
from sluice.services.registry_access import Registry
from sluice.services.target import Target, format_hint
from sluice_components.register.run_history import (
    TrainingRun,
    TrialRun,
    read_run_ids,
    read_runs,
    read_trials,
    read_versions,
)
from sluice_components.registry import sqlite_file
from sluice_core.text import format_count
from sluice_core.types import REGISTRY_PREFIX

from sluice_cli.commands.options import Output
from sluice_cli.output import console, print_json

SHORT_ID: Final = 8
"""The number of ID characters shown. Any unique prefix is accepted as input."""
_DIGEST_LENGTH: Final = len("sha256:") + 12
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


def list_runs(registry: Registry, most: int, output: Output) -> None:
    """Print one line for each of the newest runs."""
    runs = read_runs(registry.connect())[:most]
    if output is Output.JSON:
        print_json([_to_dict(run) for run in runs])
        return
    table = _new_table("run", "when", "model", "accepted", "hold-out metrics", "rows", "trials")
    for run in runs:
        metrics = "  ".join(f"{name} {value:.4g}" for name, value in run.main_metrics.items())
        model = f"{run.model}/{run.version}" if run.version else run.model
        when = f"{run.began.astimezone():%Y-%m-%d %H:%M}"
        rows = f"{sum(n for part, n in run.rows.items() if part != 'refit'):,}"
        cells = (run.id[:SHORT_ID], when, model, run.outcome, metrics, rows, str(run.trials or ""))
        table.add_row(*map(escape, cells))
    empty = f"no training runs yet; run {format_hint(registry.target, 'train')}"
    console.print(table if runs else escape(empty))


def list_trials(registry: Registry, named: str, most: int, output: Output) -> None:
    """Print the search trials, best first, of the given run or of each of the newest runs."""
    client = registry.connect()
    runs = read_runs(client)
    chosen = [_pick_run(runs, named, registry.target)] if named else runs[:most]
    found = {run.id: read_trials(client, run.id) for run in chosen if run.trials}
    if output is Output.JSON:
        print_json(
            [
                {"run": run, "trials": [asdict(one) for one in trials]}
                for run, trials in found.items()
            ]
        )
        return
    for run in chosen:
        if run.id in found:
            console.print(
                f"{_format_title(run)}: {format_count(run.trials, 'trial')}", markup=False
            )
            console.print(_build_ranking(found[run.id]))
    if not found:
        console.print(
            "these runs have no hyperparameter search; add `tune` to sluice.yaml to enable one"
        )


def _build_ranking(trials: Sequence[TrialRun]) -> Table:
    metric = next((name for trial in trials for name in trial.metrics), "")
    table = _new_table("", metric, "estimator", "parameters")
    for one in trials:
        value = "failed" if metric not in one.metrics else f"{one.metrics[metric]:.4g}"
        parameters = ", ".join(f"{name}={text}" for name, text in one.parameters.items())
        table.add_row(*map(escape, (str(one.rank), value, one.estimator, parameters)))
    return table


def compare_runs(registry: Registry, first: str, second: str, output: Output) -> None:
    """Print the differences between the inputs and results of two runs."""
    runs = read_runs(registry.connect())
    one, other = (_pick_run(runs, text, registry.target) for text in (first, second))
    differences = find_differences(one, other)
    if output is Output.JSON:
        print_json({"runs": [one.id, other.id], "differences": differences})
        return
    if not differences:
        console.print("the runs have the same data, code, parameters, environment and metrics")
        return
    table = _new_table("", _format_title(one), _format_title(other))
    for part, pairs in differences.items():
        for name, pair in pairs.items():
            table.add_row(escape(f"{part}: {name}"), *(escape(_format_value(v)) for v in pair))
    console.print(table)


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


def _pick_run(runs: Sequence[TrainingRun], text: str, target: Target) -> TrainingRun:
    """Return the run identified by a version, such as `3` or `churn/3`, or by an ID prefix."""
    named = text.removeprefix(REGISTRY_PREFIX)
    by_version = [r for r in runs if r.version and named in {r.version, f"{r.model}/{r.version}"}]
    found = by_version or [run for run in runs if text and run.id.startswith(text)]
    if not found:
        raise typer.BadParameter(
            f"{text!r} matches no run ID or model version; {format_hint(target, 'runs')} lists them"
        )
    if len(found) > 1:
        several = ", ".join(_format_title(run) for run in found[:5])
        raise typer.BadParameter(
            f"{text!r} is ambiguous, because it matches {several}; use a longer ID or NAME/VERSION"
        )
    return found[0]


def _to_dict(run: TrainingRun) -> dict[str, Any]:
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


def _format_title(run: TrainingRun) -> str:
    version = f" ({run.model}/{run.version})" if run.version else ""
    return f"{run.id[:SHORT_ID]}{version}"


def _format_value(value: Any) -> str:
    if isinstance(value, float):
        return f"{value:.4g}"
    text = "" if value is None else str(value)
    return text[:_DIGEST_LENGTH] if text.startswith("sha256:") else text


def _new_table(*columns: str) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in columns:
        table.add_column(escape(column))
    return table
