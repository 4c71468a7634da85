"""Stop the child processes of an interrupted run.

A step would keep running when SIGINT reaches only this process, as happens when another program
sends the signal.
"""

import contextlib
import os
import signal
import time
from collections.abc import Iterable, Iterator
from typing import Final

import psutil

_PATIENCE: Final = 5.0
"""The grace period in seconds before a process is killed."""


@contextlib.contextmanager
def stop_children_on_interrupt() -> Iterator[None]:
    """Stop every process started inside the block if the block is interrupted."""
    before = find_descendants(os.getpid())
    try:
        yield
    except Exception:
        raise  # a step failed, so its process has already exited
    except BaseException:
        _stop(find_descendants(os.getpid()) - before)
        raise


def find_descendants(root: int) -> set[int]:
    """Return the IDs of all running descendants of a process."""
    try:
        return _select_running(one.pid for one in psutil.Process(root).children(recursive=True))
    except psutil.NoSuchProcess:
        return set()


def _select_running(processes: Iterable[int]) -> set[int]:
    running = set()
    for process in processes:
        with contextlib.suppress(psutil.Error):
            if psutil.Process(process).status() != psutil.STATUS_ZOMBIE:
                running.add(process)
    return running


def _stop(processes: set[int]) -> None:
    _signal(processes, signal.SIGINT)
    end = time.monotonic() + _PATIENCE
    try:
        # An orphaned process is no longer a descendant, but it is still running.
        while _select_running(processes) and time.monotonic() < end:
            time.sleep(0.05)
    finally:  # a second Ctrl-C ends the grace period early
        _signal(_select_running(processes), signal.SIGKILL)


def _signal(processes: set[int], number: signal.Signals) -> None:
    for process in processes:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, number)
