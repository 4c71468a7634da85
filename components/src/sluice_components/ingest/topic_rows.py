"""Turn Kafka records into rows: their fields, as in a JSON or Avro file, and their metadata."""

import os
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import pyarrow as pa
from sluice_topics.formats import MAX_RECORD_BYTES, BadRecord, Decoder
from sluice_topics.metadata import (
    KEY,
    METADATA,
    OFFSET,
    PARTITION,
    TIMESTAMP,
    format_key,
    read_timestamp,
)

from sluice_components.project.source import Source
from sluice_components.table.declared import TEXT, declare_field
from sluice_components.table.fields import FieldCollector
from sluice_components.table.read import clean_table
from sluice_components.table.records import build_table

_RESERVED: Final = BadRecord(
    code="ReservedField",
    reason=f"The record has a field with a reserved name ({', '.join(METADATA)})",
)


class Skipped(NamedTuple):
    """A record that cannot become a row."""

    partition: int
    offset: int
    code: str
    reason: str


class Rows(NamedTuple):
    """The result for a batch of records. Each record is either a row or skipped."""

    table: pa.Table
    skipped: list[Skipped]


class RowBuilder:
    """Converts the batches of one source.

    Raises:
        TopicError: A setting or the Avro schema is invalid, or the schema registry is unavailable.
    """

    def __init__(self, source: Source) -> None:
        self._source, self._collector = source, FieldCollector()
        largest = source.max_record or MAX_RECORD_BYTES
        self._decoder = Decoder(os.environ, schema=source.avro_schema, max_bytes=largest)

    def build(self, messages: Sequence[Any]) -> Rows:
        """Convert messages of the Kafka client.

        Raises:
            SourceError: The records have too many different fields, or are nested too deeply.
        """
        records, kept, skipped = [], [], []
        for message in messages:
            fields = self._decoder.decode(message.value())
            if isinstance(fields, dict) and fields.keys().isdisjoint(METADATA):
                records.append(fields)
                kept.append(message)
            else:
                bad = fields if isinstance(fields, BadRecord) else _RESERVED
                skipped.append(Skipped(message.partition(), message.offset(), bad.code, bad.reason))
        own = build_table(records, self._source.title, self._collector)
        added = _build_metadata(kept)
        schema = pa.schema([*own.schema, *added.schema])
        return Rows(pa.Table.from_arrays([*own.columns, *added.columns], schema=schema), skipped)

    def select(self, table: pa.Table, columns: Sequence[str]) -> pa.Table:
        """Return columns of `Rows.table` with cleaned cells. An absent field is missing."""
        for name in set(columns) - set(table.column_names):
            table = table.append_column(name, pa.nulls(len(table), pa.string()))
        return clean_table(table.select(list(columns)), self._source)


def _build_metadata(messages: Sequence[Any]) -> pa.Table:
    known = list(map(read_timestamp, messages))
    columns = {
        KEY: pa.array([format_key(message.key()) for message in messages], pa.string()),
        TIMESTAMP: pa.array(known, pa.timestamp("ms")).cast(pa.timestamp("us")),
        PARTITION: pa.array([message.partition() for message in messages], pa.int64()),
        OFFSET: pa.array([message.offset() for message in messages], pa.int64()),
    }
    table = pa.table(columns)
    return table.cast(table.schema.set(0, declare_field(KEY, pa.string(), TEXT)))
