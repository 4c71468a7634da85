"""Keeps the copy of a view up to date with batches of events. It requires the `offline` extra.

One atomic write stores the values that a batch changes and the offsets after it, provided that the
status is still the one from before the batch. A batch therefore counts once or not at all, whatever
happens to its job and however many jobs there are.
"""

import heapq
import secrets
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import Any, Final, Self

import pyarrow as pa
from pydantic_core import from_json, to_json

from sluice_features.definition import ViewSpec
from sluice_features.online import erasures
from sluice_features.online.backend import (
    FILL_PREFIX,
    STATUS,
    VIEW_PREFIX,
    Backend,
    Change,
    StoreError,
)
from sluice_features.online.erasures import Erasures
from sluice_features.online.fill import check_size, drop_clock
from sluice_features.online.key_state import (
    CELLS,
    HAPPENED,
    KNOWN,
    Event,
    KeyedEvent,
    KeyState,
    Merger,
    rank_cells,
)
from sluice_features.online.keys import encode_keys
from sluice_features.online.status import StreamStatus, ViewStatus, format_offsets, unpack_status
from sluice_features.online.stream_fields import (
    EVENT,
    EVENT_ID,
    SLOT,
    STATE,
    VERSIONS,
    erase_keys,
    hold_back,
    pack_waiting,
    read_fields,
    read_rows,
    read_waiting,
)
from sluice_features.online.writer import check_source, drop_abandoned_fills, explain_lost_fill
from sluice_features.sql.events import build_events, name_column
from sluice_features.sql.session import SqlSession

LATE_AFTER: Final = 60 * 1_000_000
"""The microseconds after its time from which an event is counted as late. It still counts."""
MAX_WAITING: Final = 1_000_000
"""The limit for events with a time in the future, which a job holds in memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    """The records of a topic between a copy's offsets and `offsets`. Times are in microseconds."""

    events: Sequence[KeyedEvent] = ()
    """The result of `select_events`."""
    offsets: Mapping[int, int]
    now: int = 0
    as_of: int | None = None
    """When the topic had no further records, if it had none."""
    rows: int = 0
    """The number of readable records, before filters."""
    skipped: int = 0
    """The number of unreadable records."""
    last_skipped: str = ""
    erased: Collection[bytes] = ()
    """The keys to leave out, in addition to those that the store had recorded as erased."""
    last_changes: Mapping[bytes, KeyedEvent] = field(default_factory=dict)
    """For a view with `until`, what `StreamCopy.read_rows` returns after this batch."""


def select_events(session: SqlSession, spec: ViewSpec, rows: pa.Table) -> list[KeyedEvent]:
    """Return the key and the event of each row that counts, using the filters of training."""
    session.add_table("batch", rows)
    found = session.read(build_events(spec.model_copy(update={"id": None}), "batch")).read_all()
    columns = {name: drop_clock(found[name]).to_pylist() for name in found.column_names}
    cells = (columns[name_column(spec, name)] for name in sorted(spec.types))
    always = [True] * len(found)
    matches = (columns.get(f"match{place}", always) for place in range(len(spec.aggregates)))
    keys = encode_keys(spec, [columns[name_column(spec, key.column)] for key in spec.keys])
    events = zip(columns["known"], columns["happened"], *cells, *matches, strict=True)
    return list(zip(keys, events, strict=True))


class StreamCopy:
    """One job's access to a copy. After a write has failed or was refused, open the copy again."""

    def __init__(
        self, backend: Backend, table: str, stored: bytes | None, status: ViewStatus
    ) -> None:
        self._backend, self._table, self._stored = backend, table, stored
        self.status = status
        self._merger = Merger(status.spec)
        self._erasures = Erasures.load(backend)
        marks = self._erasures.marks.union(map(bytes.fromhex, self.stream.held_back))
        self._is_erased, self._erased = Erasures(marks).build_filter(status), set[bytes]()
        found = read_waiting(backend, table, status)
        self._waiting = sorted((one[KNOWN], slot, key, one) for slot, (key, one) in found.items())
        self._newest_future = self._waiting[-1][0] if self._waiting else 0
        self._free = [slot for slot in range(self.stream.slots) if slot not in found]

    @classmethod
    def open(cls, backend: Backend, request: ViewStatus) -> Self | None:
        """Return the served copy with the request's settings, or None if no job can continue it."""
        table = VIEW_PREFIX + request.spec.digest
        ((stored,),) = backend.get([(table, [STATUS])])
        if stored is None or (status := unpack_status(stored)).stream is None:
            return None
        settings = {"owner": request.owner or status.owner, "max_lag": request.max_lag}
        status = status.model_copy(update=settings).add_aliases(request.named_keys)
        return cls(backend, table, stored, status)

    @classmethod
    def begin(cls, backend: Backend, request: ViewStatus, topic_id: str = "") -> Self:
        """Return an empty copy, which model servers do not read until it is published."""
        drop_abandoned_fills(backend, request.started_at)
        table = f"{FILL_PREFIX}{request.spec.digest}:{secrets.token_hex(8)}"
        stream = StreamStatus(cutoff=request.as_of, topic_id=topic_id)
        return cls(backend, table, None, request.model_copy(update={"stream": stream}))

    @property
    def stream(self) -> StreamStatus:
        """The position in the topic."""
        assert self.status.stream
        return self.status.stream

    @property
    def is_served(self) -> bool:
        """Whether model servers read this copy."""
        return self._table.startswith(VIEW_PREFIX)

    @property
    def ties(self) -> int:
        """How often a tie has decided a latest value since the copy was opened."""
        return self._merger.ties

    def read_rows(self, fields: Iterable[bytes] | None) -> dict[bytes, KeyedEvent]:
        """Return the key and the last change of some rows of the source, or of all rows."""
        if fields is None:
            fields = chain.from_iterable(self._backend.scan(self._table))
        return read_rows(self._backend, self._table, fields)

    def apply(self, batch: Batch, *, is_followed: bool = False) -> bool:
        """Store a batch, and return False instead if something else has changed the copy.

        Raises:
            StoreError: The store failed, or a limit was exceeded.
        """
        cutoff, change = max(batch.now, self.stream.cutoff), Change({}, [])
        self._erased.update(batch.erased)
        limit = cutoff + self.status.spec.inclusive
        if self.status.spec.until:
            counts = self._add_versions(batch, cutoff, change)
        else:
            visible = self._select_visible(batch.events, limit, change)
            counts = self._add_events(visible, cutoff, change) if visible else {}
        status, stream = self.status, self.stream
        status = status.model_copy(
            update=counts
            | {
                "as_of": max(status.as_of, batch.as_of or status.as_of),
                "written_at": max(batch.now, status.written_at + 1),  # no two statuses are equal
                "snapshot": format_offsets(batch.offsets),
                "events": status.events + batch.rows,
                "future_events": len(self._waiting),
                "newest_future": self._newest_future if self._waiting else None,
                "erased_keys": max(status.erased_keys, len(self._erased)),
            }
        ).update_stream(
            cutoff=cutoff,
            is_followed=is_followed,
            waiting=len(self._waiting),
            slots=len(self._waiting) + len(self._free),
            skipped=stream.skipped + batch.skipped,
            last_skipped=batch.last_skipped or stream.last_skipped,
        )
        change.values[STATUS] = status.pack()
        expected = {self._table: self._stored}
        if self.is_served:
            expected[erasures.TABLE] = self._erasures.version
        if not self._backend.update(self._table, change, expected):
            if not self.is_served:
                raise explain_lost_fill(self._backend, status)
            return False
        self.status, self._stored = status, change.values[STATUS]
        return True

    def publish(self, *, replace_source: bool = False) -> None:
        """Replace the served copy with this one. Then `discard` this object, and open the copy.

        Raises:
            StoreError: The served copy has another source, or the store lost this one.
        """
        backend, served = self._backend, VIEW_PREFIX + self.status.spec.digest
        while True:
            (current,), (own,) = backend.get([(served, [STATUS]), (self._table, [STATUS])])
            if own is None or own != self._stored:
                raise explain_lost_fill(backend, self.status)
            status = unpack_status(own)
            if current and not replace_source:
                check_source(unpack_status(current), status.source)
            names = unpack_status(current).named_keys if current else ()
            latest = self._catch_up_erasures(status.add_aliases(names))
            expected = {served: current, self._table: self._stored, erasures.TABLE: latest}
            size = backend.count(self._table)
            # A running job changes the status several times a second, and counting can be slow.
            ((expected[served],),) = backend.get([(served, [STATUS])])
            is_same = _list_names(expected[served]) == _list_names(current)
            if is_same and backend.replace(served, self._table, size, expected):
                return

    def discard(self) -> None:
        """Delete an unpublished copy, and free the space of the one that it has replaced."""
        if not self.is_served:
            self._backend.drop(self._table)

    def _catch_up_erasures(self, status: ViewStatus) -> bytes | None:
        """Apply the erasures and key names that were added during the fill. Return the version."""
        backend, known, latest = self._backend, self._erasures, Erasures.load(self._backend)
        has_news = latest.version != known.version or status.key_aliases != self.status.key_aliases
        changed = hold_back(status, known.marks - latest.marks).pack()
        backend.update(self._table, Change({STATUS: changed}, []), {self._table: self._stored})
        if has_news:
            erase_keys(backend, self._table, status, latest)
        ((self._stored,),) = backend.get([(self._table, [STATUS])])
        self.status, self._erasures = status, latest
        return latest.version

    def _select_visible(
        self, events: Sequence[KeyedEvent], limit: int, change: Change
    ) -> list[KeyedEvent]:
        """Return the events that are known before `limit`. The others wait in slots."""
        events, waiting = list(events), self._waiting
        while waiting and waiting[0][0] < limit:
            _, slot, key, event = heapq.heappop(waiting)
            events.append((key, event))
            self._free.append(slot)
            change.deleted.append(SLOT % slot)
        visible = []
        for key, event in self._drop_erased(events):
            if event[KNOWN] < limit:
                visible.append((key, event))
                continue
            slot = self._free.pop() if self._free else len(waiting)
            self._newest_future = max(self._newest_future, event[KNOWN])
            heapq.heappush(waiting, (event[KNOWN], slot, key, event))
            change.values[SLOT % slot] = pack_waiting(key, event)
        if not waiting:
            self._free.clear()
        if len(waiting) > MAX_WAITING:
            raise StoreError(
                f"view {self.status.spec.name}: more than {MAX_WAITING:,} events have a time in "
                "the future. If they are local times, set `timezone` under the source. Otherwise, "
                "check the clocks of the producers.",
                code="TooManyFutureEvents",
            )
        return visible

    def _drop_erased(self, events: list[KeyedEvent]) -> list[KeyedEvent]:
        if self._is_erased is not None:
            self._erased.update(filter(self._is_erased, {key for key, _ in events}))
        return [one for one in events if one[0] not in self._erased] if self._erased else events

    def _add_events(self, events: list[KeyedEvent], cutoff: int, change: Change) -> dict[str, Any]:
        """Add the new values to the change, and return the status fields that they affect."""
        status, keys = self.status, list(dict.fromkeys(key for key, _ in events))
        read = partial(read_fields, self._backend, self._table)
        stored = read([key + STATE for key in keys])
        states = dict(zip(keys, map(KeyState.unpack, stored), strict=True))
        if status.spec.id is None:
            for key, event in events:
                states[key].added.append(event)
        else:
            change.values.update(_add_first_deliveries(status.spec, events, states, read))
        counts = self._write_values(states, events, cutoff, change)
        change.values.update({key + STATE: one.pack() for key, one in states.items() if one.added})
        late = sum(event[HAPPENED] < status.as_of - LATE_AFTER for _, event in events)
        return counts | {
            "keys": status.keys + stored.count(None),
            "late_events": status.late_events + late * self.is_served,
        }

    def _add_versions(self, batch: Batch, cutoff: int, change: Change) -> dict[str, Any]:
        """Do the work of `_add_events` for a view with `until`. A key without rows is deleted."""
        self._drop_erased([one for one in batch.last_changes.values() if one[0]])
        for row, (key, last) in batch.last_changes.items():
            if key in self._erased:
                change.deleted.append(row)
            else:
                change.values[row] = pack_waiting(key, last)
        spec, read = self.status.spec, partial(read_fields, self._backend, self._table)
        versions = Versions(spec, self._drop_erased(list(batch.events)))
        due = self._select_visible(list(versions.iter_moments()), cutoff + spec.inclusive, change)
        states = versions.update((key for key, _ in due), cutoff + spec.inclusive, read, change)
        change.deleted.extend(empty := [key for key, state in states.items() if not state.added])
        keys = self.status.keys + read(list(states)).count(None) - len(empty)
        return self._write_values(states, due, cutoff, change) | {"keys": keys}

    def _write_values(
        self, states: dict[bytes, KeyState], events: list[KeyedEvent], cutoff: int, change: Change
    ) -> dict[str, Any]:
        status, changed = self.status, {key: state for key, state in states.items() if state.added}
        values = self._merger.merge(list(changed.values()), cutoff) if changed else []
        check_size(status.spec, largest := max(map(len, values), default=0))
        change.values.update(zip(changed, values, strict=True))
        happened, known = ([event[place] for _, event in events] for place in (HAPPENED, KNOWN))
        return {
            "largest_value": max(status.largest_value, largest),
            "newest_event": _find_greatest(happened, status.newest_event),
            "newest_known": _find_greatest(known, status.newest_known),
        }


def _find_greatest(times: list[int], before: int | None) -> int | None:
    return max(times if before is None else [*times, before], default=None)


def _list_names(stored: bytes | None) -> tuple[object, ...]:
    return (
        (status.source, *status.named_keys) if stored and (status := unpack_status(stored)) else ()
    )


def _add_first_deliveries(
    spec: ViewSpec,
    events: Sequence[KeyedEvent],
    states: dict[bytes, KeyState],
    read: Callable[[Sequence[bytes]], list[bytes | None]],
) -> dict[bytes, bytes]:
    """Add the events that count to the states of their keys, and return the fields to write.

    The deliveries of one `id` count once, by the rule of `sluice_features.definition`. The delivery
    that counts is not always the one that arrives first. A maximum cannot be undone, so the store
    keeps each counted event, and a key is computed again if one of them is replaced.
    """
    named, unnamed = _choose_deliveries(spec, events)
    numbers = dict(zip(named, read(list(named)), strict=True))
    repeats = {name: named[name][0] + EVENT % int(one) for name, one in numbers.items() if one}
    written, corrected = dict[bytes, bytes](), set[bytes]()
    for name, stored in zip(repeats, read(list(repeats.values())), strict=True):
        key, event = named.pop(name)
        if stored and _precedes(spec, event, from_json(stored)):
            written[repeats[name]] = to_json(event)
            corrected.add(key)
    for name, (key, event) in (*named.items(), *((b"", one) for one in unnamed)):
        state = states[key]
        written[key + EVENT % state.logged] = to_json(event)
        if name:
            written[name] = b"%d" % state.logged
        state.logged += 1
        state.added.append(event)
    for key in corrected:
        fields = [key + EVENT % number for number in range(states[key].logged)]
        found = map(written.get, fields, read(fields))
        states[key] = KeyState(len(fields), added=[from_json(one) for one in found if one])
    return written


def _choose_deliveries(
    spec: ViewSpec, events: Sequence[KeyedEvent]
) -> tuple[dict[bytes, KeyedEvent], list[KeyedEvent]]:
    """Return the batch's first delivery for each `id` field, and the events without an `id`."""
    named, unnamed = dict[bytes, KeyedEvent](), []
    place = CELLS + sorted(spec.types).index(spec.id or "")
    for key, event in events:
        if event[place] is None:
            unnamed.append((key, event))
            continue
        name = key + EVENT_ID + to_json(event[place])
        if name not in named or _precedes(spec, event, named[name][1]):
            named[name] = key, event
    return named, unnamed


def _precedes(spec: ViewSpec, event: Event, other: Event) -> bool:
    cells = slice(CELLS, CELLS + len(spec.types))
    return (event[KNOWN], rank_cells(event[cells])) < (other[KNOWN], rank_cells(other[cells]))


class Versions:
    """The versions in one batch. One that has ended arrives a second time, with its `until`.

    A maximum cannot be undone, so a key is computed again whenever one of its versions begins or
    ends.
    """

    def __init__(self, spec: ViewSpec, events: Sequence[KeyedEvent]) -> None:
        places = {name: place for place, name in enumerate(sorted(spec.types), CELLS)}
        self._until, self._events = places[spec.until or ""], events
        self._position = [places[name] for name in spec.position]

    def iter_moments(self) -> Iterator[KeyedEvent]:
        """Yield an event without cells for each time at which a key must be computed again."""
        for key, event in self._events:
            for at in {event[KNOWN], event[self._until]} - {None}:
                yield key, (at, min(at, event[HAPPENED]))

    def update(
        self,
        due: Iterable[bytes],
        limit: int,
        read: Callable[[Sequence[bytes]], list[bytes | None]],
        change: Change,
    ) -> dict[bytes, KeyState]:
        """Add the versions to `change`, and return what each due or changed key has at `limit`."""
        keys = list({*due, *(key for key, _ in self._events)})
        found = {
            key: {self._locate(one): one for one in from_json(stored or b"[]")}
            for key, stored in zip(keys, read([key + VERSIONS for key in keys]), strict=True)
        }
        for key, event in self._events:
            found[key][self._locate(event)] = event
        states, until = {}, self._until
        for key, versions in found.items():
            kept = [one for one in versions.values() if one[until] is None or one[until] >= limit]
            states[key] = KeyState(added=[one for one in kept if one[KNOWN] < limit])
            if kept:
                change.values[key + VERSIONS] = to_json(kept)
            else:
                change.deleted.append(key + VERSIONS)
        return states

    def _locate(self, event: Event) -> tuple[int, ...]:
        return tuple(event[place] for place in self._position)
