"""`sluice rollout replay` and `explain`."""

from collections.abc import Sequence
from pathlib import Path

import typer
from rich.console import Console
from rich.markup import escape
from sluice.services.history.explain import (
    NumberedDecision,
    decisions_to_dict,
    format_decision,
    format_outcome,
    select_decisions,
    summarize_decisions,
)
from sluice.services.history.source import ReplayedAttempt, load_attempt
from sluice.services.installation.target import Target

from sluice_cli.explanation import show_explanation
from sluice_cli.options import Output
from sluice_cli.output import console, err_console, print_json, print_line

ALL_EQUAL = "all match the record"
_MORE = "For every gate and its statistics, add --at NUMBER for one decision, or --verbose for all."


def replay_attempt(target: Target, name: str, attempt: int, file: Path | None) -> None:
    """Replay every decision, and exit with 1 at the first one that differs."""
    from sluice.services.history import audit_links  # noqa: PLC0415 - slow to import

    record = audit_links.verify_attempt(file or target, name, attempt)
    for note in record.notes:
        print_line(f"[yellow]{escape(note)}[/]")
    for number in record.mismatched:
        moment, how = record.replay[number - 1].seen.now, record.describe_mismatch(number)
        print_line(f"[red]decision {number} at {moment} {escape(how)}[/]")
        raise typer.Exit(1)
    noun = "decision" if len(record.replay) == 1 else "decisions"
    verb = "replayed" if record.is_replayed else "checked"
    print_line(f"{verb} {len(record.replay)} {noun} of attempt {record.attempt}: {ALL_EQUAL}")
    if proof := audit_links.describe_proof(record):
        print_line(proof)


def explain_attempt(
    target: Target,
    name: str,
    attempt: int,
    file: Path | None,
    *,
    at: str,
    html: Path | None,
    output: Output,
    verbose: bool,
) -> None:
    """Explain each decision and what would have changed it."""
    record = load_attempt(file or target, name, attempt)
    decisions = select_decisions(record, at)
    if html is not None:
        from sluice.services.rollout_page.page import write_report  # noqa: PLC0415 - slow to import

        write_report(html, record, decisions)
    if output is Output.JSON:
        print_json(decisions_to_dict(record, decisions))
    else:
        print_decisions(record, decisions, console, is_brief=not (verbose or at))
    if html is not None:
        err_console.print(f"wrote {html}", markup=False, soft_wrap=True)


def print_decisions(
    record: ReplayedAttempt,
    decisions: Sequence[NumberedDecision],
    console: Console,
    *,
    is_brief: bool = False,
) -> None:
    """Print the decisions as text."""
    console.print(f"[bold]{escape(format_outcome(record))}[/]\n", soft_wrap=True)
    show_explanation(record.why, console)
    for note in record.notes:
        console.print(f"[yellow]{escape(note)}[/]", soft_wrap=True)
    complete = (format_decision(record, one) for one in decisions)
    for title, text in summarize_decisions(record, decisions) if is_brief else complete:
        console.print(f"[bold]{title}[/]\n{escape(text)}\n", soft_wrap=True)
    if is_brief:
        console.print(_MORE, soft_wrap=True)
