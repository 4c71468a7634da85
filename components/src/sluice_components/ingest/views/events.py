"""Streams the source of a view into an SQL session, converting and checking its cells."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import gettempdir
from typing import Final
from uuid import uuid4

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_core.text import format_count
from sluice_features.definition import ROW_POSITION, ValueType, ViewSpec
from sluice_features.errors import NO_ROOM
from sluice_features.sql.buckets import split_events
from sluice_features.sql.events import count_ties, quote_column, quote_table, select_duplicate_key
from sluice_features.sql.session import SqlSession
from sluice_package.schema import ColumnType
from sluice_topics.metadata import OFFSET, PARTITION
from sqlglot import exp

from sluice_components.engine.protocol import ClusterEngine
from sluice_components.errors import ContractError, DataError, JoinError
from sluice_components.ingest.open_source import column_names, open_source
from sluice_components.ingest.source_tasks import SourceTasks
from sluice_components.ingest.topic_rows import Skipped
from sluice_components.ingest.views.errors import convert_feature_errors
from sluice_components.ingest.views.findings import check_marked_keys, describe_ties, get_collected
from sluice_components.ingest.views.leaks import require_history
from sluice_components.privacy.screen import ErasedRows, Screen
from sluice_components.project.source import Source
from sluice_components.project.views import View
from sluice_components.table.convert import (
    SettledFormat,
    convert_column,
    convert_without_doubt,
    find_deciding_key,
)
from sluice_components.table.file import TableFile
from sluice_components.table.read import LoadedTable
from sluice_components.table.settle import ColumnEvidence, collect_evidence, count_evidence
from sluice_components.table.spool import open_spool
from sluice_components.table.times import ZONE_PATTERN
from sluice_components.table.topic_file import TopicFile, select_history

UNREADABLE: Final = "UnreadableEvent"
_LINE_BITS: Final = 40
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
    return _load(session, source, spec, base, _Converter(source, spec))


def load_training_events(
    session: SqlSession, view: View, spec: ViewSpec, base: Path | str, screen: Screen | None
) -> str:
    """Store the events like `load_events`, but without those of erased subjects.

    Raises:
        DataError: As for `load_events` and `require_history`.
    """
    subject = screen.find_column(view, column_names(base, view.source)) if screen else None
    if not (screen and subject):
        return _load(session, view.source, spec, base, _Converter(view.source, spec), view)
    spec = spec.model_copy(update={"types": {subject: "string", **spec.types}})
    converter = _Converter(view.source, spec, (subject, screen.erased))
    table = _load(session, view.source, spec, base, converter, view)
    screen.erased_rows += converter.erased_rows
    with convert_feature_errors(name_view(view.source, spec)):
        for batch in session.read(
            exp.select(quote_column(subject)).distinct().from_(quote_table(table))
        ):
            screen.add_subjects(batch.column(0))
    return table


def _load(
    session: SqlSession,
    source: Source,
    spec: ViewSpec,
    base: Path | str,
    converter: "_Converter",
    trained: View | None = None,
) -> str:
    table, where = f"events_{uuid4().hex}", name_view(source, spec)
    opened = open_source(base, source)
    if spec.until:
        opened.files = list(map(select_history, opened.files))
    stored = [name for name in spec.types if name != ROW_POSITION]
    columns = converter.records.columns if converter.records else stored
    with convert_feature_errors(where, spec.name):
        if isinstance(session, ClusterEngine):
            tasks = SourceTasks(session, opened, columns)
            session.add_files(table, converter.convert_in_tasks(tasks, session.scratch()))
        else:
            batches = converter.convert(map(converter.add_position, opened.batches(columns)))
            session.add_batches(table, pa.RecordBatchReader.from_batches(converter.schema, batches))
        if trained:
            require_history(trained, opened.files, where)
        converter.require_keys_and_times()
        converter.report_skipped(opened.files)
        if spec.time is None and spec.latest:
            _require_unique_keys(session, spec, table, where)
        if (warnings := get_collected()) is not None:
            warnings += _check_ties(session, spec, table)
            warnings += check_marked_keys(opened, spec, converter.incomplete)
    return table


def _check_ties(session: SqlSession, spec: ViewSpec, table: str) -> list[str]:
    if spec.position or not (spec.time and spec.latest):
        return []
    with split_events(session, spec, table) as buckets:
        ties = sum(session.read(count_ties(spec, one)).read_all()[0][0].as_py() for one in buckets)
    return [describe_ties(spec, ties)] if ties else []


class RecordConverter:
    """Converts the rows of a topic one by one, so that a job and training skip the same records.

    The format of numbers and dates is the stated one. It is never inferred from other records.
    """

    def __init__(self, source: Source, spec: ViewSpec) -> None:
        self._source, self._spec = source, spec
        self.format = ColumnEvidence().settle(source)
        self.columns = list(dict.fromkeys((*spec.types, PARTITION, OFFSET)))
        """The columns that `convert` needs."""
        self.schema = pa.schema({name: ARROW_TYPES[kind] for name, kind in spec.types.items()})

    def convert(self, piece: pa.Table) -> tuple[pa.Table, list[Skipped]]:
        """Return the readable rows, and the records that are unreadable or lack a key or a time."""
        spec, columns = self._spec, {}
        unreadable, incomplete = dict[int, tuple[str, str]](), dict[int, tuple[str, str]]()
        for name, kind in spec.types.items():
            where = f"the field {name!r}"
            found = convert_without_doubt(piece[name], ColumnType(kind), where, self.format)
            columns[name] = found.values
            is_missing = pc.is_in(found.unreadable, pa.array(self._source.missing, pa.string()))
            rows = _list_true(pc.and_not(found.unreadable.is_valid(), is_missing))
            problem = UNREADABLE, f"The field {name!r} is not of type {kind}"
            unreadable |= dict.fromkeys(rows, problem)
        for name in filter(None, (spec.known_at, spec.time, *(key.column for key in spec.keys))):
            problem = "IncompleteEvent", f"The field {name!r} is missing"
            incomplete |= dict.fromkeys(_list_true(columns[name].is_null()), problem)
        table = pa.table(columns, schema=self.schema)
        if unreadable:
            table = table.filter([row not in unreadable for row in range(len(table))])
        return table, [
            Skipped(piece[PARTITION][row].as_py(), piece[OFFSET][row].as_py(), *problem)
            for row, problem in sorted((incomplete | unreadable).items())
        ]


def _list_true(flags: pa.ChunkedArray) -> list[int]:
    return list(pc.indices_nonzero(flags).to_pylist())


class _Converter:
    """Converts the batches of one source to the types of a view."""

    def __init__(
        self, source: Source, spec: ViewSpec, subject: tuple[str, ErasedRows] | None = None
    ) -> None:
        """Take the subject column and its test, if the rows of erased subjects are left out."""
        self._source, self._spec, self._where = source, spec, name_view(source, spec)
        self._params = {"view": spec.name}
        self._subject, self.erased_rows = subject, 0
        self._types = {name: ColumnType(kind) for name, kind in spec.types.items()}
        self._zones = defaultdict[str, set[bool]](set)
        self._filled, self.incomplete = set[str](), set[str]()
        """The columns that have values, and those that have missing values."""
        self.records = RecordConverter(source, spec) if source.is_topic else None
        self._skipped, self._examples = Counter[str](), dict[str, Skipped]()
        """For each reason, the number of a topic's records that do not count, and one of them."""
        self.schema = pa.schema({name: ARROW_TYPES[kind] for name, kind in spec.types.items()})

    def add_position(self, batch: LoadedTable) -> pa.Table:
        """Return the rows, with their place in the source if the view needs it."""
        if ROW_POSITION not in self._types:
            return batch.table
        return batch.table.append_column(ROW_POSITION, [batch.file << _LINE_BITS | batch.line])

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
                    f"{self._where}: the column {name!r} is empty in every row, so no event counts",
                    hint="export the table again, or use another column",
                    code="ViewMatchesNothing",
                    params=self._params,
                )

    def report_skipped(self, files: Sequence[TableFile]) -> None:
        """Add the records that do not count to the warnings of their topic."""
        for file in files:
            if isinstance(file, TopicFile) and (report := file.read_report()):
                for reason, one in self._examples.items():
                    count = format_count(self._skipped[reason], "such record")
                    report["warnings"].append(("", f"{self._locate(one)}; skipped {count}"))
                file.report.write_text(json.dumps(report))

    def _locate(self, one: Skipped) -> str:
        return f"{self._where}, partition {one.partition}, offset {one.offset}: {one.reason}"

    @contextmanager
    def _explain_full_disk(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno not in NO_ROOM:
                raise
            raise DataError(
                f"{self._where}: the disk of {gettempdir()} is full",
                hint="free some space, or set TMPDIR to a folder on a larger disk",
                code="SpillDiskFull",
                params=self._params,
            ) from error

    def convert_in_tasks(self, tasks: SourceTasks, folder: Path) -> list[str]:
        """Return Parquet files with the typed rows, which the tasks of a cluster have written."""
        parsed = {n: self._types[n] for n in tasks.texts if self._types[n] is not ColumnType.STRING}
        is_needed = parsed and not self.records
        evidence = collect_evidence(tasks.map_tables, parsed, self._source) if is_needed else {}
        formats = self._settle_formats(())
        formats |= {name: one.settle(self._source) for name, one in evidence.items()}
        files = []
        for path, other in tasks.map(partial(self._write_file, formats, folder)):
            files.append(path)
            self.erased_rows += other.erased_rows
            self.incomplete |= other.incomplete
            self._filled |= other._filled  # noqa: SLF001 - the task's copy of this object
            self._skipped += other._skipped  # noqa: SLF001
            self._examples = other._examples | self._examples  # noqa: SLF001
            for name, found in other._zones.items():  # noqa: SLF001
                self._add_zones(name, found)
        return files

    def _write_file(
        self, formats: dict[str, SettledFormat], folder: Path, batches: Iterable[LoadedTable]
    ) -> Iterator[tuple[str, "_Converter"]]:
        path = f"{folder}/{uuid4().hex}.parquet"
        with pq.ParquetWriter(path, self.schema) as writer:
            for batch in batches:
                converted = self._convert_piece(self.add_position(batch), formats)
                writer.write_table(pa.Table.from_batches(converted, self.schema))
        yield path, self

    def _needs_parsing(self, piece: pa.Table) -> bool:
        return not self.records and any(
            pa.types.is_string(field.type) and self._types[field.name] is not ColumnType.STRING
            for field in piece.schema
        )

    def _settle_formats(self, pieces: Iterable[pa.Table]) -> dict[str, SettledFormat]:
        evidence = count_evidence(pieces, self._types, self._source)
        return {name: one.settle(self._source) for name, one in evidence.items()}

    def _convert_piece(
        self, piece: pa.Table, formats: dict[str, SettledFormat]
    ) -> list[pa.RecordBatch]:
        if self.records:
            table, skipped = self.records.convert(piece)
            self._count_skipped(skipped)
        else:
            columns = [
                self._convert_column(piece[name], name, formats[name]) for name in self._types
            ]
            table = pa.table(columns, schema=self.schema)
        self.incomplete.update(name for name in self._types if table[name].null_count)
        for name, kind in self._types.items():
            if table[name].null_count < len(table):
                self._filled.add(name)
            if kind is ColumnType.TIMESTAMP and pa.types.is_string(piece[name].type):
                texts = self._drop_unreadable(piece[name]) if self.records else piece[name]
                has_zones = pc.unique(pc.match_substring_regex(texts, ZONE_PATTERN)).drop_null()
                self._add_zones(name, has_zones.to_pylist())
        return list(self._drop_erased(table).to_batches())

    def _drop_erased(self, table: pa.Table) -> pa.Table:
        if self._subject is None:
            return table
        column, erased = self._subject
        is_erased = erased.find(table[column])
        self.erased_rows += int(is_erased.sum())
        return table.filter(pa.array(~is_erased))

    def _drop_unreadable(self, times: pa.ChunkedArray) -> pa.ChunkedArray:
        assert self.records
        found = convert_column(times, ColumnType.TIMESTAMP, self._where, self.records.format)
        return times.filter(found.values.is_valid())

    def _convert_column(
        self, cells: pa.ChunkedArray, name: str, written: SettledFormat
    ) -> pa.ChunkedArray:
        where = f"{self._where}: the column {name!r}"
        try:
            found = convert_without_doubt(cells, self._types[name], where, written)
        except ContractError as error:
            error.params |= self._params
            raise
        if found.unreadable.null_count < len(found.unreadable):
            self._require_missing(name, found.unreadable, where)
        return found.values

    def _count_skipped(self, records: Iterable[Skipped]) -> None:
        for one in records:
            if one.code == UNREADABLE and self._source.bad_records != "skip":
                raise ContractError(
                    f"{self._locate(one)}",
                    hint="state its format under the view's source, such as `dates` or `decimal`,"
                    " or set `bad_records: skip` to leave such records out",
                    code="UnreadableEvent",
                    params=self._params,
                )
            self._skipped[one.reason] += 1
            self._examples.setdefault(one.reason, one)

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
        if name == self._spec.sequence:
            remedy = f"state the type of the `sequence`, as in `types: {{{name}: timestamp}}`"
        if kind is ColumnType.FLOAT and cell.lower() in {"true", "false", "yes", "no"}:
            remedy = f"add `types: {{{name}: boolean}}` to the view"
        return ContractError(
            f"{fault}: {cell!r}; {find_deciding_key(cell, kind) or remedy}",
            without_data=f"{fault}; {remedy}",
            code="UnreadableEvent",
            params=self._params,
        )

    def _add_zones(self, name: str, has_zones: Iterable[bool]) -> None:
        """Reject times without a zone among times with one, because they may be local."""
        self._zones[name].update(has_zones)
        if len(self._zones[name]) > 1 and not self._source.timezone:
            raise ContractError(
                f"{self._where}: the column {name!r} has times with and without a time zone, so"
                " their order is unknown",
                hint="write all of them with an offset, or set `timezone` under the source",
                code="MixedTimeZones",
                params=self._params,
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
            params={"view": spec.name},
        )
