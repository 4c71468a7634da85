"""Turns Kafka records into rows, and those of a change topic into versions of rows.

These rules define the versions. `materialize.topic_job` applies them to one batch at a time:

- The records of a key are in the order of their offsets. None is earlier than the one before it.
- If a key has moved to another partition, the times order the records of both.
- A deletion that follows a deletion is ignored, such as the tombstone after Debezium's own event.
- A truncation ends the versions before it: by offset in its partition, and by time in the others.
"""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_topics.changes import (
    UNCHANGED,
    WRITES,
    Change,
    ChangeFormat,
    Operation,
    detect_format,
    read_change,
)
from sluice_topics.formats import MAX_RECORD_BYTES, VALUE_SCHEMA, BadRecord, Decoder
from sluice_topics.metadata import (
    ALL_METADATA,
    CHANGED_AT,
    KEY,
    METADATA,
    OFFSET,
    OPERATION,
    PARTITION,
    REPLACED_AT,
    REPLACED_BY,
    TIMESTAMP,
    format_key,
    read_header,
    read_timestamp,
)

from sluice_components.project.source import Source
from sluice_components.table.declared import TEXT, declare_field
from sluice_components.table.fields import FieldCollector
from sluice_components.table.read import clean_table
from sluice_components.table.records import build_table

_RESERVED: Final = BadRecord(
    code="ReservedField",
    reason="The record has a field with the name of a `_kafka_*` metadata column",
)

_NONE: Final = -1


class Skipped(NamedTuple):
    """A record that cannot become a row."""

    partition: int
    offset: int
    code: str
    reason: str


class Rows(NamedTuple):
    """The result for a batch of records. Each record is either a row or skipped.

    In a topic with updates, a deletion is a row that has only metadata.
    """

    table: pa.Table
    skipped: list[Skipped]


def build_decoder(source: Source) -> Decoder:
    """Return the decoder of a topic's values."""
    return Decoder(
        os.environ,
        schema=source.avro_schema,
        max_bytes=source.max_record or MAX_RECORD_BYTES,
        allow_nan=source.changes is not None,
    )


class RowBuilder:
    """Converts the batches of one source.

    Raises:
        TopicError: A setting or the Avro schema is invalid, or the schema registry is unavailable.
    """

    def __init__(self, source: Source) -> None:
        self._source, self._collector = source, FieldCollector()
        self._decoder = build_decoder(source)
        self._reserved = ALL_METADATA if source.has_updates else METADATA
        self.detected: ChangeFormat | None = None
        """The format that the records show, if the source has no `changes`."""

    def build(self, messages: Sequence[Any]) -> Rows:
        """Convert messages of the Kafka client.

        Raises:
            SourceError: The records have too many different fields, or are nested too deeply.
        """
        changes, kept, skipped = [], [], []
        for message in messages:
            one = self._read(message)
            if isinstance(one, Change) and one.fields.keys().isdisjoint(self._reserved):
                changes.append(one)
                kept.append(message)
            else:
                bad = one if isinstance(one, BadRecord) else _RESERVED
                skipped.append(Skipped(message.partition(), message.offset(), bad.code, bad.reason))
        if changes and not self._source.changes:
            self.detected = self.detected or detect_format(changes[0].fields)
        own = build_table([one.fields for one in changes], self._source.title, self._collector)
        added = _build_metadata(kept, changes, has_updates=self._source.has_updates)
        schema = pa.schema([*own.schema, *added.schema])
        return Rows(pa.Table.from_arrays([*own.columns, *added.columns], schema=schema), skipped)

    def select(self, table: pa.Table, columns: Sequence[str]) -> pa.Table:
        """Return columns of `Rows.table` with cleaned cells. An absent field is missing."""
        for name in set(columns) - set(table.column_names):
            table = table.append_column(name, pa.nulls(len(table), pa.string()))
        return clean_table(table.select(list(columns)), self._source)

    def _read(self, message: Any) -> Change | BadRecord:
        if kind := self._source.changes:
            return read_change(message, self._decoder, kind)
        fields = self._decoder.decode(message.value(), read_header(message, VALUE_SCHEMA))
        if isinstance(fields, BadRecord):
            return fields
        return Change(Operation.INSERT, fields, 0, format_key(message.key()))


def _build_metadata(
    messages: Sequence[Any], changes: Sequence[Change], *, has_updates: bool
) -> pa.Table:
    known = list(map(read_timestamp, messages))
    columns = {
        KEY: pa.array([one.key for one in changes], pa.string()),
        TIMESTAMP: pa.array(known, pa.timestamp("ms")).cast(pa.timestamp("us")),
        PARTITION: pa.array([message.partition() for message in messages], pa.int64()),
        OFFSET: pa.array([message.offset() for message in messages], pa.int64()),
    }
    if has_updates:
        columns[CHANGED_AT] = pa.array([one.at * 1000 for one in changes], pa.timestamp("us"))
        columns[OPERATION] = pa.array([one.operation.value for one in changes], pa.string())
    table = pa.table(columns)
    return table.cast(table.schema.set(0, declare_field(KEY, pa.string(), TEXT)))


def write_tables(records: Path, history: Path, current: Path) -> None:
    """Write all versions to `history`, and those that have not ended to `current`.

    Only the metadata of the records, and the columns with unchanged values, are held in memory.
    """
    with pq.ParquetFile(records) as file:
        log = _Log(file.read([KEY, PARTITION, OFFSET, CHANGED_AT, OPERATION]))
        own = file.schema_arrow.remove(file.schema_arrow.get_field_index(OPERATION))
        ends = log.find_ends()
        columns = {name: log.restore(file.read([name])[name]) for name in _find_unchanged(file)}
        columns |= ends | {CHANGED_AT: log.times}
        schema = pa.schema([*own, *pa.table(ends).schema])
        with pq.ParquetWriter(history, schema) as every, pq.ParquetWriter(current, own) as last:
            for versions in _iter_versions(file, columns, schema):
                kept = versions.filter(versions[REPLACED_AT].is_null())
                _write_rows(every, versions)
                _write_rows(last, kept.drop_columns(list(ends)))


def _write_rows(writer: pq.ParquetWriter, table: pa.Table) -> None:
    if len(table):
        writer.write_table(table)


def _iter_versions(
    file: pq.ParquetFile, columns: dict[str, Any], schema: pa.Schema
) -> Iterator[pa.Table]:
    """Yield the records that have a row, with `columns` instead of or in addition to their own."""
    start = 0
    for piece in _iter_pieces(file):
        stored = piece.drop_columns(OPERATION).columns  # names can repeat
        cells = [
            columns[name].slice(start, len(piece)) if name in columns else stored[place]
            for place, name in enumerate(schema.names)
        ]
        yield pa.table(cells, schema=schema).filter(pc.is_in(piece[OPERATION], pa.array(WRITES)))
        start += len(piece)


def _iter_pieces(file: pq.ParquetFile) -> Iterator[pa.Table]:
    return map(file.read_row_group, range(file.num_row_groups))


def _find_unchanged(file: pq.ParquetFile) -> set[str]:
    return {
        name
        for piece in _iter_pieces(file)
        for name, cells in zip(piece.column_names, piece.columns, strict=True)
        if pa.types.is_string(cells.type) and pc.any(pc.equal(cells, UNCHANGED)).as_py()
    }


class _Log:
    """The metadata of all records, which are ordered by partition and offset."""

    def __init__(self, table: pa.Table) -> None:
        self._table = table
        keys = table[KEY].cast(pa.large_string()).combine_chunks().dictionary_encode().indices
        frame = pd.DataFrame(
            {
                "key": keys.fill_null(_NONE).to_numpy(),
                "partition": table[PARTITION].to_numpy(),
                "time": table[CHANGED_AT].cast(pa.int64()).to_numpy(),
                "deletes": self._find(Operation.DELETE),
                "record": np.arange(len(table)),
            }
        )
        self._times = frame["time"].to_numpy(copy=True)
        frame, run = (
            frame[(frame["key"] != _NONE) & ~self._find(Operation.TRUNCATE)],
            ["key", "partition"],
        )
        frame = frame[~(frame["deletes"] & frame.groupby(run)["deletes"].shift(fill_value=False))]
        frame = frame.assign(time=frame.groupby(run)["time"].cummax())
        self._times[frame.index] = frame["time"]
        self._keyed = frame.sort_values(["time", "record"])
        self.times = pa.array(self._times, pa.timestamp("us"))

    def find_ends(self) -> dict[str, Any]:
        """Return the time and the position of the record that ends each version, if one does."""
        times, partitions = self._times, self._table[PARTITION].to_numpy()
        ends, records = np.full(len(times), _NONE), np.arange(len(times))
        ends[self._keyed.index] = self._keyed.groupby("key")["record"].shift(-1, fill_value=_NONE)
        for one in np.flatnonzero(self._find(Operation.TRUNCATE)):
            is_before = np.where(partitions == partitions[one], records < one, times < times[one])
            ends[is_before & ((ends == _NONE) | (times[ends] > times[one]))] = one
        found = (self.times, self._table[PARTITION], self._table[OFFSET])
        places = pa.array(ends, mask=ends == _NONE)
        return dict(zip((REPLACED_AT, *REPLACED_BY), (c.take(places) for c in found), strict=True))

    def restore(self, cells: pa.ChunkedArray) -> pa.ChunkedArray:
        """Replace each placeholder with the value in the previous version, if there is one."""
        is_unchanged = pc.equal(cells, UNCHANGED).fill_null(fill_value=False).to_numpy()
        places, order = np.where(is_unchanged, np.nan, np.arange(len(cells))), self._keyed.index
        places[order] = pd.Series(places[order], order).groupby(self._keyed["key"]).ffill()
        return cells.cast(pa.large_string()).take(
            pa.array(places, from_pandas=True).cast(pa.int64())
        )

    def _find(self, operation: Operation) -> Any:
        return pc.equal(self._table[OPERATION], operation.value).to_numpy()
