"""A child process that dies with its parent, and has its own process group and log file.

The group shields children from Ctrl-C in a terminal, so that the parent can stop them in order. If
the parent is killed, the Linux kernel kills them. On other systems, a watchdog process does.
A process with a PID file instead outlives its parent, and another parent can adopt it.
"""

import contextlib
import os
import re
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from sluice_base.processes import Child

from sluice_core.local import die_with_parent
from sluice_core.local.cpu_usage import CpuTime, read_cpu_time
from sluice_core.local.exit_watch import watch_exit
from sluice_core.local.pid_file import create_pid_file, read_pid_file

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
        return create_pid_file(path)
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
