"""A file that names a process for exactly as long as that process runs.

The process holds a lock on the file. A process ID alone could belong to another program after a
reboot, or in a copy of the state directory.
"""

import fcntl
import os
import time
from contextlib import suppress
from pathlib import Path

_BLANK = b" " * 20
"""Reserves the disk space, so that the process itself cannot fail to write its ID."""
_START_SECONDS = 10.0


def create_pid_file(path: Path) -> int:
    """Replace the file with a locked blank one, and return the descriptor for the process.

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
