"""Applies the rules of `ingest.topic_history` to a batch. The store has each row's last change."""

import hashlib
from typing import Any, Final, NamedTuple

import pyarrow as pa
from sluice_features.online.fill import drop_clock
from sluice_features.online.key_state import KeyedEvent
from sluice_features.online.keys import encode_keys
from sluice_features.online.stream import StreamCopy
from sluice_features.online.stream_fields import ROW
from sluice_topics.changes import UNCHANGED, Operation
from sluice_topics.metadata import CHANGED_AT, OFFSET, PARTITION, REPLACED_AT

from sluice_components.materialize.topic_events import Events, RowChange

_TRUNCATIONS: Final = ROW + b"truncations"
_Place = tuple[int, int, int]
"""The time, partition and offset of a record."""


class _Last(NamedTuple):
    """The stored form of a row's last change."""

    place: _Place
    is_deleted: bool
    cells: list[Any] | None


def track_versions(copy: StreamCopy, batch: Events) -> tuple[pa.Table, dict[bytes, KeyedEvent]]:
    """Return the versions that a batch begins or ends, and its `Batch.last_changes`."""
    if not batch.changes:
        return batch.rows, {}
    tracker = _Tracker(copy, batch)
    for change in batch.changes:
        if change.operation == Operation.TRUNCATE:
            tracker.truncate(change[:3])
        else:
            tracker.replace(change)
    return pa.Table.from_pylist(tracker.list_versions(), batch.rows.schema), tracker.changed


def _name_row(change: RowChange) -> bytes:
    if change.key is None:
        return ROW + b"%d:%d" % (change.partition, change.offset)
    return ROW + hashlib.blake2b(change.key.encode(), digest_size=16).hexdigest().encode()


class _Tracker:
    def __init__(self, copy: StreamCopy, batch: Events) -> None:
        self._spec = copy.status.spec
        self._names = sorted(self._spec.types)
        self._begin, self._end = map(self._names.index, (CHANGED_AT, REPLACED_AT))
        columns = {name: drop_clock(batch.rows[name]).to_pylist() for name in self._names}
        keys = encode_keys(self._spec, [columns[key.column] for key in self._spec.keys])
        self._new = {
            (partition, offset): (key, cells)
            for partition, offset, key, *cells in zip(
                columns[PARTITION], columns[OFFSET], keys, *columns.values(), strict=True
            )
        }
        needs_all = any(one.operation == Operation.TRUNCATE for one in batch.changes)
        stored = copy.read_rows(
            None if needs_all else {_TRUNCATIONS, *map(_name_row, batch.changes)}
        )
        self._truncations: list[_Place] = list(stored.pop(_TRUNCATIONS, (b"", ()))[1])
        self._rows = {row: (key, _Last(*last)) for row, (key, last) in stored.items()}
        self._versions = dict[tuple[int, ...], list[Any]]()
        self.changed = dict[bytes, KeyedEvent]()

    def list_versions(self) -> list[dict[str, Any]]:
        return [dict(zip(self._names, one, strict=True)) for one in self._versions.values()]

    def replace(self, change: RowChange) -> None:
        row, is_deleted = _name_row(change), change.operation == Operation.DELETE
        key, last = self._rows.get(row) or (b"", _Last(change[:3], is_deleted=False, cells=None))
        at, partition, _ = last.place
        if (
            (is_deleted and last.is_deleted)
            if partition == change.partition
            else change[:2] < (at, partition)
        ):
            return
        place = max(at, change.at), change.partition, change.offset
        self._close(last, place[0])
        key, cells = self._new.get(place[1:], (key, None))
        if cells:
            pairs = zip(cells, last.cells or [None] * len(cells), strict=True)
            cells = self._versions[place] = [old if new == UNCHANGED else new for new, old in pairs]
            cells[self._begin] = place[0]
        self.changed[row] = self._rows[row] = key, _Last(place, is_deleted, cells)
        for one in self._truncations:  # the job can read a truncation before other partitions
            self._truncate_row(row, one)

    def truncate(self, place: _Place) -> None:
        self._truncations.append(place)
        self.changed[_TRUNCATIONS] = b"", self._truncations
        for row in self._rows:
            self._truncate_row(row, place)

    def _truncate_row(self, row: bytes, truncation: _Place) -> None:
        _, last = self._rows[row]
        (at, partition, offset), (end, own_partition, own_offset) = last.place, truncation
        if offset < own_offset if partition == own_partition else at < end:
            self._close(last, end)
            self.changed[row] = self._rows[row]

    def _close(self, last: _Last, at: int) -> None:
        if (cells := last.cells) and (cells[self._end] is None or at < cells[self._end]):
            cells[self._end] = at
            self._versions[tuple(last.place)] = cells
