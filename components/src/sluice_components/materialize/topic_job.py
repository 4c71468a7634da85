"""Keeps the online copy of a view in step with its topic.

The store holds the offsets, so a job needs no consumer group and has no state of its own.
"""

import hashlib
import os
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

import pyarrow as pa
from sluice_features.online import OnlineStore, StoreError, ViewStatus
from sluice_features.online.fill import drop_clock
from sluice_features.online.key_state import KeyedEvent
from sluice_features.online.keys import encode_keys, to_microseconds
from sluice_features.online.shrinkage import check_recreated_topic
from sluice_features.online.stream import Batch, StreamCopy, select_events
from sluice_features.online.stream_fields import ROW
from sluice_features.online.writer import check_source, read_clock
from sluice_features.sql.session import SqlSession
from sluice_topics.address import Topic
from sluice_topics.changes import UNCHANGED, Operation
from sluice_topics.cluster import Cluster, TopicState
from sluice_topics.metadata import CHANGED_AT, OFFSET, PARTITION, REPLACED_AT

from sluice_components.ingest.views.findings import describe_ties, get_collected
from sluice_components.materialize.erased_keys import ErasedKeys, ReadErasures
from sluice_components.materialize.topic_events import Events, RowChange
from sluice_components.materialize.topic_feed import Feed, Offsets, explain_topic_errors
from sluice_components.materialize.views import OnlineView

INTERVAL_SECONDS: Final = 0.2
"""The time between two batches of a job that has caught up."""
TAKEOVER_AFTER: Final = 2_000_000
"""The microseconds without a write after which another job's copy is continued."""
REBUILD_AFTER: Final = 24 * 3600 * 1_000_000
"""The age at which a fill reads the whole topic again, to drop what the topic no longer has."""
_BUILD_ROUNDS: Final = 3
"""Each round of a new copy reads what arrived during the previous one."""
_MAX_MARKS: Final = 1000

_TRUNCATIONS: Final = ROW + b"truncations"
_Place = tuple[int, int, int]
"""The time, partition and offset of a record."""


class TopicJob:
    """Fills or follows one view. After an error, create a new job.

    Raises:
        ComponentError: In any method, if the topic cannot be read.
        FeatureError: In any method, if the store fails or refuses the fill.
    """

    _erased: ErasedKeys

    def __init__(
        self,
        store: OnlineStore,
        view: OnlineView,
        feed: Feed,
        session: SqlSession,
        *,
        replace_source: bool = False,
        stop: threading.Event | None = None,
        warn: Callable[[str], None],
        read_erasures: ReadErasures,
    ) -> None:
        self._store, self._view, self._feed, self._warn = store, view, feed, warn
        self._session, self._read_erasures = session, read_erasures
        self._is_swept = self._has_reported_ties = False
        self._replace_source, self._stop = replace_source, stop or threading.Event()
        with explain_topic_errors(view):
            self._topic = Topic.parse(view.source.path)
            self._cluster = Cluster(self._topic.brokers, os.environ)
        self._marks = deque[tuple[int, Offsets]](maxlen=_MAX_MARKS)
        """Times, each with the ends that the topic had then. Reaching those advances `as_of`."""

    def fill(self, *, rebuild: bool = False) -> ViewStatus:
        """Bring the copy up to the topic's current end, or wait until a running job has."""
        state = self._describe()
        copy = self._open(state, rebuild=rebuild, renew=True)
        while True:
            status = self._wait_for_other_job(state)
            if status and _is_live(status) and _has_reached(status, _list_ends(state)):
                return status
            if self._catch_up(copy):
                return copy.status
            copy = self._open(state := self._describe())

    def follow(self) -> Iterator[ViewStatus]:
        """Run until stopped, and yield the status after each batch."""
        while not self._stop.is_set():
            copy = self._open(self._describe())
            while not self._stop.is_set():
                began, state = time.monotonic(), self._mark_ends()
                if _find_gap(copy.status, state) or not self._step(copy, state, is_followed=True):
                    break
                yield copy.status
                if _has_reached(copy.status, _list_ends(state)):
                    self._stop.wait(began + INTERVAL_SECONDS - time.monotonic())
            stored = self._store.status(self._view.spec)
            if stored and stored.written_at != copy.status.written_at:  # not merely an erasure
                yield from self._stand_by(stored, copy.status.started_at)

    def _stand_by(self, status: ViewStatus | None, started_at: int) -> Iterator[ViewStatus]:
        """Leave the copy to another job for as long as that job writes to it."""
        while status and _is_live(status) and status.started_at == started_at:
            yield status
            if self._stop.wait(INTERVAL_SECONDS):
                return
            status = self._store.status(self._view.spec)

    def _wait_for_other_job(self, state: TopicState) -> ViewStatus | None:
        status = self._store.status(self._view.spec)
        while status and _is_live(status) and not _has_reached(status, _list_ends(state)):
            time.sleep(INTERVAL_SECONDS)
            status = self._store.status(self._view.spec)
        return status

    def _open(self, state: TopicState, *, rebuild: bool = False, renew: bool = False) -> StreamCopy:
        """Return the served copy, after building it if it cannot or should not be continued."""
        request = self._view.build_request(self._store.status(self._view.spec), read_clock())
        if not self._replace_source:
            check_source(self._store.status(request.spec), request.source)
        self._erased = ErasedKeys(self._store, request, self._read_erasures, self._warn)
        if not self._is_swept:
            self._erased.sweep()
            self._is_swept = True
        copy = StreamCopy.open(self._store.backend, request)
        if copy and (gap := _find_gap(copy.status, state)):
            self._warn(f"view {request.spec.name}: {gap}, so the view is read again from the start")
        elif copy and not rebuild and copy.status.source == request.source:
            is_old = copy.status.started_at < request.started_at - REBUILD_AFTER
            if not (renew and (is_old or copy.stream.held_back)):
                return copy
        self._build(request, state)
        return self._open(self._describe())

    def _build(self, request: ViewStatus, state: TopicState) -> None:
        copy = StreamCopy.begin(self._store.backend, request, state.id)
        try:
            for _ in range(_BUILD_ROUNDS):
                self._catch_up(copy)
            if self._stop.is_set():
                raise InterruptedError
            if not self._view.allow_shrink:
                check_recreated_topic(self._store, copy.status)
            copy.publish(replace_source=self._replace_source)
        finally:
            with suppress(StoreError):  # a later fill removes the table
                copy.discard()

    def _catch_up(self, copy: StreamCopy) -> bool:
        """Read up to the topic's current end. Return False if something else changed the copy."""
        ends = _list_ends(state := self._mark_ends())
        while self._step(copy, state, is_followed=False):
            if _has_reached(copy.status, ends) or self._stop.is_set():
                return True
            state = self._mark_ends()  # it raises if the broker has become unavailable
        return False

    def _step(self, copy: StreamCopy, state: TopicState, *, is_followed: bool) -> bool:
        """Read and store one batch, and return whether the store accepted it."""
        with explain_topic_errors(self._view):
            starts = self._add_partitions(copy.status.offsets, state)
            read, offsets = self._feed.read(starts, _list_ends(state))
        as_of = next((at for at, ends in reversed(self._marks) if _covers(offsets, ends)), None)
        while as_of and self._marks and self._marks[0][0] <= as_of:
            self._marks.popleft()
        (rows, last_changes), skipped = _track_versions(copy, read), read.skipped
        # The first query loads libraries, which should not delay the first events.
        is_idle = is_followed and not len(rows)
        events = [] if is_idle else select_events(self._session, self._view.spec, rows)
        batch = Batch(
            events=events,
            erased=self._erased.select(
                [key for key, _ in (*events, *last_changes.values()) if key]
            ),
            last_changes=last_changes,
            offsets=offsets,
            now=read_clock(),
            as_of=as_of,
            rows=len(read.rows),
            skipped=len(skipped),
            last_skipped="partition {0}, offset {1}: {3}".format(*skipped[-1]) if skipped else "",
        )
        is_stored = copy.apply(batch, is_followed=is_followed)
        if copy.ties and not self._has_reported_ties:
            warn = self._warn if (found := get_collected()) is None else found.append
            warn(describe_ties(self._view.spec, copy.ties))
            self._has_reported_ties = True
        return is_stored

    def _add_partitions(self, offsets: Offsets, state: TopicState) -> Offsets:
        """Start each partition that the copy does not know at its first record, or at `since`."""
        added = {one: first for one, (first, _) in state.offsets.items() if one not in offsets}
        if added and (since := self._view.source.since):
            milliseconds = max(to_microseconds(since) // 1000, 0)
            found = self._cluster.find_offsets(self._topic.name, added, milliseconds)
            added = {one: min(found.get(one, end), end) for one, end in _list_ends(state).items()}
        return added | offsets

    def _mark_ends(self) -> TopicState:
        """Ask the broker, because a quiet topic and a lost connection look alike to a consumer."""
        now, written = read_clock(), self._feed.peek_ends()
        state = self._describe()
        ends = {one: max(end, written.get(one, 0)) for one, end in _list_ends(state).items()}
        self._marks.append((now, ends))
        return state

    def _describe(self) -> TopicState:
        with explain_topic_errors(self._view):
            return self._cluster.describe(self._topic.name)


def _find_gap(status: ViewStatus, state: TopicState) -> str:
    """Return why a copy cannot be continued from the topic, or "" if it can."""
    if status.stream and status.stream.topic_id != state.id:
        return "the topic was deleted and created again"
    for partition, offset in status.offsets.items():
        first, _ = state.offsets.get(partition, (0, 0))
        if offset < first:
            return f"retention removed offsets {offset} to {first - 1} of partition {partition}"
    return ""


def _list_ends(state: TopicState) -> Offsets:
    return {partition: end for partition, (_, end) in state.offsets.items()}


def _covers(offsets: Mapping[int, int], ends: Offsets) -> bool:
    return all(offsets.get(partition, -1) >= end for partition, end in ends.items())


def _has_reached(status: ViewStatus, ends: Offsets) -> bool:
    return _covers(status.offsets, ends)


def _is_live(status: ViewStatus) -> bool:
    is_followed = status.stream is not None and status.stream.is_followed
    return is_followed and abs(read_clock() - status.written_at) < TAKEOVER_AFTER


class _Last(NamedTuple):
    """The stored form of a row's last change."""

    place: _Place
    is_deleted: bool
    cells: list[Any] | None


def _track_versions(copy: StreamCopy, batch: Events) -> tuple[pa.Table, dict[bytes, KeyedEvent]]:
    """Return the versions that a batch begins or ends, and its `Batch.last_changes`.

    It applies the rules of `ingest.topic_rows`. The store has each row's last change.
    """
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
