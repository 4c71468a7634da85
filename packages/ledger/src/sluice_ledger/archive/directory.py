"""The archive in a directory."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from sluice_base.files import sync_path

_PARTIAL: Final = ".partial"
"""Spark skips hidden files. One name is enough, because only one process writes at a time."""


class Directory:
    """Files in daily folders. The root is never created, because it may be an unmounted volume."""

    hint = "check that the directory exists, is writable and has free space"

    def __init__(self, location: str) -> None:
        self._root = Path(location)

    def list_sizes(self) -> dict[str, int]:
        """Return the size of each file."""
        days = (one for one in self._root.iterdir() if one.match("date=*") and one.is_dir())
        return {
            f"{day.name}/{one.name}": one.stat().st_size for day in days for one in day.iterdir()
        }

    def read(self, name: str) -> bytes | None:
        """Return the content of a file, if it exists."""
        with suppress(FileNotFoundError):
            return (self._root / name).read_bytes()
        self._root.stat()
        return None

    def write(self, name: str, content: bytes) -> None:
        """Replace a file atomically and durably."""
        target = self._root / name
        # The check of a location runs without the lock, and must not replace a partial file.
        partial = target if target.parent == self._root else self._root / _PARTIAL
        try:
            partial.write_bytes(content)
            sync_path(partial)
            target.parent.mkdir(exist_ok=True)
            partial.replace(target)
        except OSError:
            partial.unlink(missing_ok=True)
            raise
        sync_path(target.parent)
        sync_path(self._root)

    def delete(self, name: str) -> None:
        """Delete a file if it exists, and the folder of its day if that is then empty."""
        (file := self._root / name).unlink(missing_ok=True)
        if file.parent != self._root:
            with suppress(OSError):
                file.parent.rmdir()
