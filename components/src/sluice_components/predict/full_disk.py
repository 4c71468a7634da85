"""Reports which disk was full, because `df` no longer shows it once the partial file is removed."""

import io
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from sluice_features.errors import NO_ROOM
from typing_extensions import override


@contextmanager
def name_full_disk(place: Path | str) -> Iterator[None]:
    """Add `place` to any out-of-space error in the block that has no file name."""
    try:
        yield
    except OSError as error:
        if error.errno in NO_ROOM and not error.filename:
            error.filename = str(place)
        raise


class NamedFile(io.FileIO):
    """A file that adds its path to out-of-space errors, for use when several are open."""

    def __init__(self, descriptor: int, path: Path) -> None:
        super().__init__(descriptor, "w")
        self._path = path

    @override
    def write(self, content: Any, /) -> int:
        with name_full_disk(self._path):
            return super().write(content)
