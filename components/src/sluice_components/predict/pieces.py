"""The chunks of a batch's source, in this process or in the staging folder of an engine."""

import pickle
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol, TypeVar
from uuid import uuid4

import pyarrow as pa

from sluice_components.engine.protocol import Engine
from sluice_components.engine.source_files import assign_files
from sluice_components.table.file import TableFile
from sluice_components.table.spool import COMPRESSED, TableSpool, open_spool

Result = TypeVar("Result")
AddPiece = Callable[[pa.Table], None]
ReadFiles = Callable[[Sequence[TableFile], AddPiece], Result]

TASK_ROWS: Final = 2**17
"""Chunks share a task until they have this many rows."""


class Pieces(Protocol):
    """Chunks that are stored once, and then processed repeatedly."""

    rows: int
    engine: Engine | None
    """The engine whose tasks process the chunks, if any."""

    def fill(
        self, files: Sequence[TableFile], read: ReadFiles[Result], on_rows: Callable[[int], None]
    ) -> list[Result]:
        """Store the chunks that `read` adds for consecutive groups of files. Return its results."""

    def map(self, function: Callable[[pa.Table, int], Result]) -> Iterator[Result]:
        """Yield the result for each chunk and the number of rows before it, in order."""

    def derive(self, pieces: Iterable[pa.Table], stack: ExitStack, /) -> "Pieces":
        """Store other chunks in the same kind of place, until the stack is closed."""

    def __iter__(self) -> Iterator[pa.Table]: ...


class LocalPieces:
    """`Pieces` in a temporary file."""

    def __init__(self, spool: TableSpool) -> None:
        self._spool = spool
        self.engine: Engine | None = None
        self.rows = 0

    def fill(
        self, files: Sequence[TableFile], read: ReadFiles[Result], on_rows: Callable[[int], None]
    ) -> list[Result]:
        """Read all files in this process."""

        def add(piece: pa.Table) -> None:
            self._spool.add(piece)
            self.rows += len(piece)
            on_rows(self.rows)

        return [read(files, add)]

    def map(self, function: Callable[[pa.Table, int], Result]) -> Iterator[Result]:
        """Call the function in this process."""
        before = 0
        for piece in self._spool:
            yield function(piece, before)
            before += len(piece)

    def derive(self, pieces: Iterable[pa.Table], stack: ExitStack) -> "LocalPieces":
        """Store the chunks in another temporary file."""
        derived = LocalPieces(stack.enter_context(open_spool()))
        derived.fill((), partial(_add_all, pieces), lambda _: None)
        return derived

    def __iter__(self) -> Iterator[pa.Table]:
        return iter(self._spool)


class _Stored(NamedTuple):
    path: Path
    rows: int


class StagedPieces:
    """`Pieces` that the tasks of an engine write and read. The functions must be picklable."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.engine: Engine | None = engine
        self._folder = engine.scratch()
        self._stored = list[_Stored]()
        self.rows = 0

    def fill(
        self, files: Sequence[TableFile], read: ReadFiles[Result], on_rows: Callable[[int], None]
    ) -> list[Result]:
        """Read each group of files in a task."""
        results, groups = list[Result](), assign_files(self._engine, files)
        for result, stored in self._engine.map(partial(_read_group, read, self._folder), groups):
            results.append(result)
            self._stored += stored
            self.rows += sum(one.rows for one in stored)
            on_rows(self.rows)
        return results

    def map(self, function: Callable[[pa.Table, int], Result]) -> Iterator[Result]:
        """Call the function in tasks. Its results wait in the staging folder, and may be large."""
        tasks, before = dict[int, list[tuple[Path, int]]](), 0
        for path, rows in self._stored:
            tasks.setdefault(before // TASK_ROWS, []).append((path, before))
            before += rows
        call = partial(_call_function, function, self._folder)
        for path in chain.from_iterable(self._engine.map(call, list(tasks.values()))):
            result = _load(path)
            path.unlink()
            yield result

    def derive(self, pieces: Iterable[pa.Table], _: ExitStack, /) -> "StagedPieces":
        """Write the chunks to the staging folder from this process."""
        derived = StagedPieces(self._engine)
        derived._stored = _read_group(partial(_add_all, pieces), derived._folder, ())[1]
        derived.rows = sum(one.rows for one in derived._stored)
        return derived

    def __iter__(self) -> Iterator[pa.Table]:
        return (_read_piece(one.path) for one in self._stored)


def _add_all(pieces: Iterable[pa.Table], _: Sequence[TableFile], add: AddPiece) -> None:
    for piece in pieces:
        add(piece)


def _read_group(
    read: ReadFiles[Result], folder: Path, files: Sequence[TableFile]
) -> tuple[Result, list[_Stored]]:
    stored = list[_Stored]()

    def add(piece: pa.Table) -> None:
        stored.append(_Stored(folder / uuid4().hex, len(piece)))
        with pa.ipc.new_stream(str(stored[-1].path), piece.schema, options=COMPRESSED) as writer:
            writer.write_table(piece)

    return read(files, add), stored


def _read_piece(path: Path) -> pa.Table:
    return pa.ipc.open_stream(path.read_bytes()).read_all()


def _call_function(
    function: Callable[[pa.Table, int], Any], folder: Path, pieces: Sequence[tuple[Path, int]]
) -> list[Path]:
    paths = [folder / uuid4().hex for _ in pieces]
    for path, (piece, before) in zip(paths, pieces, strict=True):
        path.write_bytes(pickle.dumps(function(_read_piece(piece), before)))
    return paths


def _load(path: Path) -> Any:
    return pickle.loads(path.read_bytes())  # noqa: S301 - from the session's private folder
