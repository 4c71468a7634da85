"""Says which disk was full: once the half-written file is removed, `df` no longer shows it."""

import errno
import io
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

_NO_ROOM: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})


@contextmanager
def name_full_disk(place: Path | str) -> Iterator[None]:
    """Put the place into an error of the block that says "no space" and names no file."""
    try:
        yield
    except OSError as failed:
        if failed.errno in _NO_ROOM and not failed.filename:
            failed.filename = str(place)
        raise


class NamedFile(io.FileIO):
    """A file that is written in turns with others, and names itself when its disk is full."""

    def __init__(self, descriptor: int, path: Path) -> None:
        super().__init__(descriptor, "w")
        self._path = path

    @override
    def write(self, content: Any, /) -> int:
        with name_full_disk(self._path):
            return super().write(content)
