"""Find the fields that a topic's producer started or stopped writing, as when it renames one."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_topics.changes import WRITES
from sluice_topics.metadata import METADATA, OFFSET, OPERATION, PARTITION

_EXPECTED_VALUES: Final = 50
"""A run of records without a field is a change if it should have had this many values."""


@dataclass(slots=True, kw_only=True)
class _Span:
    """The rows of a partition from a field's first value to its last."""

    first_row: int
    first_offset: int
    last_row: int = 0
    last_offset: int = 0
    values: int = 0

    def is_unexpected(self, gap: int) -> bool:
        share = self.values / (self.last_row - self.first_row + 1)
        return min(self.values, gap * share) >= _EXPECTED_VALUES


class FieldHistory:
    """Where in each partition each field has values."""

    def __init__(self) -> None:
        self._rows = Counter[int]()
        self._spans = dict[tuple[str, int], _Span]()

    def add(self, table: pa.Table) -> None:
        """Record the next rows of one partition."""
        if OPERATION in table.column_names:
            table = table.filter(pc.field(OPERATION).isin(WRITES))
        if not len(table):
            return
        partition, offsets = table[PARTITION][0].as_py(), table[OFFSET].to_numpy()
        start = self._rows[partition]
        self._rows[partition] += len(table)
        for name, column in zip(table.column_names, table.columns, strict=True):
            if name in METADATA or column.null_count == len(column):
                continue
            rows: Any = np.flatnonzero(column.is_valid().to_numpy())
            first = _Span(first_row=start + rows[0], first_offset=offsets[rows[0]])
            span = self._spans.setdefault((name, partition), first)
            span.last_row, span.last_offset = start + rows[-1], offsets[rows[-1]]
            span.values += len(rows)

    def list_changes(self, topic: str) -> list[tuple[str, str]]:
        """Return each changed field with a warning about the first partition that shows it."""
        changes = dict[str, str]()
        for (name, partition), span in self._spans.items():
            for change in self._describe(span, self._rows[partition]):
                changes.setdefault(
                    name,
                    f"{topic}, partition {partition}: the field {name!r} has no values {change}, "
                    "so it counts as missing there; if the schema changed, select the records "
                    "of one schema with `since`, `until` or `offsets`",
                )
        return list(changes.items())

    @staticmethod
    def _describe(span: _Span, rows: int) -> Iterator[str]:
        if span.is_unexpected(later := rows - span.last_row - 1):
            yield f"in the {later:,} records after offset {span.last_offset}"
        if span.is_unexpected(span.first_row):
            yield f"in the {span.first_row:,} records before offset {span.first_offset}"
