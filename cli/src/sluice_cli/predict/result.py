"""Prints the result and drift of a batch, as text or JSON."""

from dataclasses import asdict
from typing import Any, Final

from rich.markup import escape
from sluice.services.monitor.wording import STATES_BY_REASON
from sluice_components.predict.full_disk import name_full_disk
from sluice_components.predict.job import BatchReport
from sluice_core.api.monitor import Monitor
from sluice_core.text import format_count
from sluice_monitor.drift import DriftReport, check_batch

from sluice_cli.monitor.screen import render_columns
from sluice_cli.output import console, print_json, print_line, print_warning
from sluice_cli.predict.options import PredictOptions

NEEDS_ATTENTION: Final = 2
"""The exit code for rejected rows or drift with `--exit-code`. 1 means that the command failed."""
_SHOWN_REASONS: Final = 5
_STATES: Final = {True: "[bold red]alarm[/]", False: "ok", None: "unknown"}


def print_result(
    report: BatchReport, options: PredictOptions, monitor: Monitor | None = None
) -> int:
    """Print the result of a batch, and return the exit code.

    Raises:
        BatchError: No row was predicted, or the batch was not recorded. Raised after printing.
    """
    drift = check_batch(report.reference, report.summary, monitor)
    for warning in report.warnings:
        print_warning(warning)
    if options.as_json:
        print_json(_to_plain(report, drift))
    else:
        _print_text(report, drift, options)
    if options.report:
        from sluice.services.monitor import report as pages  # noqa: PLC0415 - slow to import

        with name_full_disk(options.report):
            pages.write_page(
                options.report,
                pages.render_batch_report(f"{report.model.uri} on {report.source}", drift),
            )
    report.require_success()
    needs_attention = report.reasons or any(finding.alarm for finding in drift.findings)
    return NEEDS_ATTENTION if options.exit_code and needs_attention else 0


def _print_text(report: BatchReport, drift: DriftReport, options: PredictOptions) -> None:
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


def _to_plain(report: BatchReport, drift: DriftReport) -> dict[str, Any]:
    model, answered = report.model, report.summary.rows
    plots = {"bins", "expected", "observed"}
    return {
        "model": model.uri,
        "digest": model.digest,
        "deployment": model.deployment or None,
        "revision": model.revision or None,
        "source": report.source,
        "target": report.target,
        "rows": {"read": report.rows, "answered": answered, "refused": report.rows - answered},
        "reasons": report.reasons,
        "warnings": report.warnings,
        "recorded": report.recorded,
        "mirrored": report.mirrored,
        "drift": {
            "findings": [asdict(finding) for finding in drift.findings],
            "inputs": [column.model_dump(exclude=plots) for column in drift.inputs],
            "answers": [column.model_dump(exclude=plots) for column in drift.answers],
        },
    }
