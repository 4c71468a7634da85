"""Temporary folders that a later process deletes if their owner was killed."""

import fcntl
import os
import shutil
import socket
import weakref
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from tempfile import gettempdir, mkdtemp
from typing import Final

SPILL_PREFIX: Final = "sluice-duckdb-"


class ScratchFolder:
    """A private folder. Creating one deletes the abandoned folders with the same prefix.

    Raises:
        OSError: The folder cannot be created.
    """

    def __init__(self, prefix: str, parent: Path | None = None) -> None:
        parent = Path(parent or gettempdir()).absolute()
        remove_abandoned(parent.glob(f"{prefix}*"))
        self.name = mkdtemp(prefix=prefix, dir=parent)
        unlocked = Path(self.name) / ".new-lock"
        lock = os.open(unlocked, os.O_CREAT | os.O_WRONLY, 0o600)
        self._remove = weakref.finalize(self, _remove, self.name, lock)
        with suppress(OSError):  # on a file system without locks, it never counts as abandoned
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            unlocked.rename(_find_lock(Path(self.name)))

    def close(self) -> None:
        """Delete the folder."""
        self._remove()


def remove_abandoned(folders: Iterable[Path]) -> None:
    """Delete each `ScratchFolder` among the folders whose process on this host has ended."""
    for folder in folders:
        with suppress(OSError), _find_lock(folder).open("r+b") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(folder)


def _find_lock(folder: Path) -> Path:
    """The name includes the host, because a shared disk may not share its locks."""
    return folder / f".sluice-lock-{socket.gethostname()}"


def _remove(folder: str, lock: int) -> None:
    os.close(lock)
    shutil.rmtree(folder, ignore_errors=True)
