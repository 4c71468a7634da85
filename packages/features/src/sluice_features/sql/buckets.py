"""Computes large views in buckets of keys.

DuckDB spills one sort or join reliably, but can run out of memory in a query with many of them. A
bucket that fits in memory avoids that, and its cost per event does not depend on the table's size.
"""

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial, reduce
from typing import Final

from sqlglot import exp

from sluice_features.definition import ViewSpec
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_features.sql.events import quote_table
from sluice_features.sql.history import ROW, build_history
from sluice_features.sql.session import SqlSession

MEMORY_SHARE: Final = 0.5
"""The share of DuckDB's memory limit for one bucket."""
_SORT_BYTES: Final = 100
_FEATURE_BYTES: Final = 16
_MAX_BUCKETS: Final = 1000


def prepare_history(
    session: SqlSession,
    specs: Sequence[ViewSpec],
    rows: str,
    events: Sequence[str],
    time: str | None,
    row_id: str = ROW,
) -> exp.Query:
    """Return a query with the result of `build_history`, after computing it if it is large.

    Raises:
        FeatureError: The disk is full, or the events of one key exceed the memory limit.
    """
    if not isinstance(session, DuckDbSession):  # Spark divides the work itself
        return build_history(specs, rows, events, time, row_id)
    build = partial(build_history, time=time, row_id=row_id, use_asof=True)
    row_count, budget = session.count_rows(rows), session.memory * MEMORY_SHARE
    shares = [
        _estimate_bytes(spec, row_count, session.count_rows(table)) / budget
        for spec, table in zip(specs, events, strict=True)
    ]
    if sum(shares) <= 1:
        return build(specs, rows, events)
    results = []
    for spec, table, share in zip(specs, events, shares, strict=True):
        count = _count_buckets(share)
        with (
            session.split(rows, [key.name for key in spec.keys], count) as row_buckets,
            session.split(table, [key.column for key in spec.keys], count) as event_buckets,
        ):
            pairs = zip(row_buckets, event_buckets, strict=True)
            results.append(session.store(build([spec], one, [other]) for one, other in pairs))
    return _select_all(reduce(partial(_join_results, session, row_id), results))


@contextmanager
def split_events(session: SqlSession, spec: ViewSpec, events: str) -> Iterator[list[str]]:
    """Yield tables that each have all events of some keys, and fit in memory."""
    if not isinstance(session, DuckDbSession):
        yield [events]
        return
    share = _estimate_bytes(spec, 0, session.count_rows(events)) / (session.memory * MEMORY_SHARE)
    with session.split(events, [key.column for key in spec.keys], _count_buckets(share)) as tables:
        yield tables


def _count_buckets(share: float) -> int:
    return min(max(1, math.ceil(share)), _MAX_BUCKETS)


def _estimate_bytes(spec: ViewSpec, rows: int, events: int) -> int:
    """Each window length and the latest values need a sort, in which a row can appear twice."""
    sorts = len({aggregate.over for aggregate in spec.aggregates}) + bool(spec.latest)
    return (events + 2 * rows) * (sorts * _SORT_BYTES + len(spec.features) * _FEATURE_BYTES)


def _join_results(session: DuckDbSession, row_id: str, left: str, right: str) -> str:
    key = exp.to_identifier(row_id, quoted=True)
    joined = _select_all(left).join(quote_table(right), using=[key])
    table = session.store([joined])
    session.drop(left)
    session.drop(right)
    return table


def _select_all(table: str) -> exp.Select:
    return exp.select("*").from_(quote_table(table))
