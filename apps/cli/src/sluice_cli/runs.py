"""`sluice runs`: list and compare the training runs of a workspace or a cluster."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

from rich.markup import escape
from rich.table import Table
from sluice.services.installation.registry import Registry
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.text import format_count
from sluice.services.training.runs import (
    SHORT_ID,
    TrainingRun,
    TrialRun,
    find_differences,
    format_title,
    pick_run,
    read_runs,
    read_trials,
    run_to_dict,
)

from sluice_cli.options import Output, report_as_usage
from sluice_cli.output import build_table, console, print_json

_DIGEST_LENGTH: Final = len("sha256:") + 12


def list_runs(registry: Registry, most: int, output: Output) -> None:
    """Print one line for each of the newest runs."""
    runs = read_runs(registry.connect())[:most]
    if output is Output.JSON:
        print_json([run_to_dict(run) for run in runs])
        return
    table = build_table("run", "when", "model", "accepted", "hold-out metrics", "rows", "trials")
    for run in runs:
        metrics = "  ".join(f"{name} {value:.4g}" for name, value in run.main_metrics.items())
        model = f"{run.model}/{run.version}" if run.version else run.model
        when = f"{run.began.astimezone():%Y-%m-%d %H:%M}"
        rows = f"{sum(n for part, n in run.rows.items() if part != 'refit'):,}"
        cells = (run.id[:SHORT_ID], when, model, run.outcome, metrics, rows, str(run.trials or ""))
        table.add_row(*map(escape, cells))
    empty = f"no training runs yet; run {format_hint(registry.target, 'train')}"
    console.print(table if runs else escape(empty))
    for run in runs:
        if run.refusals and not run.accepted:
            console.print(escape(f"{run.id[:SHORT_ID]} was not accepted: {run.refusals}"))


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
            console.print(f"{format_title(run)}: {format_count(run.trials, 'trial')}", markup=False)
            console.print(_build_ranking(found[run.id]))
    if not found:
        console.print(
            "these runs have no hyperparameter search; add `tune` to sluice.yaml to enable one"
        )


def _build_ranking(trials: Sequence[TrialRun]) -> Table:
    metric = next((name for trial in trials for name in trial.metrics), "")
    table = build_table("", escape(metric), "estimator", "parameters")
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
    table = build_table("", escape(format_title(one)), escape(format_title(other)))
    for part, pairs in differences.items():
        for name, pair in pairs.items():
            table.add_row(escape(f"{part}: {name}"), *(escape(_format_value(v)) for v in pair))
    console.print(table)


def _format_value(value: Any) -> str:
    if isinstance(value, float):
        return f"{value:.4g}"
    text = "" if value is None else str(value)
    return text[:_DIGEST_LENGTH] if text.startswith("sha256:") else text


def _pick_run(runs: Sequence[TrainingRun], text: str, target: Target) -> TrainingRun:
    with report_as_usage():
        return pick_run(runs, text, target)
