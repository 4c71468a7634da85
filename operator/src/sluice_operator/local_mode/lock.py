"""Ensures that only one controller uses a state directory at a time."""

import fcntl
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TextIO

from sluice_base.text import Text
from sluice_kube.errors import ExternalError

from sluice_operator.local_mode.home import Home


class AlreadyRunningError(ExternalError):
    """Another controller holds the lock of this state directory."""


SHARED_LOCK_SECONDS = 0.5
"""How long a process that only queries the lock's owner may appear to hold it."""


@contextmanager
def hold_lock(home: Home) -> Iterator[None]:
    """Hold the lock of the state directory. The kernel releases it if the process is killed.

    Raises:
        AlreadyRunningError: Another process holds it.
    """
    home.create()
    with exclusive_lock(home.root / "lock", partial(already_running_error, home)):
        yield


@contextmanager
def exclusive_lock(path: Path, refusal: Callable[[str], ExternalError]) -> Iterator[None]:
    """Hold an exclusive lock on a file, and write this process's ID to it.

    Raises:
        ExternalError: Another process holds the lock. `refusal` builds the error from its ID.
    """
    with path.open("a+") as file:
        if not _try_lock(file):
            file.seek(0)
            raise refusal(file.read().strip())
        file.seek(0)
        file.truncate()
        file.write(str(os.getpid()))
        file.flush()
        yield


def _try_lock(file: TextIO) -> bool:
    """Try to acquire the lock, retrying because `lock_owner_pid` briefly shares it."""
    deadline = time.monotonic() + SHARED_LOCK_SECONDS
    while True:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if time.monotonic() > deadline:
                return False
            time.sleep(0.02)
        else:
            return True


def already_running_error(home: Home, pid: int | str) -> AlreadyRunningError:
    """Return the error for a second controller, including how to resolve it."""
    return AlreadyRunningError(
        f"{home.root}: Sluice is already running (pid {pid or 'unknown'})",
        hint=Text("run {sluice down} first, or choose another state directory with {--home}"),
    )


def lock_owner_pid(home: Home) -> int | None:
    """Return the process ID of the controller that holds the lock, or None."""
    path = home.root / "lock"
    if not path.exists():
        return None
    with path.open("r") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            text = file.read().strip()
            return int(text) if text else None
    return None
