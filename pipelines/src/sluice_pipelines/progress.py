"""Show pipeline progress as a live table on a terminal, or otherwise as one line per change."""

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
    """The state of a step."""

    WAITING = "waiting"
    RUNNING = "running"
    DONE = "done"
    REUSED = "reused"
    """The inputs match an earlier run, whose outputs were reused."""
    FAILED = "failed"
    STOPPED = "stopped"
    """The run was stopped while the step was running."""
    DIFFERENT = "differs"
    """During verification, the step's result differs from that of the original training."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """The current status of one pipeline task."""

    name: str
    state: StepState = StepState.WAITING
    seconds: float = 0.0
    """The step's wall time. For a running step, this is the time up to the last update."""
    note: str = ""
    """A progress note, or the outcome of an attempt that will be retried."""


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
    """Yield a progress callback for `run_local` that displays the steps on the console."""
    # An inline step redirects `sys.stdout`, which a console may look up on every write, so pin it.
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
    """The table of all steps. Rich redraws it repeatedly, so elapsed times keep counting."""

    def __init__(self) -> None:
        self._steps: tuple[Step, ...] = ()
        self._since = time.monotonic()

    def show(self, steps: tuple[Step, ...]) -> None:
        """Store the new state of the steps."""
        self._steps = steps
        self._since = time.monotonic()

    def __rich__(self) -> Table:
        """Render the current table."""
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
    """Prints one line for each finished step and for each attempt that will be retried."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._told: dict[str, StepState] = {}

    def show(self, steps: tuple[Step, ...]) -> None:
        """Print the changes since the last call."""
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
