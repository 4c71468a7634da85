"""Runs `sluice rehearse`, and shows its progress and its report."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import typer
from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    TextColumn,
    TimeElapsedColumn,
    TimeRemainingColumn,
)
from rich.table import Table
from rich.text import Text
from sluice.services.rehearse.policy import read_policy
from sluice.services.rehearse.rehearsal import Rehearsal, RehearseOptions, log_count
from sluice.services.rehearse.report import COLUMNS, RehearsalReport, format_row

from sluice_cli.options import Output
from sluice_cli.output import PlainConsole, console, err_console, print_json

if TYPE_CHECKING:
    from sluice.services.rehearse.history.replay import HistoryOptions

INTERRUPTED_EXIT_CODE = 130
MIN_WIDTH = 120
"""The minimum table width. Wrapping on a narrow terminal is better than truncating numbers."""


def run_rehearsal(file: Path, options: RehearseOptions, html: Path | None, output: Output) -> None:
    """Run the rehearsal and print its report."""
    rehearsal = Rehearsal(read_policy(file, options.target), options)
    finished = _run_trials(rehearsal)
    report = rehearsal.build_report()
    if html is not None:
        from sluice.services.rehearse.page import write_report  # noqa: PLC0415 - slow to import

        write_report(html, report)
        err_console.print(f"wrote {html}")
    if output is Output.JSON:
        print_json(report.to_dict())
    else:
        _print_report(report)
    if not finished:
        raise typer.Exit(INTERRUPTED_EXIT_CODE)


def run_history(
    options: "HistoryOptions", served: Path | None, html: Path | None, output: Output
) -> None:
    """Play a history, write the requested files and print the report."""
    from sluice.services.rehearse.history.replay import play_history  # noqa: PLC0415 - slow to import

    for file in filter(None, (served, html)):  # fail now instead of after minutes
        if (
            file.is_dir()
            or not file.parent.is_dir()
            or file.resolve() == Path(options.history).resolve()
        ):
            raise typer.BadParameter(
                f"cannot write {file}; name another file in an existing folder"
            )
    report = play_history(options, show_count)
    if served:
        report.served.to_parquet(served, index=False)
    if html:
        report.write_page(html)
    for file in filter(None, (served, html)):
        err_console.print(f"wrote {file}")
    if output is Output.JSON:
        print_json(report.details)
        return
    table = Table("policy", report.details["metric"], box=None, padding=(0, 2, 0, 0))
    for row in report.list_rows():
        table.add_row(*row)
    console.print(table)
    console.print(report.details["summary"], soft_wrap=True)


def _run_trials(rehearsal: Rehearsal) -> bool:
    """Run all rollouts, and return whether they finished without an interrupt."""
    try:
        rehearsal.run(show_count)
    except KeyboardInterrupt:
        err_console.print("interrupted; showing the results so far")
        return False
    return True


@contextmanager
def show_count(activity: str, total: int) -> Iterator[Callable[[], None]]:
    """Show a bar on a terminal, or lines in a log. Yield a function to call after each item."""
    if not err_console.is_terminal:
        yield log_count(activity, total)
        return
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn())
    with Progress(*columns, TimeElapsedColumn(), TimeRemainingColumn(), console=err_console) as bar:
        task = bar.add_task(activity, total=total)
        yield lambda: bar.advance(task)


def _print_report(report: RehearsalReport) -> None:
    console.print(report.setting, soft_wrap=True)
    table = Table(box=None, padding=(0, 2, 0, 0))
    for number, title in enumerate(COLUMNS):
        table.add_column(title, justify="right" if number else "left", no_wrap=True)
    for sample in report.samples:
        table.add_row(*format_row(sample))
    width = max(console.width, MIN_WIDTH)
    PlainConsole(file=console.file, width=width, highlight=False).print(table)
    for bad, sentence in report.advices:
        mark = Text("! ", "bold red") if bad else Text("  ", "green")
        console.print(mark + Text(sentence), soft_wrap=True)
