"""Compares the size of a source with its recent sizes. It requires the `offline` extra.

A source may delete events that are older than every window. Each size therefore counts from a start
time, and only start times that are still within the longest window are compared. Such a size never
falls unless rows that affect a feature are deleted.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from pydantic import TypeAdapter

from sluice_features.definition import ViewSpec
from sluice_features.online.backend import SIZE_PREFIX, STATUS
from sluice_features.online.shrinkage import check_count
from sluice_features.online.status import ViewStatus
from sluice_features.online.store import OnlineStore
from sluice_features.sql.events import build_events, list_keys, parse_select
from sluice_features.sql.session import SqlSession

HISTORY_DAYS: Final = 7
"""How long a size is compared with, so that several small losses add up."""
_DAY: Final = 24 * 3600 * 1_000_000
_STEPS: Final = 16
"""The number of start times within the longest window."""
_ALWAYS: Final = -(2**62)
"""The start time that includes all events."""


class _Size(NamedTuple):
    """The events from a start time on, as the fills of one day have counted them at most."""

    day: int
    start: int
    keys: int
    events: int
    largest: int
    """The most events of one key."""


_SIZES: Final = TypeAdapter(list[_Size])


class SourceSizes:
    """The sizes of one fill's source, and those that the store has recorded."""

    def __init__(
        self,
        store: OnlineStore,
        session: SqlSession,
        table: str,
        request: ViewStatus,
        *,
        allow_shrink: bool,
    ) -> None:
        self._store, self._table = store, SIZE_PREFIX + request.spec.digest
        self._allow_shrink = allow_shrink
        self._measured = list(_measure(session, table, request))
        self._recorded = list[_Size]()

    def check(self, new: ViewStatus) -> None:
        """Raise `StoreError` if the source has lost more than expiry and erasures explain."""
        if self._allow_shrink or (old := self._store.status(new.spec)) is None:
            return
        self._recorded = self._load(old, max(old.erased_keys - new.erased_keys, 0))
        whole, *recent = self._measured
        if recent and any(one.start != _ALWAYS for one in self._recorded):
            self._compare(new, recent[0], "recent ")
            # An interrupted export lacks its end. The last two steps alone have too few events.
            for newest in recent[1:-2]:
                self._compare(new, newest, "recent ")
            if recent[0].events:  # any other loss is expiry, which later fills accept too
                self._recorded = [one for one in self._recorded if one.start != _ALWAYS]
                return
        self._compare(new, whole, "")

    def save(self) -> None:
        """Record the sizes after a successful fill. A confirmed one discards all earlier sizes."""
        starts, today = {one.start for one in self._measured}, self._measured[0].day
        peaks = dict[tuple[int, int], _Size]()
        for one in (*self._recorded, *self._measured):
            if one.start in starts and one.day >= today - HISTORY_DAYS:
                peaks[one[:2]] = _find_peak([one, peaks.get(one[:2], one)])
        self._store.backend.put(self._table, [STATUS], [_SIZES.dump_json(list(peaks.values()))])

    def _compare(self, new: ViewStatus, now: _Size, kind: str) -> None:
        before = _find_peak([now, *(one for one in self._recorded if one.start >= now.start)])
        check_count(self._store, new, before.keys, now.keys, f"{kind}keys")
        check_count(self._store, new, before.events, now.events, f"{kind}events")

    def _load(self, old: ViewStatus, erased: int) -> list[_Size]:
        """Return the recorded sizes, without the erased keys that have left the source."""
        ((stored,),) = self._store.backend.get([(self._table, [STATUS])])
        events = 0 if old.spec.where else old.events  # the status counts them before filters
        whole = _Size(old.as_of // _DAY, _ALWAYS, old.keys + old.erased_keys, events, events)
        return [
            one._replace(keys=one.keys - erased, events=one.events - erased * one.largest)
            for one in (_SIZES.validate_json(stored) if stored else [whole])
        ]


def _find_peak(sizes: Iterable[_Size]) -> _Size:
    return _Size(*map(max, zip(*sizes, strict=True)))


def _list_starts(spec: ViewSpec, as_of: int) -> list[int]:
    """Return times on a fixed grid, so that consecutive fills share them."""
    spans = [one.over for one in spec.aggregates] + [spec.max_age] * bool(spec.latest)
    if not spec.time or not spans or None in spans:
        return [_ALWAYS]
    span = max(one or 0 for one in spans)
    step = max(span // _STEPS, 1)
    return [_ALWAYS, *range((as_of - span) // step * step + step, as_of + 1, step)]


def _measure(session: SqlSession, table: str, request: ViewStatus) -> Iterator[_Size]:
    spec, starts = request.spec, _list_starts(request.spec, request.as_of)
    counts = (
        f"COUNT(CASE WHEN happened >= {at} THEN 1 END) AS n{n}" for n, at in enumerate(starts)
    )
    by_key = parse_select(
        f"SELECT {', '.join(counts)} WHERE known < {request.as_of + spec.inclusive:d} "
        f"GROUP BY {list_keys(spec)}"
    ).from_(build_events(spec.model_copy(update={"id": None}), table).subquery("events"))
    sums = (f"COUNT(NULLIF(n{n}, 0)), SUM(n{n}), MAX(n{n})" for n in range(len(starts)))
    query = parse_select(f"SELECT {', '.join(sums)}").from_(by_key.subquery("counted"))
    cells = (int(one[0].as_py() or 0) for one in session.read(query).read_all().columns)
    for start in starts:
        yield _Size(request.as_of // _DAY, start, next(cells), next(cells), next(cells))
