"""Fills an online store from the oracle's events, with the SQL that a real fill runs."""

from collections.abc import Sequence
from contextlib import closing
from typing import Any

from sluice_features.definition import ViewSpec
from sluice_features.online import ViewStatus
from sluice_features.online.fill import fill_store
from sluice_features.online.writer import read_clock
from sluice_features.sql.duckdb_session import DuckDbSession

from support.features.oracle import Record, to_table


def fill_from_events(
    store, spec: ViewSpec, events: Sequence[Record], as_of: int, **status: Any
) -> ViewStatus | None:
    """Replace the view's copy with the events that are visible at `as_of`."""
    with closing(DuckDbSession()) as session:
        session.add_table("events", to_table(events, spec.types))
        request = ViewStatus(spec=spec, as_of=as_of, started_at=read_clock(), **status)
        return fill_store(store, session, "events", request)


def read_rows(store, spec: ViewSpec, rows: Sequence[Record]) -> list[Record]:
    """Return the features of rows that have the keys and the time `at`, like `oracle.compute`."""
    keys = {key.name: [row[key.name] for row in rows] for key in spec.keys}
    columns = store.read(spec, keys, [row["at"] for row in rows]).columns
    return [dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True)]


def select_known(spec: ViewSpec, events: Sequence[Record], as_of: int) -> list[Record]:
    """Return the events that a fill at `as_of` can see."""
    clocks = list(filter(None, (spec.time, spec.known_at)))
    limit = as_of + spec.inclusive
    return [e for e in events if all(e[name] is not None and e[name] < limit for name in clocks)]
