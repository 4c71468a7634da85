"""Shows a running pipeline: a live table on a terminal, a line per change where there is none."""

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from rich.console import Console
from rich.live import Live
from rich.table import Table
from rich.text import Text


class StepState(StrEnum):
    """Where a step stands."""

    WAITING = "waiting"
    RUNNING = "running"
    DONE = "done"
    REUSED = "reused"
    """Same content as in an earlier run: its outputs were taken from there."""
    FAILED = "failed"
    STOPPED = "stopped"
    """Somebody has ended the run while the step was under way."""
    DIFFERENT = "differs"
    """A model is made again, and the step gives another result than when it was made first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """One task of the pipeline, now."""

    name: str
    state: StepState = StepState.WAITING
    seconds: float = 0.0
    """Wall time that the step took; while it runs, up to its last note."""
    note: str = ""
    """What became of an attempt after which there is another."""


OnProgress = Callable[[tuple[Step, ...]], None]
"""Called with all steps in order whenever one of them changes."""

_STYLES: Final = {
    StepState.WAITING: "dim",
    StepState.RUNNING: "bold cyan",
    StepState.DONE: "green",
    StepState.REUSED: "blue",
    StepState.FAILED: "bold red",
    StepState.STOPPED: "yellow",
    StepState.DIFFERENT: "bold red",
}
_REFRESHES_PER_SECOND: Final = 4


@contextlib.contextmanager
def show_progress(console: Console) -> Iterator[OnProgress]:
    """Give the yielded function to `run_local`, and the console shows what it is told."""
    # `run_local` redirects `sys.stdout`, to which a console may look anew each time: hold on to it
    held = type(console)(
        file=console.file, force_terminal=console.is_terminal, no_color=console.no_color
    )
    if not held.is_terminal:
        yield _PlainLines(held).show
        return
    board = _LiveTable()
    with Live(board, console=held, refresh_per_second=_REFRESHES_PER_SECOND, redirect_stdout=False):
        yield board.show


class _LiveTable:
    """The table of all steps; rich asks for it again and again, so that running seconds count."""

    def __init__(self) -> None:
        self._steps: tuple[Step, ...] = ()
        self._since = time.monotonic()

    def show(self, steps: tuple[Step, ...]) -> None:
        """Take the new state of the steps."""
        self._steps = steps
        self._since = time.monotonic()

    def __rich__(self) -> Table:
        """The table as it is now."""
        running = time.monotonic() - self._since
        table = Table.grid(padding=(0, 2))
        for step in self._steps:
            seconds = step.seconds + (running if step.state is StepState.RUNNING else 0.0)
            time_taken = f"{seconds:5.1f} s" if seconds else ""
            table.add_row(
                step.name, Text(step.state, _STYLES[step.state]), time_taken, Text(step.note)
            )
        return table


class _PlainLines:
    """One line for each step that has ended, and for each attempt that is not the last."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._told: dict[str, StepState] = {}

    def show(self, steps: tuple[Step, ...]) -> None:
        """Print what is new."""
        width = max([10, *(len(step.name) for step in steps)])
        for step in steps:
            ended = step.state not in {StepState.WAITING, StepState.RUNNING}
            if ended and self._told.get(step.name) is not step.state:
                self._told[step.name] = step.state
                self._console.print(f"{step.name:<{width}} {step.state:<8} {step.seconds:6.1f} s")
            if (
                step.note
                and step.state is not StepState.RUNNING
                and self._told.get(step.name) is not step.state
            ):
                self._told[step.name] = step.state
                self._console.print(Text(f"{step.name}: {step.note}"), soft_wrap=True)
