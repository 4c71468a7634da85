"""Keeps one program running, and finds the programs that outlived a killed controller.

A supervisor starts its program, checks its health and restarts it when it exits. Each program has
one thread, which sleeps until the program exits, a stop is requested or the next health check is
due. Its state is an immutable `ProgramState` that is replaced as a whole.
"""

import json
import os
import threading
import weakref
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from multiprocessing.connection import wait
from pathlib import Path
from typing import Final, Protocol

from sluice_base.backoff import compute_backoff
from sluice_core.local.cpu_usage import CpuActivity
from sluice_core.local.process import Process, read_pid_file

CHECK_STARTING_SECONDS = 0.1
CHECK_READY_SECONDS = 1.0
CHECK_HEALTHY_SECONDS = 5.0
"""The interval after a successful check. An exit is noticed at once, without a check."""
MISSES_UNREADY = 3
"""Consecutive failed health checks after which a ready program becomes unready."""
MISSES_HUNG = 30
"""Consecutive failed health checks after which an idle, previously ready program is restarted."""
MISSES_LOST = 300
"""Consecutive failed health checks after which a busy, previously ready program is restarted."""
MISSES_STARVED = 15
"""Consecutive failed health checks after which a CPU-starved program becomes unready. It is slow
rather than hung, so a restart would only cost more CPU time."""
MAX_CRASHES = 3
"""Consecutive exits without becoming ready that count as a crash loop."""
CRASH_LOOP = "crash loop"
FIRST_BACKOFF_SECONDS = 0.25
MAX_BACKOFF_SECONDS = 10.0
GRACE_SECONDS = 10.0

PID_FILE: Final = "pid"
"""Its name in `envoy/`, and in each directory below `servers/`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Health:
    """The result of a health check."""

    ready: bool
    refused: str = ""
    """The program's own reason why it will never be ready. Empty if it still can be."""
    waiting: str = ""
    """What a responsive program is waiting for. A restart would not help it."""


class Program(Protocol):
    """A program that a supervisor can start and health-check."""

    def launch(self) -> Process:
        """Start the program.

        Raises:
            OSError: The program could not be started.
            ServingEngineError: A prerequisite is missing.
        """
        ...

    def health(self) -> Health:
        """Check the program's health, with a timeout of a second (more on a busy machine)."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ProgramState:
    """The immutable state of a supervised program. Its transitions are pure functions."""

    ready: bool = False
    failed: str = ""
    """Why the program can never become ready."""
    pid: int | None = None
    """The running process, if any."""
    ends: int = 0
    """The number of unexpected exits."""
    crashes: int = 0
    """The number of consecutive exits without becoming ready."""
    was_ready: bool = False
    """Whether any of its processes has been ready."""
    answered: bool = False
    """Whether the running process has been ready."""
    misses: int = 0
    """Consecutive failed health checks, except those during which it was starved of CPU."""
    idle: int = 0
    """The number of `misses` during which the process was idle."""
    starved: int = 0
    """Consecutive failed health checks during which the process was starved of CPU."""
    last_end: str = ""
    waiting: str = field(default="", repr=False)
    """`Health.waiting` of the last check."""

    def after_start(self, pid: int) -> "ProgramState":
        """Return the state after a start."""
        return replace(self, pid=pid, answered=False, misses=0, idle=0, starved=0, waiting="")

    def after_health_check(
        self, health: Health, activity: CpuActivity = CpuActivity.IDLE
    ) -> "ProgramState":
        """Return the state after a health check, given the CPU activity during the check."""
        if health.ready:
            good = replace(self, ready=True, was_ready=True, answered=True)
            return replace(good, failed="", crashes=0, misses=0, idle=0, starved=0, waiting="")
        if health.waiting and not health.refused:
            return replace(self, ready=False, waiting=health.waiting, misses=0, idle=0, starved=0)
        starves = activity is CpuActivity.STARVED
        missed = replace(
            self,
            misses=self.misses + (not starves),
            idle=self.idle + (activity is CpuActivity.IDLE),
            starved=self.starved + starves,
            failed=health.refused or self.failed,
            waiting="",
        )
        silent = missed.misses >= MISSES_UNREADY or missed.starved >= MISSES_STARVED
        return replace(missed, ready=self.ready and not silent)

    def after_crash(self, why: str) -> "ProgramState":
        """Return the state after an unexpected exit.

        A program that has been ready is always restarted, because it has worked before.
        """
        crashes = self.crashes + 1
        hopeless = crashes >= MAX_CRASHES and not self.was_ready
        loop = (
            f"{CRASH_LOOP} after {crashes} failed starts; last failure: {why}" if hopeless else ""
        )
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
        """Why the program is not ready yet. Empty if it is ready or has failed."""
        if self.ready or self.failed:
            return ""
        if (self.answered or self.waiting) and self.pid is not None:
            return self.waiting or "its server fails its health checks"
        return (
            f"{self.last_end}; its server is restarting" if self.ends else "its server is starting"
        )

    @property
    def is_healthy(self) -> bool:
        """Whether the process is running and passed its last health check."""
        return self.ready and not (self.misses or self.starved)

    @property
    def is_hung(self) -> bool:
        """Whether the running process was ready and has stopped responding."""
        return self.answered and (self.idle >= MISSES_HUNG or self.misses >= MISSES_LOST)

    @property
    def pause_seconds(self) -> float:
        """The delay before the next health check."""
        if self.is_healthy:
            return CHECK_HEALTHY_SECONDS
        is_starting = not (self.ready or self.failed or self.waiting)
        return CHECK_STARTING_SECONDS if is_starting else CHECK_READY_SECONDS

    @property
    def backoff_seconds(self) -> float:
        """The delay before the next start, which doubles with each crash up to a limit."""
        return compute_backoff(
            self.crashes, first=FIRST_BACKOFF_SECONDS, longest=MAX_BACKOFF_SECONDS
        )


class Supervisor:
    """A thread that keeps one program running."""

    def __init__(self, name: str, program: Program, changed: Callable[[], None]) -> None:
        """The thread calls `changed` whenever readiness, failure or the process ID changes."""
        self._program = program
        self._changed = changed
        self._state = ProgramState()
        self._wake_fd, self._stop_fd = os.pipe()
        for descriptor in (self._wake_fd, self._stop_fd):
            # A pipe that closed at exit would wake the thread, which would stop a lasting program.
            weakref.finalize(self, os.close, descriptor).atexit = False
        self._thread = threading.Thread(target=self._run, name=f"keep-{name}", daemon=True)

    @property
    def state(self) -> ProgramState:
        """The current state of the program."""
        return self._state

    @property
    def has_stopped(self) -> bool:
        """Whether the supervisor has been stopped and its program has exited."""
        return not self._thread.is_alive()

    def start(self) -> None:
        """Start the supervisor thread."""
        self._thread.start()

    def stop(self) -> None:
        """Request that the program stops, without waiting. See `has_stopped`."""
        if not self._wait_for_wake_up(0):  # the pipe is never read, so it must not fill up
            os.write(self._stop_fd, b".")

    def join(self) -> None:
        """Wait until the program has exited, which takes at most its grace period."""
        if self._thread.ident is not None:
            self._thread.join()

    def _run(self) -> None:
        while not self._wait_for_wake_up(self._state.backoff_seconds):
            self._run_once()
        self._changed()

    def _run_once(self) -> None:
        try:
            process = self._program.launch()
        except Exception as error:  # noqa: BLE001 - the supervisor thread must survive
            self._set_state(self._state.after_crash(f"failed to start: {error}"))
            return
        self._set_state(self._state.after_start(process.pid))
        ended = self._monitor(process)
        process.close(0 if ended else GRACE_SECONDS)
        if ended:
            self._set_state(self._state.after_crash(process.exit_reason()))

    def _monitor(self, process: Process) -> bool:
        """Return True when the process exits, or False when a stop is requested."""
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
                activity = (
                    CpuActivity.IDLE if health.ready else process.cpu_time().activity_since(before)
                )
                self._set_state(self._state.after_health_check(health, activity))

    def _wait_for_wake_up(self, seconds: float) -> bool:
        return bool(wait([self._wake_fd], seconds))

    def _set_state(self, state: ProgramState) -> None:
        before, self._state = self._state, state
        if (before.ready, before.failed, before.pid) != (state.ready, state.failed, state.pid):
            self._changed()


def is_gateway_running(folder: Path) -> bool:
    """Return whether the Envoy of a state directory is running, with or without a controller."""
    return read_pid_file(folder / "envoy" / PID_FILE) is not None


def read_admin_port(folder: Path) -> int | None:
    """Return the admin port of an Envoy that is still running."""
    with suppress(OSError, ValueError, LookupError, TypeError):
        if is_gateway_running(folder):
            admin = json.loads((folder / "envoy" / "bootstrap.json").read_text())["admin"]
            return int(admin["address"]["socket_address"]["port_value"])
    return None


def list_survivors(folder: Path) -> list[Path]:
    """Return the PID files of the running processes, with that of Envoy first."""
    files = (folder / "envoy" / PID_FILE, *folder.glob(f"servers/*/{PID_FILE}"))
    return list(filter(read_pid_file, files))


def stop_survivors(folder: Path) -> None:
    """Stop them all, while holding the lock of the state directory.

    The servers stop first, so that their last responses reach the clients.
    """
    with ExitStack() as stopping:
        for file in list_survivors(folder):
            if process := Process.adopt(file, folder / "logs"):
                stopping.callback(process.close, GRACE_SECONDS)
