"""What databases and servers answer, kept in a file of this machine while it is needed.

Such an answer may take minutes and be another one the next time. So it is read once: by whoever
asks first, also for the processes that are started meanwhile.
"""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from sluice_components.environment import digest_json
from sluice_components.table.file import TableFile

_FOLDER: Final = "SLUICE_SNAPSHOTS"
"""Variable with the folder of the snapshots."""
_PREFIX: Final = "snapshots-"


@contextmanager
def keep_snapshots(parent: Path | None = None) -> Iterator[None]:
    """Until the block ends, every source that is no file is read once.

    Args:
        parent: Folder to keep the answers in, where no other run is under way; what a killed one
            has left there goes. By default the folder for temporary files.
    """
    if _FOLDER in os.environ:
        yield
        return
    for left in parent.glob(f"{_PREFIX}*") if parent else ():
        shutil.rmtree(left, ignore_errors=True)
    with TemporaryDirectory(prefix=_PREFIX, dir=parent) as folder:
        os.environ[_FOLDER] = folder
        try:
            yield
        finally:
            del os.environ[_FOLDER]


def open_snapshot(name: str, asked: Any, write: Callable[[Path], None]) -> TableFile:
    """The answer to what is asked, which `write` gets if it is not there yet.

    Args:
        name: The source as messages name it.
        asked: All that decides the answer, as a plain value.
        write: Writes it into a file.
    """
    path = _find_path(asked)
    if not path.exists():
        part = path.with_suffix(f".{os.getpid()}")
        write(part)
        part.replace(path)  # what was broken off is never taken for whole
    return TableFile(name=name, open=lambda: path.open("rb"), size=path.stat().st_size)


def keep_note(about: str, text: str) -> None:
    """Leave a text beside the snapshots, for the processes that are started meanwhile."""
    _find_path({"note": about}).write_text(text, encoding="utf-8")


def read_note(about: str) -> str:
    """What `keep_note` has left in this block of `keep_snapshots`; empty if nothing."""
    path = _find_path({"note": about})
    return path.read_text(encoding="utf-8") if path.exists() else ""


def _find_path(key: Any) -> Path:
    return Path(os.environ[_FOLDER]) / digest_json(key).removeprefix("sha256:")
