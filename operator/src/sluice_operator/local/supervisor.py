"""Keeps one program running: starts it, asks how it is, and starts it again when it ends.

One thread per program, asleep between events. It wakes when the program ends, when it is told to
stop, and for the next question. What it knows is one frozen value, `ProgramState`, replaced as a
whole.
"""

import os
import select
import threading
import weakref
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Protocol

from sluice_operator.local.cpu_usage import CpuActivity
from sluice_operator.local.process import Process

CHECK_STARTING_SECONDS = 0.1
CHECK_READY_SECONDS = 1.0
MISSES_UNREADY = 3
"""Unanswered questions in a row after which a program that was ready is so no more."""
MISSES_HUNG = 30
"""Unanswered questions in a row, in which a program that was ready did nothing, after which it is
started anew."""
MISSES_LOST = 300
"""The same for one that works on something without end."""
MISSES_STARVED = 15
"""Unanswered questions in a row after which a program that gets no processor is not ready any more.
It is slow and does not hang: another start would cost more time than it has."""
MAX_CRASHES = 3
"""Endings in a row, none of them after being ready, that make a crash loop."""
CRASH_LOOP = "crash loop"
FIRST_BACKOFF_SECONDS = 0.25
MAX_BACKOFF_SECONDS = 10.0
GRACE_SECONDS = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Health:
    """A program's answer to the question how it is."""

    ready: bool
    refused: str = ""
    """Why it will never be ready, in its own words; empty while there is hope."""


class Program(Protocol):
    """A program that a supervisor can start and ask how it is."""

    def launch(self) -> Process:
        """Start it.

        Raises:
            OSError: It could not be started.
            ServingEngineError: Something that it needs is missing.
        """
        ...

    def health(self) -> Health:
        """Ask it how it is; no answer within a second is a no, or a few on a busy machine."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ProgramState:
    """What is known of a supervised program; pure, as are its transitions."""

    ready: bool = False
    failed: str = ""
    """Why it can never become ready."""
    pid: int | None = None
    """The running process, if any."""
    ends: int = 0
    """How often it has ended without being told to."""
    crashes: int = 0
    """Endings in a row, none of them after being ready."""
    was_ready: bool = False
    """Whether any of its processes has been ready."""
    answered: bool = False
    """Whether the running process has been ready."""
    misses: int = 0
    """Unanswered questions in a row, but for those in which it got no processor."""
    idle: int = 0
    """Those of them in which it did nothing."""
    starved: int = 0
    """Unanswered questions in a row in which it got no processor."""
    last_end: str = ""

    def after_start(self, pid: int) -> "ProgramState":
        """After a start."""
        return replace(self, pid=pid, answered=False, misses=0, idle=0, starved=0)

    def after_health_check(
        self, health: Health, activity: CpuActivity = CpuActivity.IDLE
    ) -> "ProgramState":
        """After an answer, or none, and what the program did meanwhile."""
        if health.ready:
            good = replace(self, ready=True, was_ready=True, answered=True)
            return replace(good, failed="", crashes=0, misses=0, idle=0, starved=0)
        starves = activity is CpuActivity.STARVED
        missed = replace(
            self,
            misses=self.misses + (not starves),
            idle=self.idle + (activity is CpuActivity.IDLE),
            starved=self.starved + starves,
            failed=health.refused or self.failed,
        )
        silent = missed.misses >= MISSES_UNREADY or missed.starved >= MISSES_STARVED
        return replace(missed, ready=self.ready and not silent)

    def after_crash(self, why: str) -> "ProgramState":
        """After an ending that was not asked for.

        A program that has been ready is never given up: it worked, so it can work again.
        """
        crashes = self.crashes + 1
        hopeless = crashes >= MAX_CRASHES and not self.was_ready
        loop = f"{CRASH_LOOP}, {crashes} starts failed; the last {why}" if hopeless else ""
        return replace(
            self,
            ready=False,
            pid=None,
            ends=self.ends + 1,
            crashes=crashes,
            last_end=why,
            failed=loop or self.failed,
        )

    @property
    def pending_reason(self) -> str:
        """What a program that is not ready, and not given up, is about; empty for others."""
        if self.ready or self.failed:
            return ""
        return f"{self.last_end}; its server starts again" if self.ends else "its server starts"

    @property
    def is_hung(self) -> bool:
        """The running process was ready, and answers no more."""
        return self.answered and (self.idle >= MISSES_HUNG or self.misses >= MISSES_LOST)

    @property
    def pause_seconds(self) -> float:
        """How long to wait before the next question."""
        waiting = not self.ready and not self.failed
        return CHECK_STARTING_SECONDS if waiting else CHECK_READY_SECONDS

    @property
    def backoff_seconds(self) -> float:
        """How long to wait before the next start: doubled with each crash, up to a limit."""
        if not self.crashes:
            return 0
        doublings = min(self.crashes - 1, 10)
        return min(FIRST_BACKOFF_SECONDS * 2.0**doublings, MAX_BACKOFF_SECONDS)


class Supervisor:
    """The thread that keeps one program."""

    def __init__(self, name: str, program: Program, changed: Callable[[], None]) -> None:
        """`changed` is called from the thread whenever the state is another one."""
        self._program = program
        self._changed = changed
        self._state = ProgramState()
        self._wake_fd = os.eventfd(0)
        weakref.finalize(self, os.close, self._wake_fd)
        self._thread = threading.Thread(target=self._run, name=f"keep-{name}", daemon=True)

    @property
    def state(self) -> ProgramState:
        """The state now."""
        return self._state

    @property
    def has_stopped(self) -> bool:
        """Whether it has been told to stop, and its program has ended."""
        return not self._thread.is_alive()

    def start(self) -> None:
        """Begin."""
        self._thread.start()

    def stop(self) -> None:
        """Tell the program to end; returns at once, see `has_stopped`."""
        os.eventfd_write(self._wake_fd, 1)

    def join(self) -> None:
        """Wait until the program has ended, which takes no longer than its grace."""
        if self._thread.ident is not None:
            self._thread.join()

    def _run(self) -> None:
        while not self._wait_for_wake_up(self._state.backoff_seconds):
            self._run_once()
        self._changed()

    def _run_once(self) -> None:
        try:
            process = self._program.launch()
        except Exception as broken:  # noqa: BLE001 - one that dies supervises nothing
            self._set_state(self._state.after_crash(f"start failed: {broken}"))
            return
        self._set_state(self._state.after_start(process.pid))
        ended = self._monitor(process)
        process.close(0 if ended else GRACE_SECONDS)
        if ended:
            self._set_state(self._state.after_crash(process.exit_reason()))

    def _monitor(self, process: Process) -> bool:
        """True once the process has ended by itself, False when it is told to."""
        while True:
            if process.wait(self._state.pause_seconds, self._wake_fd):
                return True
            if self._wait_for_wake_up(0):
                return False
            if self._state.is_hung:
                process.kill()
            else:
                before = process.cpu_time()
                health = self._program.health()
                activity = process.cpu_time().activity_since(before)
                self._set_state(self._state.after_health_check(health, activity))

    def _wait_for_wake_up(self, seconds: float) -> bool:
        return bool(select.select([self._wake_fd], [], [], seconds)[0])

    def _set_state(self, state: ProgramState) -> None:
        before, self._state = self._state, state
        if (before.ready, before.failed, before.pid) != (state.ready, state.failed, state.pid):
            self._changed()
