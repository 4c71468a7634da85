"""Computes logged lookups again with the SQL of training."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple
from uuid import uuid4

import pyarrow as pa
from sluice_components.ingest.open_source import open_source, watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.views.events import ARROW_TYPES, load_events
from sluice_components.ingest.views.history import add_rows, read_features
from sluice_components.materialize.views import OnlineView
from sluice_features import definition
from sluice_features.online.status import parse_offsets
from sluice_features.sql.events import (
    build_events,
    list_keys,
    name_column,
    order_latest_first,
    parse_select,
    quote_table,
)
from sluice_features.sql.online import build_counts
from sluice_features.sql.session import SqlSession
from sluice_ledger.served_rows import SkewVerdict
from sluice_package.logged_features import Cell, LoggedFill, LoggedLookup
from sqlglot import exp

from sluice_monitor.skew.classify import (
    Event,
    Key,
    Recomputed,
    SourceState,
    Verdicts,
    classify,
    compare,
)

MAX_KEY_EVENTS: Final = 2000
MAX_EVENTS: Final = 200_000
"""The events of one key, and of all keys, that are searched for late events."""
_TIME, CUTOFF = "sluice:at", "sluice:cutoff"
NEVER: Final = 2**62


class CheckedLookup(NamedTuple):
    """The result for one lookup."""

    verdicts: Verdicts
    offline: Mapping[str, Cell]
    source: SourceState


class OfflineView:
    """The events of one view, as its source has them now.

    Raises:
        ComponentError: The source cannot be read, or has invalid cells.
        FeatureError: DuckDB lacks memory or disk space.
    """

    def __init__(
        self,
        session: SqlSession,
        view: OnlineView,
        further: Mapping[str, definition.ValueType] | None = None,
    ) -> None:
        """`further` has the types of columns that are needed besides those of the view."""
        self._session, self._spec = session, view.spec
        spec = view.spec.model_copy(update={"types": {**(further or {}), **view.spec.types}})
        with keep_snapshots(), watch_files(view.base, view.source):
            opened = open_source(view.base, view.source)
            self._snapshot, self._version = opened.snapshot(), opened.version
            self._table = load_events(session, view.source, spec, view.base)

    def check(self, lookups: Sequence[tuple[Key, LoggedLookup]]) -> list[CheckedLookup]:
        """Classify lookups, given with their keys in the order of the view's."""
        places = defaultdict[LoggedFill, list[int]](list)
        for place, (_, lookup) in enumerate(lookups):
            places[lookup.fill].append(place)
        states = {fill: self._inspect(fill) for fill in places}
        rows = self._recompute(lookups)
        suspects = [
            place
            for place, row in enumerate(rows)
            if states[row.lookup.fill][0] is SourceState.LATE
            and SkewVerdict.WRONG in compare(self._spec, row).values()
        ]
        events = self._read_events([lookups[place] for place in suspects]) if suspects else {}
        for place in suspects:
            key, lookup = lookups[place]
            found = events.get((*key, self._find_cutoff(lookup.fill)), [])
            rows[place] = replace(rows[place], events=found)
        checked = {}
        for fill, own in places.items():
            verdicts = classify(self._spec, [rows[place] for place in own], *states[fill])
            for place, one in zip(own, verdicts, strict=True):
                checked[place] = CheckedLookup(one, rows[place].offline, states[fill][0])
        return [checked[place] for place in range(len(rows))]

    def _find_cutoff(self, fill: LoggedFill) -> int:
        """Return the time before which all events of a fill were known."""
        if not self._spec.time:
            return NEVER
        if not fill.snapshot:  # the values were not computed from a source
            return fill.as_of + self._spec.inclusive
        if self._spec.until and not parse_offsets(fill.snapshot):  # `newest_known` lacks deletions
            return fill.as_of + self._spec.inclusive
        return -NEVER if fill.newest_known is None else fill.newest_known + 1

    def _inspect(self, fill: LoggedFill) -> tuple[SourceState, int]:
        """Return how the source has changed since a fill, and the number of late events."""
        if fill.snapshot in {"", self._snapshot}:
            return SourceState.SAME, 0
        counts = self._count(self._find_cutoff(fill))
        if fill.newest_known is not None and counts["newest_known"] != fill.newest_known:
            newest = self._count(NEVER)["newest_known"]
            is_behind = newest is None or newest < fill.newest_known
            return SourceState.BEHIND if is_behind else SourceState.REWRITTEN, 0
        if (late := counts["events"] - fill.events) > 0:
            return SourceState.LATE, late
        is_same = not late and fill.checksum in {None, counts["checksum"]}
        return SourceState.SAME if is_same else SourceState.REWRITTEN, 0

    def _count(self, cutoff: int) -> dict[str, Any]:
        as_of = cutoff - self._spec.inclusive
        query = build_counts(self._spec, self._table, as_of, as_of)
        counts: dict[str, Any] = self._session.read(query).read_all().to_pylist()[0]
        return counts

    def _recompute(self, lookups: Sequence[tuple[Key, LoggedLookup]]) -> list[Recomputed]:
        spec = self._spec
        cutoffs = [self._find_cutoff(lookup.fill) for _, lookup in lookups]
        cells = {name: name_column(spec, name) for name in spec.types}
        if spec.until:
            cells[spec.until] = f"CASE WHEN ended < cutoff THEN {cells[spec.until]} END"
        columns = [exp.alias_(cell, name, quoted=True) for name, cell in cells.items()]
        copies = self._select_copies(spec, _list_both(lookups, cutoffs)).select(
            *columns, exp.alias_("cutoff", CUTOFF, quoted=True), append=False
        )
        return self._compute_twice(lookups, cutoffs, copies)

    def _compute_twice(
        self,
        lookups: Sequence[tuple[Key, LoggedLookup]],
        cutoffs: Sequence[int],
        copies: exp.Select,
    ) -> list[Recomputed]:
        """Compute each lookup for `NEVER` and for its cutoff, which is one more key of `copies`."""
        spec, both = self._spec, _list_both(lookups, cutoffs)
        events = f"copies_{uuid4().hex}"
        self._session.add_batches(events, self._session.read(copies))
        keyed = spec.model_copy(
            update={
                "keys": (*spec.keys, definition.Key(name=CUTOFF, column=CUTOFF)),
                "types": spec.types | {CUTOFF: "integer"},
            }
        )
        times = pa.array([lookup.at for _, lookup in lookups] * 2, pa.timestamp("us"))
        table = self._build_keys(both, [key.name for key in keyed.keys]).append_column(_TIME, times)
        rows = add_rows(self._session, [keyed], table, _TIME)
        values = to_records(read_features(self._session, [keyed], rows, [events], _TIME))
        return [
            Recomputed(key=key, lookup=lookup, offline=offline, at_fill=at_fill)
            for (key, lookup), offline, at_fill in zip(
                lookups, values[: len(lookups)], values[len(lookups) :], strict=True
            )
        ]

    def _read_events(
        self, lookups: Sequence[tuple[Key, LoggedLookup]]
    ) -> Mapping[Key, list[Event] | None]:
        """Return the events by key and cutoff, newest first, or None if they cannot be searched."""
        spec = self._spec
        wanted = {(*key, self._find_cutoff(lookup.fill)) for key, lookup in lookups}
        most, keys = min(MAX_KEY_EVENTS, MAX_EVENTS // len(wanted)), list_keys(spec)
        numbered = parse_select(
            f"SELECT *, ROW_NUMBER() OVER (PARTITION BY {keys}, cutoff "
            f"ORDER BY {order_latest_first(spec)}) AS place"
        ).from_(
            self._select_copies(spec.model_copy(update={"id": None}), list(wanted)).subquery(
                "copies"
            )
        )
        query = parse_select(f"SELECT * WHERE place <= {most + 1} ORDER BY place")
        found = defaultdict[Key, list[dict[str, Any]]](list)
        reader = self._session.read(query.from_(numbered.subquery("numbered")))
        for row in to_records(reader.read_all()):
            key = (*(row[name_column(spec, key.column)] for key in spec.keys), row["cutoff"])
            found[key].append(row)
        return {
            k: _drop_repeats(spec, rows) if len(rows) <= most else None for k, rows in found.items()
        }

    def _select_copies(self, spec: definition.ViewSpec, wanted: Sequence[Key]) -> exp.Select:
        """Return, for each key followed by a cutoff, the key's events that were known before it."""
        table = f"wanted_{uuid4().hex}"
        keys = [name_column(spec, key.column) for key in spec.keys]
        self._session.add_table(table, self._build_keys(list(set(wanted)), [*keys, "cutoff"]))
        return (
            exp.select("*")
            .from_(build_events(spec, self._table).subquery("events"))
            .join(quote_table(table), using=tuple(keys))
            .where("known < cutoff")
        )

    def _build_keys(self, rows: Sequence[Key], names: Sequence[str]) -> pa.Table:
        types = [
            *(ARROW_TYPES[self._spec.types[key.column]] for key in self._spec.keys),
            pa.int64(),
        ]
        columns = zip(zip(*rows, strict=True), types, strict=True)
        return pa.table([pa.array(cells, kind) for cells, kind in columns], names=list(names))


def _list_both(lookups: Sequence[tuple[Key, LoggedLookup]], cutoffs: Sequence[int]) -> list[Key]:
    own = ((*key, cutoff) for (key, _), cutoff in zip(lookups, cutoffs, strict=True))
    return [*((*key, NEVER) for key, _ in lookups), *own]


def _drop_repeats(
    spec: definition.ViewSpec, rows: Sequence[Mapping[str, Any]]
) -> list[Event] | None:
    """Return None if deliveries of one event differ, because the store may have had either."""
    events = dict[object, Event]()
    for row in rows:
        event, event_id = _to_event(spec, row), row[name_column(spec, spec.id)] if spec.id else None
        if events.setdefault(object() if event_id is None else event_id, event) != event:
            return None
    return list(events.values())


def _to_event(spec: definition.ViewSpec, row: Mapping[str, Any]) -> Event:
    cells = {one.name: row[name_column(spec, one.column)] for one in spec.latest}
    for place, one in enumerate(spec.aggregates):
        cell = row[name_column(spec, one.column)] if one.column else 1
        cells[one.name] = cell if row.get(f"match{place}", True) else None
    return Event(row["happened"], cells)


def to_records(table: pa.Table) -> list[dict[str, Any]]:
    """Return the rows, with timestamps in microseconds as the online store has them."""
    columns = [
        one.cast(pa.timestamp("us")).cast(pa.int64()) if pa.types.is_timestamp(one.type) else one
        for one in table.columns
    ]
    records: list[dict[str, Any]] = pa.table(columns, names=table.column_names).to_pylist()
    return records
