"""Keep database and HTTP responses and table versions in local files while they are needed.

A response may take minutes and differ the next time. It is therefore fetched once, by the first
caller. Each thread has its own snapshots, and a local pipeline shares them with its steps.
"""

import os
import pickle
import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from tempfile import mkdtemp
from typing import Any, Final, TypeVar, cast

from sluice_features.scratch import ScratchFolder
from sluice_package.atomic_write import replace_atomically

from sluice_components.environment import digest_json
from sluice_components.table.file import LEAST_LIMIT, TableFile

_FOLDER: Final = "SLUICE_SNAPSHOTS"
"""The environment variable that holds the snapshot folder for child processes."""
_PREFIX: Final = "snapshots-"
_Value = TypeVar("_Value")
_folder: Final[ContextVar[str]] = ContextVar("snapshots", default="")


@contextmanager
def keep_snapshots(parent: Path | None = None) -> Iterator[None]:
    """Fetch each database or HTTP source only once inside the block.

    Args:
        parent: The folder for snapshots, which no other run may be using. Leftovers of a killed run
            are deleted. Defaults to the temporary directory.
    """
    if _find_folder():
        yield
        return
    for left in parent.glob(f"{_PREFIX}*") if parent else ():
        shutil.rmtree(left, ignore_errors=True)
    with closing(ScratchFolder(_PREFIX, parent)) as folder, _use_folder(folder.name):
        yield


class SnapshotFolder:
    """The folder of the enclosing `keep_snapshots` block, or one that lasts as long as this."""

    def __init__(self) -> None:
        self._path = _find_folder()
        if not self._path:
            self._own = ScratchFolder(_PREFIX)
            self._path = self._own.name

    def use(self) -> AbstractContextManager[None]:
        """Keep the snapshots of a block in this folder."""
        return _use_folder(self._path)


@contextmanager
def _use_folder(folder: str) -> Iterator[None]:
    token = _folder.set(folder)
    try:
        yield
    finally:
        _folder.reset(token)


def list_snapshot_variables() -> dict[str, str]:
    """Return the variables with which a child process shares this thread's snapshots."""
    return {_FOLDER: folder} if (folder := _find_folder()) else {}


def open_snapshot(
    name: str, asked: Any, write: Callable[[Path], None], limit: int | None = None
) -> TableFile:
    """Return the snapshot for a request, calling `write` to create it if it is missing.

    Args:
        name: The source's name for messages.
        asked: A plain value with everything that determines the response.
        write: Writes the response to a file.
        limit: The source's `max_unpacked`, which can only raise the limit for reading the file.
    """
    path = _find_path(asked)
    if not path.exists():
        with replace_atomically(path) as fresh:
            write(fresh)
    return TableFile(
        name=name,
        open=partial(path.open, "rb"),
        size=path.stat().st_size,
        limit=limit if (limit or 0) > LEAST_LIMIT else None,
    )


def keep_value(asked: Any, compute: Callable[[], _Value]) -> _Value:
    """Return the value kept for a request, calling `compute` if there is none yet."""
    file = open_snapshot("", asked, lambda path: _write_value(path, compute()))
    with file.open() as stream:
        return cast("_Value", pickle.load(stream))  # noqa: S301 - from this run's private folder


def make_folder() -> Path:
    """Create a folder that lasts as long as the snapshots."""
    return Path(mkdtemp(dir=_find_path("").parent))


def _write_value(path: Path, value: Any) -> None:
    path.write_bytes(pickle.dumps(value))


def keep_note(about: str, text: str) -> None:
    """Store a note next to the snapshots, for the processes that are started in the meantime."""
    _find_path({"note": about}).write_text(text, encoding="utf-8")


def read_note(about: str) -> str:
    """Return the note stored in this `keep_snapshots` block, or an empty string."""
    path = _find_path({"note": about})
    return path.read_text(encoding="utf-8") if path.exists() else ""


def _find_folder() -> str:
    return _folder.get() or os.environ.get(_FOLDER, "")


def _find_path(key: Any) -> Path:
    if not (folder := _find_folder()):
        raise RuntimeError("snapshots exist only inside `keep_snapshots`")
    return Path(folder).absolute() / digest_json(key).removeprefix("sha256:")
