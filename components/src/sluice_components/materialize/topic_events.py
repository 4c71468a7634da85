"""Turns the records of a topic into the rows of a view. No record makes its batch fail."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from sluice_topics.changes import WRITES
from sluice_topics.metadata import CHANGED_AT, KEY, OFFSET, OPERATION, PARTITION

from sluice_components.errors import DataError
from sluice_components.ingest.topic_rows import RowBuilder, Skipped
from sluice_components.ingest.views.events import RecordConverter
from sluice_components.materialize.views import OnlineView


class RowChange(NamedTuple):
    """A record of a topic with updates. It has no row if it deletes one, or has a bad cell."""

    at: int
    partition: int
    offset: int
    operation: str
    key: str | None


class Events(NamedTuple):
    """Typed rows, and the records that do not count. A row without a key or a time is in both."""

    rows: pa.Table
    skipped: list[Skipped]
    changes: Sequence[RowChange] = ()


def combine(parts: Sequence[Events]) -> Events:
    """Join the results of consecutive records."""
    skipped = [one for part in parts for one in part.skipped]
    changes = [one for part in parts for one in part.changes]
    return Events(pa.concat_tables(part.rows for part in parts), skipped, changes)


class EventReader:
    """Decodes and converts records with the code that training uses."""

    def __init__(self, view: OnlineView) -> None:
        self._source, self._builder = view.source, RowBuilder(view.source)
        self._converter = RecordConverter(view.source, view.spec)

    def read(self, messages: Sequence[Any]) -> Events:
        """Convert messages of the Kafka client.

        Raises:
            TopicError: The schema registry is unavailable.
        """
        if since := self._source.since:
            first = pa.scalar(since, pa.timestamp("us")).value
            messages = [one for one in messages if one.timestamp()[1] * 1000 >= first]
        try:
            return self._convert(messages)
        except DataError as error:  # such as too many fields; halving finds the record
            self._builder = RowBuilder(self._source)
            if half := len(messages) // 2:
                return combine([self.read(messages[:half]), self.read(messages[half:])])
            (message,) = messages
            bad = Skipped(message.partition(), message.offset(), error.code, error.without_data)
            return Events(self._converter.schema.empty_table(), [bad])

    def _convert(self, messages: Sequence[Any]) -> Events:
        converter = self._converter
        table, skipped = self._builder.build(messages) if messages else (None, [])
        changes = list[RowChange]()
        if table and self._source.has_updates:
            others = table.select([PARTITION, OFFSET, OPERATION, KEY]).to_pydict().values()
            changes += map(RowChange, table[CHANGED_AT].cast(pa.int64()).to_pylist(), *others)
            table = table.filter(pc.is_in(table[OPERATION], pa.array(WRITES)))
        if not table:
            return Events(converter.schema.empty_table(), skipped, changes)
        rows, ignored = converter.convert(self._builder.select(table, converter.columns))
        return Events(rows, sorted([*skipped, *ignored]), changes)
