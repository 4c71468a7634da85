"""Reads a source of any size into parts, and converts their cells to the contract's types."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple
from uuid import uuid4

import numpy as np
import pandas as pd
import pyarrow as pa
from pyarrow import feather
from sluice_package.schema import Column, ColumnType

from sluice_components.engine.parts import map_parts, write_part
from sluice_components.engine.protocol import ClusterEngine, Engine
from sluice_components.ingest.columns import convert_columns, find_column
from sluice_components.ingest.open_source import OpenSource
from sluice_components.ingest.source_tasks import SourceTasks
from sluice_components.progress import report_progress
from sluice_components.project.config import UNREADABLE
from sluice_components.table.convert import refuse_type
from sluice_components.table.format import TableFormat
from sluice_components.table.origin import save_origin
from sluice_components.table.read import LoadedTable
from sluice_components.table.settle import ColumnEvidence, count_piece, find_doubtful
from sluice_components.table.spellings import Facts

PART_ROWS: Final = 2**18
PART_BYTES: Final = 2**25
"""A part ends when it reaches either limit, so its checks take a few hundred megabytes at most."""


class Parts(NamedTuple):
    """The files of a table. A file lacks the `UNREADABLE` columns that it does not need."""

    files: Sequence[str]
    columns: Sequence[str]


class _Piece(NamedTuple):
    """A file with the unconverted cells of one part, followed by each row's file and line."""

    path: str
    first: int
    """The id of its first row."""


class _Converted(NamedTuple):
    path: str
    facts: Facts
    filled: frozenset[str]
    """The columns that have a value."""
    unreadable: Mapping[str, tuple[int, str]]
    """The number of unreadable cells and the first of them, for the columns that have some."""


def load_parts(
    engine: Engine,
    source: OpenSource,
    names: Mapping[str, str],
    contract: Mapping[str, Column],
    where: str,
    *,
    facts: Facts | None = None,
) -> Parts:
    """Write the converted rows of a source as parts, numbered from 0.

    Args:
        engine: Converts the parts.
        source: The source, which is read once, by the engine's tasks if it is a cluster.
        names: The stored name of each column of the result.
        contract: The types. Columns that it lacks are read as text.
        where: The source's name for messages.
        facts: Receives the spelling of each column that it does not have yet.

    Raises:
        SourceError: A file is corrupt, has no rows or lacks a column.
        ContractError: No value of a column has the column's type.
    """
    task = _PartConverter(
        columns={name: find_column(contract, name) for name in names},
        stored=names,
        stated=TableFormat(
            **{key: getattr(source.source, key) for key in TableFormat.model_fields}
        ),
        files=tuple(file.name for file in source.files),
        where=where,
        folder=engine.scratch(),
    )
    pieces, doubtful = _spool(engine, source, list(names.values()), task)
    evidence = {name: ColumnEvidence() for name in task.columns}
    items = [(piece, doubtful) for piece in pieces if doubtful]
    for found in map_parts(engine, "detecting formats", task.count_evidence, items):
        evidence |= {name: evidence[name] + more for name, more in found.items()}
    formats = {name: one.settle(task.stated) for name, one in evidence.items()}
    parts = map_parts(engine, "converting", task.convert, [(one, formats) for one in pieces])
    for piece in pieces:
        Path(piece.path).unlink()
    if facts is not None:
        for name in names:
            facts.setdefault(name, {fact for part in parts for fact in part.facts[name]})
    return Parts([part.path for part in parts], list(_list_columns(parts, task)))


@dataclass(frozen=True, slots=True, kw_only=True)
class _PartConverter:
    """The tasks that run for each part. They do not receive the source's address or login."""

    columns: Mapping[str, Column]
    stored: Mapping[str, str]
    stated: TableFormat
    files: tuple[str, ...]
    where: str
    folder: Path

    @property
    def types(self) -> dict[str, ColumnType]:
        """The type of each column."""
        return {name: column.type for name, column in self.columns.items()}

    def read(self, table: pa.Table) -> LoadedTable:
        """Separate the cells of a piece from its origins."""
        *cells, file, line = table.columns
        return LoadedTable(
            table=pa.table(cells, names=list(self.columns)),
            names=self.files,
            file=file.to_numpy(),
            line=line.to_numpy(),
        )

    def count_evidence(self, item: tuple[_Piece, Sequence[str]]) -> dict[str, ColumnEvidence]:
        """Count what the cells of the named columns show about their formats."""
        table = self.read(feather.read_table(item[0].path)).table
        return count_piece(table, {name: self.types[name] for name in item[1]}, self.stated)

    def convert(self, item: tuple[_Piece, Mapping[str, TableFormat]]) -> _Converted:
        """Convert a piece with the formats of the whole columns."""
        piece, formats = item
        loaded = self.read(feather.read_table(piece.path))
        cells = {name: loaded.table[name] for name in self.columns}
        facts = Facts()
        frame = convert_columns(cells, self.columns, self.where, formats, self.stored, facts=facts)
        frame.index = pd.RangeIndex(piece.first, piece.first + len(frame))
        texts = {name: frame.get(f"{UNREADABLE}{name}") for name in self.columns}
        return _Converted(
            facts=facts,
            filled=frozenset(name for name in self.columns if frame[name].notna().any()),
            unreadable={
                name: (int(text.count()), text.dropna().iloc[0])
                for name, text in texts.items()
                if text is not None
            },
            path=write_part(save_origin(frame, loaded), self.folder),
        )


def _spool(
    engine: Engine, source: OpenSource, stored: Sequence[str], task: _PartConverter
) -> tuple[list[_Piece], list[str]]:
    """Write the unconverted parts, and return them with the columns whose format is in doubt."""
    columns, write = list(dict.fromkeys(stored)), partial(_write_pieces, stored, task, PART_ROWS)
    if isinstance(engine, ClusterEngine):
        written = SourceTasks(engine, source, columns).map(write)
    else:
        written = write(source.batches(columns))
    pieces, doubtful, rows = list[_Piece](), set[str](), 0
    for path, size, names in written:
        pieces.append(_Piece(path, rows))
        doubtful |= names
        rows += size
        report_progress(f"reading: {rows:,} rows")
    return pieces, sorted(doubtful)


def _write_pieces(
    stored: Sequence[str], task: _PartConverter, part_rows: int, batches: Iterable[LoadedTable]
) -> Iterator[tuple[str, int, set[str]]]:
    """Yield the path and row count of each piece, with the columns in doubt so far."""
    doubtful = set[str]()
    for table in _regroup((_add_origin(batch, stored) for batch in batches), part_rows):
        path = f"{task.folder}/{uuid4().hex}.arrow"
        feather.write_feather(table, path, compression="lz4")
        open_types = {name: kind for name, kind in task.types.items() if name not in doubtful}
        doubtful |= find_doubtful(task.read(table).table, open_types, task.stated)
        yield path, len(table), doubtful


def _add_origin(batch: LoadedTable, stored: Sequence[str]) -> pa.Table:
    origin = (pa.array(numbers.astype(np.int64)) for numbers in (batch.file, batch.line))
    columns = [*(batch.table[name] for name in stored), *origin]
    return pa.table(columns, names=[str(place) for place in range(len(columns))])


def _regroup(tables: Iterable[pa.Table], part_rows: int) -> Iterator[pa.Table]:
    """Yield the rows in tables of the size of a part."""
    held, rows, size = list[pa.Table](), 0, 0
    for table in tables:
        held.append(table)
        rows, size = rows + len(table), size + table.nbytes
        while rows and (rows >= part_rows or size >= PART_BYTES):
            whole, end = pa.concat_tables(held), min(part_rows, -(-rows * PART_BYTES // size))
            yield whole.slice(0, end)
            held = [whole.slice(end)]
            rows, size = len(held[0]), held[0].nbytes
    if rows:
        yield pa.concat_tables(held)


def _list_columns(parts: Sequence[_Converted], task: _PartConverter) -> Iterator[str]:
    """Yield the columns of all parts together, and reject one that has only unreadable cells."""
    for name, kind in task.types.items():
        yield name
        found = [part.unreadable[name] for part in parts if name in part.unreadable]
        if found and not any(name in part.filled for part in parts):
            where = f"{task.where}: the column {task.stored[name]!r}"
            raise refuse_type(sum(count for count, _ in found), found[0][1], kind, where)
        if found:
            yield f"{UNREADABLE}{name}"
