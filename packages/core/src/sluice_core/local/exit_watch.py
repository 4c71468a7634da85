"""Waits for any process to exit, without reaping it.

Linux reports the exit through a process file descriptor. macOS, Linux before 5.3 and some builds of
Python have none, so the process is polled there. `select` is avoided, because it rejects
descriptors above 1023.

Source: pidfd_open(2).
"""

import os
import signal
import time
from contextlib import suppress
from multiprocessing.connection import wait
from typing import Final, Protocol

import psutil

POLL_SECONDS: Final = 0.05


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
    """Start watching a process. A process that does not exist counts as exited."""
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
