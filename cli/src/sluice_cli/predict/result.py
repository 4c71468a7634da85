"""Prints the result and drift of a batch, as text or JSON."""

from typing import Final

from rich.markup import escape
from sluice.services.monitor.wording import STATES_BY_REASON
from sluice.services.predict.outcome import BatchOutcome
from sluice.services.text import format_count

from sluice_cli.monitor.screen import render_columns
from sluice_cli.output import console, print_json, print_line, print_warning
from sluice_cli.predict.options import PredictOptions

NEEDS_ATTENTION: Final = 2
"""The exit code for rejected rows or drift with `--exit-code`. 1 means that the command failed."""
_SHOWN_REASONS: Final = 5
_STATES: Final = {True: "[bold red]alarm[/]", False: "ok", None: "unknown"}


def print_result(outcome: BatchOutcome, options: PredictOptions) -> int:
    """Print the result of a batch, and return the exit code.

    Raises:
        BatchError: No row was predicted, or the batch was not recorded. Raised after printing.
    """
    for warning in outcome.report.warnings:
        print_warning(warning)
    if options.as_json:
        print_json(outcome.to_dict())
    else:
        _print_text(outcome, options)
    if options.report:
        outcome.render_page(options.report)
    outcome.report.require_success()
    needs_attention = outcome.report.reasons or outcome.has_drift
    return NEEDS_ATTENTION if options.exit_code and needs_attention else 0


def _print_text(outcome: BatchOutcome, options: PredictOptions) -> None:
    report, drift = outcome.report, outcome.drift
    answered = report.summary.rows
    print_line(
        f"{escape(report.target)}: {format_count(report.rows, 'row')} written by"
        f" {escape(report.model.uri)}, {answered:,} predicted, {report.rows - answered:,} rejected"
    )
    for reason, rows in list(report.reasons.items())[:_SHOWN_REASONS]:
        print_line(f"{rows:>9,}  {escape(reason)}")
    if len(report.reasons) > _SHOWN_REASONS:
        print_line(
            f"and {format_count(len(report.reasons) - _SHOWN_REASONS, 'more reason')}; the output"
            " has the reason for each row"
        )
    for finding in drift.findings:
        state = STATES_BY_REASON.get(finding.reason, _STATES[finding.alarm])
        print_line(f"{finding.signal} {state}: {escape(finding.message)}")
    if drifted := [column for column in drift.inputs if column.alarm]:
        console.print(render_columns(drifted))
    if report.mirrored:
        print_line(f"the shadow candidate also predicted {format_count(report.mirrored, 'row')}")
    if report.recorded:
        command = options.place.format_command("monitor", report.model.deployment)
        column = f"{options.prefix}request_id, renamed to " if options.prefix else ""
        print_line(
            escape(f"recorded for `{command}`; to submit labels, use the column {column}request_id")
        )
