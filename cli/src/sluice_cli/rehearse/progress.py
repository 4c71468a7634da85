"""Progress of a rehearsal: a bar on a terminal, plain lines in a log."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from typing import Final

from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    TextColumn,
    TimeElapsedColumn,
    TimeRemainingColumn,
)

from sluice_cli.output import err_console

LOG_LINES: Final = 10
"""The maximum number of progress lines in a log."""


@contextmanager
def show_count(activity: str, total: int) -> Iterator[Callable[[], None]]:
    """Show progress on standard error. Yield a function to call after each finished item."""
    if not err_console.is_terminal:
        numbers = count(1)

        def log() -> None:
            done = next(numbers)
            if done * LOG_LINES // total > (done - 1) * LOG_LINES // total:
                err_console.print(f"{activity} {done}/{total}", markup=False, soft_wrap=True)

        yield log
        return
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn())
    with Progress(*columns, TimeElapsedColumn(), TimeRemainingColumn(), console=err_console) as bar:
        task = bar.add_task(activity, total=total)
        yield lambda: bar.advance(task)
