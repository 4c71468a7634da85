"""Runs `sluice predict` in the way that its options select, and prints the result."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import typer
from rich.markup import escape
from rich.progress import BarColumn, Progress, TimeElapsedColumn
from sluice.services.installation.target import format_hint
from sluice.services.messages.text import format_count
from sluice.services.monitor.wording import STATES_BY_REASON
from sluice.services.predict.local import (
    OnRows,
    ProgressLog,
    format_progress,
    predict_here,
    predict_in_pipeline,
)
from sluice.services.predict.outcome import BatchOutcome
from sluice.services.predict.settings import BatchSettings, ModelSettings

from sluice_cli.monitor import render_columns
from sluice_cli.options import build_options, parse_source_options
from sluice_cli.output import (
    console,
    divert_model_output,
    err_console,
    print_json,
    print_line,
    print_warning,
)

NEEDS_ATTENTION: Final = 2
"""The exit code for rejected rows or drift with `--exit-code`. 1 means that the command failed."""
_SHOWN_REASONS: Final = 5
_STATES: Final = {True: "[bold red]alarm[/]", False: "ok", None: "unknown"}


@dataclass(frozen=True, slots=True, kw_only=True)
class PredictOptions:
    """The options of `sluice predict`, which are described in `commands/predict.py`."""

    batch: BatchSettings
    as_json: bool
    report: Path | None
    exit_code: bool
    pipeline: bool
    pods: bool
    cluster: bool
    no_wait: bool
    schedule: str
    compile_to: Path | None
    settings: Path | None
    host: str
    image: str

    def __post_init__(self) -> None:
        batch = self.batch
        ways = (self.pipeline, self.pods, self.cluster, self.schedule, self.compile_to)
        mistakes = {
            "use only one of --pipeline, --pods, --cluster, --schedule and --compile": sum(
                map(bool, ways)
            )
            > 1,
            "--no-wait requires --cluster": self.no_wait and not self.cluster,
            "--settings, --host and --image apply only in a cluster; add --pods or --cluster": (
                not self.is_remote and (self.settings or self.host or self.image)
            ),
            "omit --base, --registry and --ledger, because a cluster run reads them from"
            " cluster.yaml and its ConfigMap": self.is_remote
            and (batch.base or batch.model.registry or batch.ledger),
            "omit --report and --exit-code, because the result stays in Kubeflow": (
                self.is_remote and not self.pods and (self.report or self.exit_code)
            ),
            "--report requires a file name that ends in .html": self.report
            and self.report.suffix != ".html",
            "MODEL and SOURCE must not be empty": not (batch.model.model and batch.source["path"]),
        }
        for message in (message for message, is_made in mistakes.items() if is_made):
            raise typer.BadParameter(message)

    @property
    def is_remote(self) -> bool:
        """Whether the batch runs in a cluster."""
        return bool(self.pods or self.cluster or self.schedule or self.compile_to)


def parse_options(typed: Mapping[str, Any]) -> PredictOptions:
    """Convert the parameters of `sluice predict`."""
    kept = (name.strip() for names in typed["keep"] or () for name in names.split(","))
    batch = build_options(
        BatchSettings,
        typed,
        model=build_options(ModelSettings, typed),
        source=parse_source_options(typed["source"], typed["stated"], typed["query"]),
        keep=tuple(filter(None, kept)) if typed["keep"] else None,
        record=not typed["no_record"],
        ledger=typed["ledger"] or "",
    )
    return build_options(PredictOptions, typed, batch=batch)


def run_batch(options: PredictOptions) -> int:
    """Run, schedule or compile the batch, print the result, and return the exit code."""
    if options.is_remote:
        return _run_remotely(options)
    batch = options.batch
    with divert_model_output():
        outcome = predict_in_pipeline(batch) if options.pipeline else predict_here(batch, show_rows)
    return print_result(outcome, options)


def _run_remotely(options: PredictOptions) -> int:
    from sluice.services.predict import remote  # noqa: PLC0415 - slow to import
    from sluice.services.training.remote import format_schedule  # noqa: PLC0415

    batch = remote.RemoteBatch(
        batch=options.batch,
        settings=options.settings,
        host=options.host,
        image=options.image,
        target=remote.choose_installation(
            options.batch.model.place, options.settings, options.host
        ),
    )
    if options.pods:
        return print_result(batch.run_pod(), options)
    if file := options.compile_to:
        result, line = {"name": batch.write_pipeline(file), "file": str(file)}, f"wrote {file}"
    elif options.schedule:
        name, result = batch.schedule(options.schedule)
        remove = format_hint(batch.target, "pipeline", "unschedule", "--name", name)
        line = f"{format_schedule(result)}; to remove it, run {remove}"
    else:
        title, result = batch.start(wait=not options.no_wait)
        line = f"{title}: run {result['run']}, {result['state']}"
    if options.as_json:
        print_json(result)
    else:
        print_line(escape(line))
    return 0


@contextmanager
def show_rows() -> Iterator[OnRows]:
    """Show how many rows are done, as a bar on a terminal and otherwise as log lines."""
    if not err_console.is_terminal:
        yield ProgressLog(err_console.print).show
        return
    columns = (BarColumn(), TimeElapsedColumn(), "{task.description}")
    with Progress(*columns, console=err_console, transient=True) as bar:
        task = bar.add_task("opening model and source", total=None)
        yield lambda verb, rows, total: bar.update(
            task, description=format_progress(verb, rows, total), completed=rows, total=total
        )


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
        f" {escape(report.model.uri)}, {answered:,} predicted, {outcome.rejected:,} rejected"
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
        who = "candidate and the anchor" if report.model.anchor else "candidate"
        print_line(f"the shadow {who} also predicted {format_count(report.mirrored, 'row')}")
    if report.training_rows:
        rows_seen = format_count(report.training_rows, "row")
        print_line(f"the shadow left out {rows_seen} that a model has learned from")
    if report.recorded:
        command = options.batch.model.place.format_command("monitor", report.model.deployment)
        column = f"{options.batch.prefix}request_id, renamed to " if options.batch.prefix else ""
        print_line(
            escape(f"recorded for `{command}`; to submit labels, use the column {column}request_id")
        )
