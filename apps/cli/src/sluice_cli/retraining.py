"""Prints the progress and the results of `sluice retrain`."""

from typing import Any

import typer
from rich.table import Table
from rich.text import Text
from sluice.services.installation.target import Target
from sluice.services.monitor import retraining
from sluice.services.monitor.retraining import Run
from sluice.services.rollouts.actions import ANSWER_SECONDS

from sluice_cli.options import Output
from sluice_cli.output import console, err_console, print_json, print_warning
from sluice_cli.rollouts import PROMOTED, ROLLED_BACK, UNDECIDED


def request_run(
    target: Target, name: str, output: Output, *, reason: str, force: bool, wait: bool, timeout: str
) -> int:
    """Request a run, show its first update (or all with `wait`), and return the exit code.

    Raises:
        SpecError: The deployment cannot be retrained.
        typer.BadParameter: An option is invalid.
    """
    try:
        seconds = retraining.parse_timeout(timeout) if wait else ANSWER_SECONDS
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--timeout") from error
    try:
        created = retraining.request_run(target, name, reason, force=force)
    except retraining.InvalidReasonError as error:
        raise typer.BadParameter(str(error), param_hint="--reason") from error
    progress, shown = err_console if output is Output.JSON else console, ""
    for run in retraining.follow_run(target, created, seconds):
        for line in retraining.list_news(target, run, shown):
            progress.print(shown := line, markup=False, soft_wrap=True)
        if run.settled_at if wait else run.status.message or run.status.log:
            break
    else:
        print_warning(retraining.explain_stop(target, created))
    if output is Output.JSON:
        print_json(_to_dict(run))
    return _find_exit_code(run) if wait else 0


def _find_exit_code(run: Run) -> int:
    if run.settled_at is None:
        return UNDECIDED
    return PROMOTED if run.is_in_charge else ROLLED_BACK


def show_runs(target: Target, name: str, output: Output) -> None:
    """Print one line per training run of a deployment, oldest first."""
    runs = retraining.read_runs(target, name)
    if output is Output.JSON:
        print_json([_to_dict(run) for run in runs])
        return
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("run", "started (UTC)", "cause", "outcome", "model", "message"):
        table.add_column(column, overflow="fold")
    for run in runs:
        status = run.status
        started = f"{status.started_at:%Y-%m-%d %H:%M}" if status.started_at else ""
        cause, detail = retraining.format_cause(run), retraining.format_detail(run)
        cells = (run.name, started, cause, run.outcome, status.model, detail)
        table.add_row(*map(Text, cells))
    none = f"{name} has no training runs; start one with `{target.format_command('retrain', name)}`"
    console.print(table if runs else Text(none))


def _to_dict(run: Run) -> dict[str, Any]:
    return {"name": run.name, "spec": run.spec.to_dict(), "status": run.status.to_dict()}
