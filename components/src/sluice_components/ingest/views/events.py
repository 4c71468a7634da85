"""Streams the source of a view into an SQL session, converting and checking its cells."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import gettempdir
from typing import Final
from uuid import uuid4

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_features.definition import ValueType, ViewSpec
from sluice_features.errors import NO_ROOM
from sluice_features.sql.events import select_duplicate_key
from sluice_features.sql.session import SqlSession
from sluice_package.schema import ColumnType

from sluice_components.engine.protocol import ClusterEngine
from sluice_components.errors import ContractError, DataError, JoinError
from sluice_components.ingest.open_source import open_source
from sluice_components.ingest.source_tasks import SourceTasks
from sluice_components.ingest.views.errors import convert_feature_errors
from sluice_components.project.source import Source
from sluice_components.table.convert import SettledFormat, convert_without_doubt, find_deciding_key
from sluice_components.table.read import LoadedTable
from sluice_components.table.settle import collect_evidence, count_evidence
from sluice_components.table.spool import open_spool
from sluice_components.table.times import ZONE_PATTERN

ARROW_TYPES: Final[dict[ValueType, pa.DataType]] = {
    "integer": pa.int64(),
    "float": pa.float64(),
    "string": pa.string(),
    "boolean": pa.bool_(),
    "timestamp": pa.timestamp("us"),
}


def name_view(source: Source, spec: ViewSpec) -> str:
    """Return the view and its table, for messages."""
    return f"view {spec.name!r} ({source.title})"


def load_events(session: SqlSession, source: Source, spec: ViewSpec, base: Path | str) -> str:
    """Store every row of a view's source in the session, and return the name of that table.

    The table has the columns of `spec.types`, and its rows are in no particular order.

    Raises:
        SourceError: The source cannot be read, or lacks a column.
        ContractError: A cell does not have its column's type, or time zones are mixed.
        JoinError: A lookup table has a duplicate key, or a key or time column is empty.
        DataError: The disk is full, or the memory limit is too low.
    """
    table, where = f"events_{uuid4().hex}", name_view(source, spec)
    converter, opened = _Converter(source, spec), open_source(base, source)
    with convert_feature_errors(where):
        if isinstance(session, ClusterEngine):
            tasks = SourceTasks(session, opened, list(spec.types))
            session.add_files(table, converter.convert_in_tasks(tasks, session.scratch()))
        else:
            batches = converter.convert(one.table for one in opened.batches(list(spec.types)))
            session.add_batches(table, pa.RecordBatchReader.from_batches(converter.schema, batches))
        converter.require_keys_and_times()
        if spec.time is None and spec.latest:
            _require_unique_keys(session, spec, table, where)
    return table


class _Converter:
    """Converts the batches of one source to the types of a view."""

    def __init__(self, source: Source, spec: ViewSpec) -> None:
        self._source, self._spec, self._where = source, spec, name_view(source, spec)
        self._types = {name: ColumnType(kind) for name, kind in spec.types.items()}
        self._zones = defaultdict[str, set[bool]](set)
        self._filled = set[str]()
        self.schema = pa.schema({name: ARROW_TYPES[kind] for name, kind in spec.types.items()})

    def convert(self, pieces: Iterable[pa.Table]) -> Iterator[pa.RecordBatch]:
        """Yield typed batches. Text waits on disk until the format of its whole column is known."""
        formats = self._settle_formats(())
        with self._explain_full_disk(), open_spool() as spool:
            for piece in pieces:
                if self._needs_parsing(piece):
                    spool.add(piece)
                else:
                    yield from self._convert_piece(piece, formats)
            formats = self._settle_formats(spool)
            for piece in spool:
                yield from self._convert_piece(piece, formats)

    def require_keys_and_times(self) -> None:
        """Reject a converted table in which every event would be ignored."""
        spec = self._spec
        for name in (*(key.column for key in spec.keys), spec.time, spec.known_at):
            if name and name not in self._filled:
                raise JoinError(
                    f"{self._where}: the column {name!r} is empty in every row, so no event "
                    "counts; export the table again, or use another column",
                    code="ViewMatchesNothing",
                )

    @contextmanager
    def _explain_full_disk(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno not in NO_ROOM:
                raise
            raise DataError(
                f"{self._where}: the disk of {gettempdir()} is full; free some space, or set "
                "TMPDIR to a folder on a larger disk",
                code="SpillDiskFull",
            ) from error

    def convert_in_tasks(self, tasks: SourceTasks, folder: Path) -> list[str]:
        """Return Parquet files with the typed rows, which the tasks of a cluster have written."""
        parsed = {n: self._types[n] for n in tasks.texts if self._types[n] is not ColumnType.STRING}
        evidence = collect_evidence(tasks.map_tables, parsed, self._source) if parsed else {}
        formats = self._settle_formats(())
        formats |= {name: one.settle(self._source) for name, one in evidence.items()}
        files = []
        for path, zones, filled in tasks.map(partial(self._write_file, formats, folder)):
            files.append(path)
            self._filled |= filled
            for name, found in zones.items():
                self._add_zones(name, found)
        return files

    def _write_file(
        self, formats: dict[str, SettledFormat], folder: Path, batches: Iterable[LoadedTable]
    ) -> Iterator[tuple[str, dict[str, set[bool]], set[str]]]:
        path = f"{folder}/{uuid4().hex}.parquet"
        with pq.ParquetWriter(path, self.schema) as writer:
            for batch in batches:
                converted = self._convert_piece(batch.table, formats)
                writer.write_table(pa.Table.from_batches(converted, self.schema))
        yield path, self._zones, self._filled

    def _needs_parsing(self, piece: pa.Table) -> bool:
        return any(
            pa.types.is_string(field.type) and self._types[field.name] is not ColumnType.STRING
            for field in piece.schema
        )

    def _settle_formats(self, pieces: Iterable[pa.Table]) -> dict[str, SettledFormat]:
        evidence = count_evidence(pieces, self._types, self._source)
        return {name: one.settle(self._source) for name, one in evidence.items()}

    def _convert_piece(
        self, piece: pa.Table, formats: dict[str, SettledFormat]
    ) -> list[pa.RecordBatch]:
        columns = []
        for name, kind in self._types.items():
            where = f"{self._where}: the column {name!r}"
            found = convert_without_doubt(piece[name], kind, where, formats[name])
            if found.unreadable.null_count < len(found.unreadable):
                self._require_missing(name, found.unreadable, where)
            if found.values.null_count < len(found.values):
                self._filled.add(name)
            if kind is ColumnType.TIMESTAMP and pa.types.is_string(piece[name].type):
                has_zones = pc.unique(
                    pc.match_substring_regex(piece[name], ZONE_PATTERN)
                ).drop_null()
                self._add_zones(name, has_zones.to_pylist())
            columns.append(found.values)
        return list(pa.table(columns, schema=self.schema).to_batches())

    def _require_missing(self, name: str, unreadable: pa.ChunkedArray, where: str) -> None:
        """The reader applies `missing` only to text, and not to a float such as inf."""
        for cell in unreadable.drop_null().unique().to_pylist():
            if cell not in self._source.missing:
                raise self._refuse_cell(name, cell, where)

    def _refuse_cell(self, name: str, cell: str, where: str) -> ContractError:
        kind = self._types[name]
        fault = f"{where} has a cell that is not of type {kind}"
        remedy = "correct it, or list it under `missing` in the view's source"
        for key in self._spec.keys:
            if key.column == name:
                fault += f", which is the type of the key {key.name!r} in the schema"
                remedy = f"make that key a string, {remedy}"
        if kind is ColumnType.FLOAT and cell.lower() in {"true", "false", "yes", "no"}:
            remedy = f"add `types: {{{name}: boolean}}` to the view"
        return ContractError(
            f"{fault}: {cell!r}; {find_deciding_key(cell, kind) or remedy}",
            without_data=f"{fault}; {remedy}",
            code="UnreadableEvent",
        )

    def _add_zones(self, name: str, has_zones: Iterable[bool]) -> None:
        """Reject times without a zone among times with one, because they may be local."""
        self._zones[name].update(has_zones)
        if len(self._zones[name]) > 1:
            raise ContractError(
                f"{self._where}: the column {name!r} has times with and without a time zone, so "
                "their order is unknown; write all of them with an offset, or all of them in UTC",
                code="MixedTimeZones",
            )


def _require_unique_keys(session: SqlSession, spec: ViewSpec, table: str, where: str) -> None:
    for row in session.read(select_duplicate_key(spec, table)).read_all().to_pylist():
        *values, copies = row.values()
        names = [key.column for key in spec.keys]
        key = ", ".join(f"{name}={value}" for name, value in zip(names, values, strict=True))
        fault = (
            f"occurs in {copies:,} rows, so the join would multiply rows; set the view's `time` "
            "to use the latest row, use `aggregates`, or add more columns to `key`"
        )
        raise JoinError(
            f"{where}: the key {key} {fault}",
            without_data=f"{where}: a key of {', '.join(names)} {fault}",
            code="DuplicateJoinKey",
        )
