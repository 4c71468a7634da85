"""Runs `sluice predict` in the way that its options select."""

from collections.abc import Iterator
from contextlib import contextmanager

from rich.markup import escape
from rich.progress import BarColumn, Progress, TimeElapsedColumn
from sluice.services.predict.local import (
    OnRows,
    ProgressLog,
    format_progress,
    predict_here,
    predict_in_pipeline,
)
from sluice.services.target import format_hint

from sluice_cli.commands.pipeline import format_schedule
from sluice_cli.output import err_console, print_json, print_line
from sluice_cli.predict.options import PredictOptions
from sluice_cli.predict.result import print_result


def run_batch(options: PredictOptions) -> int:
    """Run, schedule or compile the batch, print the result, and return the exit code."""
    if options.is_remote:
        return _run_remotely(options)
    batch = options.build_settings()
    outcome = predict_in_pipeline(batch) if options.pipeline else predict_here(batch, _show_rows)
    return print_result(outcome, options)


def _run_remotely(options: PredictOptions) -> int:
    from sluice.services.predict import remote  # noqa: PLC0415 - slow to import

    batch = remote.RemoteBatch(
        batch=options.build_settings(),
        settings=options.settings,
        host=options.host,
        image=options.image,
        target=remote.choose_installation(options.place, options.settings, options.host),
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
def _show_rows() -> Iterator[OnRows]:
    if not err_console.is_terminal:
        yield ProgressLog(err_console.print).show
        return
    columns = (BarColumn(), TimeElapsedColumn(), "{task.description}")
    with Progress(*columns, console=err_console, transient=True) as bar:
        task = bar.add_task("opening model and source", total=None)
        yield lambda verb, rows, total: bar.update(
            task, description=format_progress(verb, rows, total), completed=rows, total=total
        )
