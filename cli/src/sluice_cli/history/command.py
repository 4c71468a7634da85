"""`sluice rollout replay` and `explain`."""

from pathlib import Path

import typer
from rich.markup import escape
from sluice.services.history.source import ReplayedAttempt, load_attempt
from sluice.services.target import Target
from sluice_core.errors import SpecError

from sluice_cli.commands.options import Output
from sluice_cli.history.explain import decisions_to_dict, print_decisions, select_decisions
from sluice_cli.output import console, err_console, print_json, print_line

ALL_EQUAL = "all match the record"
DIFFERS = "differs from the record"


def replay_attempt(target: Target, name: str, attempt: int, file: Path | None) -> None:
    """Replay every decision, and exit with 1 at the first one that differs."""
    record = _load_attempt(target, name, attempt, file)
    for note in record.notes:
        print_line(f"[yellow]{escape(note)}[/]")
    for number in record.mismatched:
        moment, how = record.replay[number - 1].seen.now, record.difference(number)
        print_line(f"[red]decision {number} at {moment} {DIFFERS}: {escape(how)}[/]")
        raise typer.Exit(1)
    noun = "decision" if len(record.replay) == 1 else "decisions"
    print_line(f"replayed {len(record.replay)} {noun} of attempt {record.attempt}: {ALL_EQUAL}")


def explain_attempt(  # noqa: PLR0913 - as many as the command has options
    target: Target,
    name: str,
    attempt: int,
    file: Path | None,
    *,
    at: str,
    html: Path | None,
    output: Output,
) -> None:
    """Explain each decision and what would have changed it."""
    record = _load_attempt(target, name, attempt, file)
    decisions = select_decisions(record, at)
    if html is not None:
        from sluice_cli.history.report import write_report  # noqa: PLC0415 - slow to import

        write_report(html, record, decisions)
    if output is Output.JSON:
        print_json(decisions_to_dict(record, decisions))
    else:
        print_decisions(record, decisions, console)
    if html is not None:
        err_console.print(f"wrote {html}", markup=False, soft_wrap=True)


def _load_attempt(target: Target, name: str, attempt: int, file: Path | None) -> ReplayedAttempt:
    if not name and file is None:
        raise SpecError(
            "specify a ModelDeployment, or pass a file with its RolloutRun to -f",
            code="MissingArgument",
        )
    return load_attempt(file or target, name, attempt)
