"""Computes the features of views for rows in memory."""

from collections.abc import Iterable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any
from uuid import uuid4

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from sluice_features.definition import ViewSpec
from sluice_features.sql.buckets import prepare_history
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_features.sql.events import quote_column, quote_table, select_events
from sluice_features.sql.history import ROW, build_coverage
from sluice_features.sql.session import SqlSession
from sluice_package.schema import Column
from sluice_topics.metadata import TIMESTAMP
from sqlglot import exp

from sluice_components.errors import JoinError
from sluice_components.ingest.views.errors import convert_feature_errors
from sluice_components.ingest.views.events import (
    ARROW_TYPES,
    load_events,
    load_training_events,
    name_view,
)
from sluice_components.ingest.views.leaks import require_delay
from sluice_components.memory import find_free_memory
from sluice_components.privacy.screen import Screen
from sluice_components.project.source import Source
from sluice_components.project.views import View, ViewJoin


def open_session() -> closing[DuckDbSession]:
    """Open DuckDB with half of the memory that the container or the machine has left."""
    with convert_feature_errors():
        return closing(DuckDbSession(memory=find_free_memory() // 2))


def compute_features(
    sources: Sequence[Source],
    specs: Sequence[ViewSpec],
    rows: pa.Table,
    time: str | None,
    base: Path | str,
) -> pa.Table:
    """Return the features of all views, in the order of the rows.

    Args:
        sources: The source of each view.
        specs: At least one view.
        rows: A table with the keys and the time, in the types of the schema.
        time: The name of the time column, if any view has a `time`.
        base: The base location for relative source paths.

    Raises:
        DataError: As for `load_events`.
    """
    with open_session() as session:
        events = [
            load_events(session, source, spec, base)
            for source, spec in zip(sources, specs, strict=True)
        ]
        return read_features(session, specs, add_rows(session, specs, rows, time), events, time)


def join_views(
    join: ViewJoin,
    columns: Iterable[Column],
    rows: pa.Table,
    base: Path | str,
    screen: Screen | None = None,
) -> pa.Table:
    """Return the features of training rows like `compute_features`, if every view matches some.

    Raises:
        DataError: As for `load_events` and `require_matches`.
    """
    specs, events = join.build_specs(columns), list[str]()
    with open_session() as session:
        table = add_rows(session, specs, rows, join.time)
        for view, spec in zip(join.views, specs, strict=True):
            events.append(load_training_events(session, view, spec, base, screen))
            require_matches(session, view, spec, rows=table, events=events[-1], time=join.time)
        return read_features(session, specs, table, events, join.time)


def add_rows(
    session: SqlSession, specs: Sequence[ViewSpec], rows: pa.Table, time: str | None
) -> str:
    """Add the keys, times and positions of rows to the session, and return the table's name."""
    types = {key.name: ARROW_TYPES[spec.types[key.column]] for spec in specs for key in spec.keys}
    if time is not None and any(spec.time for spec in specs):
        types[time] = ARROW_TYPES["timestamp"]
    columns = {name: rows[name].cast(kind) for name, kind in types.items()}
    table = f"rows_{uuid4().hex}"
    session.add_table(table, pa.table(columns | {ROW: np.arange(len(rows))}))
    return table


def read_features(
    session: SqlSession,
    specs: Sequence[ViewSpec],
    rows: str,
    events: Sequence[str],
    time: str | None,
) -> pa.Table:
    """Return the features for the result of `add_rows`, in the order of the rows.

    Raises:
        DataError: The disk is full, or the memory limit is too low.
    """
    with convert_feature_errors(", ".join(f"view {spec.name!r}" for spec in specs)):
        found = session.read(prepare_history(session, specs, rows, events, time)).read_all()
    order = np.empty(len(found), np.int64)
    order[found.column(0).to_numpy()] = np.arange(len(found))
    types = {name: kind for spec in specs for name, kind in spec.features.items()}
    columns = [
        _reorder(column.cast(ARROW_TYPES[kind]), order)
        for column, kind in zip(found.columns[1:], types.values(), strict=True)
    ]
    return pa.table(columns, names=list(types))


def _reorder(column: pa.ChunkedArray, order: NDArray[np.int64]) -> pa.Array | pa.ChunkedArray:
    """Return `column.take(order)`. Arrow takes values and validity faster apart than together."""
    if not column.null_count or not pa.types.is_primitive(column.type):
        return column.take(order)
    whole = pa.concat_arrays(column.chunks)
    values = pa.Array.from_buffers(whole.type, len(whole), [None, whole.buffers()[1]], 0)
    buffers = [part.take(order).buffers()[1] for part in (whole.is_valid(), values)]
    return pa.Array.from_buffers(whole.type, len(order), buffers)


def require_matches(
    session: SqlSession, view: View, spec: ViewSpec, *, rows: str, events: str, time: str | None
) -> None:
    """Require that some row has a key with events, at a time when they can be visible.

    Raises:
        JoinError: No row does, or as for `require_delay`. The message compares the keys or the
            times of both tables.
    """
    where = name_view(view.source, spec)
    with convert_feature_errors(where):
        with_key, in_time = _read_row(session, build_coverage(spec, rows, events, time))
        if in_time:
            require_delay(session, view, spec, rows=rows, events=events, time=time)
            return
        sides = quote_table(rows), select_events(spec, events).subquery("events")
        if with_key:
            fault = (
                "no row has an event that is known at its time and recent enough for `over` or "
                "`max_age`"
            )
            remedy = "check `time` and `known_at`, and use data of the same period"
            if spec.known_at == TIMESTAMP != spec.time:
                remedy += f"; if old events were loaded into the topic, set `known_at: {spec.time}`"
            pairs = [(time or "", clock) for clock in (spec.time, spec.known_at) if clock]
        else:
            fault = "no row has a key that occurs in the view's table"
            remedy = (
                "check `key` and `where`; if the tables write numbers differently, such as 007 and "
                "7, make the key an integer in the schema"
            )
            pairs = [(key.name, key.column) for key in spec.keys]
        ranges = "; ".join(
            f"{_describe_range(session, sides[0], name)} in the main table, and "
            f"{_describe_range(session, sides[1], column)} in the view"
            for name, column in pairs
        )
    raise JoinError(
        f"{where}: {fault} ({ranges}); {remedy}",
        without_data=f"{where}: {fault}; {remedy}",
        code="ViewMatchesNothing",
    )


def _describe_range(session: SqlSession, table: exp.Expr, name: str) -> str:
    ends = (exp.func(end, quote_column(name)).as_(f"{end}_value") for end in ("min", "max"))
    low, high = _read_row(session, exp.select(*ends).from_(table))
    return f"{name} has no values" if low is None else f"{name} is from '{low}' to '{high}'"


def _read_row(session: SqlSession, query: exp.Query) -> list[Any]:
    return [column[0].as_py() for column in session.read(query).read_all().columns]
