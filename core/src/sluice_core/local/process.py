"""A child process that dies with its parent, and has its own process group and log file.

The group shields children from Ctrl-C in a terminal, so that the parent can stop them in order. The
kernel kills them if the parent is killed.
"""

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from sluice_core.local import die_with_parent
from sluice_core.local.cpu_usage import CpuTime, read_cpu_time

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


class Process:
    """A running program."""

    def __init__(self, command: Sequence[str], log: Path) -> None:
        """Start the program, and append its output to the log.

        The calling thread must outlive the program, because the program is killed when it ends.

        Raises:
            OSError: The program could not be started.
        """
        log.parent.mkdir(parents=True, exist_ok=True)
        self._log = log
        with log.open("ab") as output:
            self._log_start = output.tell()
            self._child = subprocess.Popen(
                [sys.executable, "-I", "-S", die_with_parent.__file__, str(os.getpid()), *command],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                env={
                    name: value
                    for name, value in os.environ.items()
                    if name not in PYTHON_VARIABLES
                },
                process_group=0,
            )
        self._ended = os.pidfd_open(self._child.pid)

    @property
    def pid(self) -> int:
        """The ID of the process and of its process group."""
        return self._child.pid

    def wait(self, seconds: float, wake_fd: int) -> bool:
        """Wait for exit, a write to `wake_fd` or the timeout. Return whether it has exited."""
        poll = select.poll()
        poll.register(self._ended, select.POLLIN)
        poll.register(wake_fd, select.POLLIN)
        return any(descriptor == self._ended for descriptor, _ in poll.poll(seconds * 1000))

    def ended(self) -> bool:
        """Return whether the process has exited."""
        return bool(select.select([self._ended], [], [], 0)[0])

    def cpu_time(self) -> CpuTime:
        """Return the CPU time of the process so far."""
        return read_cpu_time(self._child.pid, time.monotonic())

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
                select.select([self._ended], [], [], grace_seconds)
        finally:
            self._signal(signal.SIGKILL)
            self._child.wait()
            os.close(self._ended)

    def exit_reason(self) -> str:
        """Describe how the process exited, with its last error line unless it was killed."""
        code = self._child.returncode
        if code < 0:
            return f"killed by {signal.Signals(-code).name} (see {self._log})"
        said = last_error_line(self._log, self._log_start)
        return f"exited with code {code}: {said or 'no output'} (see {self._log})"

    def _signal(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._child.pid, number)
