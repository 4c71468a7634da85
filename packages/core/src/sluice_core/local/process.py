"""A child process that dies with its parent, and has its own process group and log file.

The group shields children from Ctrl-C in a terminal, so that the parent can stop them in order. If
the parent is killed, the Linux kernel kills them. On other systems, a watchdog process does.
A process with a PID file instead outlives its parent, and another parent can adopt it.
"""

import contextlib
import fcntl
import os
import re
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from multiprocessing.connection import wait
from pathlib import Path
from typing import Final, Protocol, Self

import psutil
from sluice_base.processes import Child

from sluice_core.local import die_with_parent
from sluice_core.local.cpu_usage import CpuTime, read_cpu_time

HAS_DEATH_SIGNAL = sys.platform == "linux"
KILL_SECONDS = 10.0
TAIL_BYTES = 16_384
MAX_LINE_LENGTH = 300
_ERROR = re.compile(
    r"^([A-Za-z_][\w.]*(Error|Exception|Exit|Interrupt))\b.*|.*\b(error|critical)\b.*"
)
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")


PYTHON_VARIABLES = ("PYTHONPATH", "PYTHONHOME", "VIRTUAL_ENV")
"""Variables that configure this process's Python, and are not passed to the child."""

POLL_SECONDS: Final = 0.05

_BLANK = b" " * 20
"""Reserves the disk space, so that the process itself cannot fail to write its ID."""
_START_SECONDS = 10.0


def last_error_line(log: Path, start: int = 0) -> str:
    """Return the last log line that mentions an error, else the last line, else ""."""
    lines = [line for line in _tail(log, start).splitlines() if line.strip()]
    errors = [line for line in lines if _ERROR.match(line)]
    return (errors or lines or [""])[-1].strip()[:MAX_LINE_LENGTH]


def _tail(log: Path, start: int) -> str:
    try:
        with log.open("rb") as file:
            size = file.seek(0, 2)
            file.seek(max(start, size - TAIL_BYTES))
            return _COLOUR.sub("", file.read().decode(errors="replace"))
    except OSError as error:
        return f"its log cannot be read: {error}"


def _try_pid_file(path: Path) -> int | None:
    with contextlib.suppress(OSError):
        return _create_pid_file(path)
    return None


class Process:
    """A running program."""

    def __init__(self, command: Sequence[str], log: Path, pid_file: Path | None = None) -> None:
        """Start the program, and append its output to the log.

        Without a PID file, or disk space for it, it is killed when the calling thread ends.

        Raises:
            OSError: The program could not be started.
        """
        log.parent.mkdir(parents=True, exist_ok=True)
        self._log = log
        with contextlib.ExitStack() as starting, contextlib.ExitStack() as kept:
            output = starting.enter_context(log.open("ab"))
            self._log_start = output.tell()
            tie, inherited = ("signal", str(os.getpid())), []
            if pid_file and (record := _try_pid_file(pid_file)) is not None:
                starting.callback(os.close, record)
                tie, inherited = ("record", str(record)), [record]
            elif not HAS_DEATH_SIGNAL:
                theirs, ours = os.pipe()
                starting.callback(os.close, theirs)
                kept.callback(os.close, ours)
                tie, inherited = ("pipe", str(theirs)), [theirs]
            self._child: Child | None = Child(
                [sys.executable, "-I", "-S", die_with_parent.__file__, *tie, *command],
                output=output,
                pass_fds=inherited,
                env={
                    name: value
                    for name, value in os.environ.items()
                    if name not in PYTHON_VARIABLES
                },
                process_group=0,
            )
            self._watch(self._child.pid, kept)

    @classmethod
    def adopt(cls, pid_file: Path, log: Path) -> Self | None:
        """Return the process that an earlier parent has started, or None if it has exited."""
        if (pid := read_pid_file(pid_file)) is None:
            return None
        process = cls.__new__(cls)
        process._child, process._log, process._log_start = None, log, 0  # noqa: SLF001 - own class
        process._watch(pid, contextlib.ExitStack())  # noqa: SLF001 - own class
        return process

    def _watch(self, pid: int, resources: contextlib.ExitStack) -> None:
        self._pid = pid
        self._exit = resources.enter_context(contextlib.closing(watch_exit(pid)))
        self._resources = resources.pop_all()

    @property
    def pid(self) -> int:
        """The ID of the process and of its process group."""
        return self._pid

    def wait(self, seconds: float, wake_fd: int) -> bool:
        """Wait for exit, a write to `wake_fd` or the timeout. Return whether it has exited."""
        return self._exit.wait(seconds, wake_fd)

    def ended(self) -> bool:
        """Return whether the process has exited."""
        return self._exit.wait(0)

    def cpu_time(self) -> CpuTime:
        """Return the CPU time of the process so far."""
        return read_cpu_time(self._pid, time.monotonic())

    def kill(self) -> None:
        """Kill the process and its children immediately."""
        self._signal(signal.SIGKILL)

    def close(self, grace_seconds: float = 0) -> None:
        """Send SIGTERM if there is a grace period, then kill the group and release the process.

        A second Ctrl-C cuts the grace period short. The process is reaped last, because its ID can
        be reused from then on.
        """
        try:
            if grace_seconds:
                self._signal(signal.SIGTERM)
                self._exit.wait(grace_seconds)
        finally:
            self._signal(signal.SIGKILL)
            if self._child:
                self._child.wait()
            else:
                self._exit.wait(KILL_SECONDS)
            self._resources.close()

    def exit_reason(self) -> str:
        """Describe how the process exited, with its last error line unless it was killed."""
        if self._child is None:  # only its first parent could learn the exit code
            return f"exited (see {self._log})"
        code = self._child.returncode
        if code < 0:
            return f"killed by {signal.Signals(-code).name} (see {self._log})"
        said = last_error_line(self._log, self._log_start)
        return f"exited with code {code}: {said or 'no output'} (see {self._log})"

    def _signal(self, number: int) -> None:
        # macOS reports a permission error if all processes of the group are zombies
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._pid, number)


class ExitWatch(Protocol):
    """Watches one process, even if its ID is reused later. Create one with `watch_exit`."""

    def wait(self, seconds: float, *wake_fds: int) -> bool:
        """Wait for exit, a write to a `wake_fd` or the timeout. Return whether it has exited."""
        ...

    def terminate(self) -> None:
        """Send SIGTERM to the process, unless it has exited."""
        ...

    def close(self) -> None:
        """Release the watch."""
        ...


def watch_exit(pid: int) -> ExitWatch:
    """Start watching a process. A process that does not exist counts as exited.

    The process is not reaped. Linux reports the exit through a process file descriptor. macOS,
    Linux before 5.3 and some builds of Python have none, so the process is polled there. `select`
    is avoided, because it rejects descriptors above 1023.

    Source: pidfd_open(2).
    """
    try:
        return _DescriptorWatch(pid)
    except (AttributeError, OSError):
        return _PollingWatch(pid)


class _DescriptorWatch:
    def __init__(self, pid: int) -> None:
        self._descriptor = os.pidfd_open(pid)

    def wait(self, seconds: float, *wake_fds: int) -> bool:
        return self._descriptor in wait([self._descriptor, *wake_fds], seconds)

    def terminate(self) -> None:
        with suppress(ProcessLookupError):
            signal.pidfd_send_signal(self._descriptor, signal.SIGTERM)

    def close(self) -> None:
        os.close(self._descriptor)


class _PollingWatch:
    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._process: psutil.Process | None = None
        with suppress(psutil.NoSuchProcess):
            self._process = psutil.Process(pid)

    def wait(self, seconds: float, *wake_fds: int) -> bool:
        deadline = time.monotonic() + seconds
        while self._is_running():
            left = deadline - time.monotonic()
            if left <= 0 or wait(wake_fds, min(left, POLL_SECONDS)):
                return False
        return True

    def terminate(self) -> None:
        if self._is_running():
            with suppress(ProcessLookupError):
                os.kill(self._pid, signal.SIGTERM)

    def close(self) -> None:
        self._process = None

    def _is_running(self) -> bool:
        if self._process is None:
            return False
        try:
            return self._process.is_running() and self._process.status() != psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return False


def _create_pid_file(path: Path) -> int:
    """Replace the file with a locked blank one, and return the descriptor for the process.

    The process holds a lock on the file, so the file names it for exactly as long as it runs. A
    process ID alone could belong to another program after a reboot, or in a copy of the state
    directory.

    Raises:
        OSError: The file cannot be written.
    """
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        os.write(descriptor, _BLANK)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def read_pid_file(path: Path) -> int | None:
    """Return the ID of the process, or None if it has exited."""
    deadline = time.monotonic() + _START_SECONDS
    with suppress(FileNotFoundError, NotADirectoryError), path.open("rb") as file:
        while _is_locked(file.fileno()) and time.monotonic() < deadline:
            if text := os.pread(file.fileno(), len(_BLANK), 0).strip():
                return int(text)
            time.sleep(0.02)  # it is starting
    return None


def _is_locked(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False
