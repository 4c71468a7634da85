"""Record a run: the state of each step for the progress display, and all output in a log file."""

import contextlib
import time
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime
from threading import RLock
from typing import BinaryIO

from sluice_components.progress import PROGRESS_MARK

from sluice_pipelines.progress import OnProgress, Step, StepState


class RunLog:
    """The steps of one run. Parallel steps may report from their own threads."""

    def __init__(self, names: Iterable[str], file: BinaryIO, on_progress: OnProgress) -> None:
        """Report all steps as waiting. The file should be unbuffered."""
        self._file = file
        self._on_progress = on_progress
        self._steps = {name: Step(name=name) for name in names}
        self._began: dict[str, float] = {}
        self._lock = RLock()
        on_progress(self.steps)

    @property
    def steps(self) -> tuple[Step, ...]:
        """All steps, in execution order."""
        return tuple(self._steps.values())

    def change(self, name: str, state: StepState, note: str = "") -> None:
        """Log and report the new state of a step."""
        with self._lock:
            if state is StepState.RUNNING:
                self._began[name] = time.monotonic()
            now = f"{datetime.now().astimezone():%H:%M:%S.%f}"[:-3]
            self._write(f"{now} Step {name!r}: {state}" + (f" ({note})" if note else ""))
            self._report(name, state, note)

    def show(self, name: str, line: str) -> None:
        """Log a line of a step's output, and report it if it is a progress note."""
        with self._lock:
            is_alone = sum(step.state is StepState.RUNNING for step in self.steps) <= 1
            self._write(f"    {line}" if is_alone else f"    [{name}] {line}")
            if line.startswith(PROGRESS_MARK) and self._steps[name].state is StepState.RUNNING:
                self._report(name, StepState.RUNNING, line.removeprefix(PROGRESS_MARK))

    def interrupt(self) -> None:
        """Mark all running steps as stopped."""
        with self._lock:
            for step in self.steps:
                if step.state is StepState.RUNNING:
                    self.change(step.name, StepState.STOPPED)

    def _write(self, line: str) -> None:
        with contextlib.suppress(OSError):  # a full disk is reported by the step that it affects
            self._file.write(f"{line}\n".encode(errors="replace"))

    def _report(self, name: str, state: StepState, note: str) -> None:
        """Update a step and the elapsed time of all running steps, then report progress."""
        is_timed = state not in {StepState.WAITING, StepState.REUSED}
        seconds = self._measure(name) if is_timed else 0.0
        self._steps[name] = Step(name=name, state=state, seconds=seconds, note=note)
        for other in self.steps:
            if other.state is StepState.RUNNING and other.name != name:
                self._steps[other.name] = replace(other, seconds=self._measure(other.name))
        self._on_progress(self.steps)

    def _measure(self, name: str) -> float:
        return time.monotonic() - self._began[name]
