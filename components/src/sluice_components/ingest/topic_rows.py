"""Turn Kafka records into rows: their fields, as in a JSON or Avro file, and their metadata."""

import os
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import pyarrow as pa
from sluice_topics.changes import Change, ChangeFormat, Operation, detect_format, read_change
from sluice_topics.formats import MAX_RECORD_BYTES, VALUE_SCHEMA, BadRecord, Decoder
from sluice_topics.metadata import (
    ALL_METADATA,
    CHANGED_AT,
    KEY,
    METADATA,
    OFFSET,
    OPERATION,
    PARTITION,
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
