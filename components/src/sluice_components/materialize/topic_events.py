"""Turns the records of a topic into the rows of a view. No record makes its batch fail."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import pyarrow as pa

from sluice_components.errors import DataError
from sluice_components.ingest.topic_rows import RowBuilder, Skipped
from sluice_components.ingest.views.events import RecordConverter
from sluice_components.materialize.views import OnlineView


class Events(NamedTuple):
    """Typed rows, and the records that do not count. A row without a key or a time is in both."""

    rows: pa.Table
    skipped: list[Skipped]


def combine(parts: Sequence[Events]) -> Events:
    """Join the results of consecutive records."""
    skipped = [one for part in parts for one in part.skipped]
    return Events(pa.concat_tables(part.rows for part in parts), skipped)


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
        if not table:
            return Events(converter.schema.empty_table(), skipped)
        rows, ignored = converter.convert(self._builder.select(table, converter.columns))
        return Events(rows, sorted([*skipped, *ignored]))
