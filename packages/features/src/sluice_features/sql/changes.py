"""A view as a table with one row for each key and each time at which a feature can change.

Other feature stores find the newest row at or before a time, and then get the view's values.
"""

# ruff: noqa: S608 - the text contains only generated names and integers

from collections.abc import Iterator

from sqlglot import exp

from sluice_features.definition import ViewSpec
from sluice_features.sql.events import (
    build_events,
    list_keys,
    name_column,
    parse_select,
    quote_column,
    quote_table,
)
from sluice_features.sql.history import ROW


def build_change_times(spec: ViewSpec, events: str, time: str) -> exp.Select:
    """Return the keys and times of all changes, with a row id.

    Each key also gets a row from before its first event, whose counts are 0.
    """
    keys = list_keys(spec)
    moments = [f"SELECT {keys}, LEAST(MIN(known) - 1, 0) AS moment FROM events GROUP BY {keys}"]
    moments += [
        f"SELECT {keys}, {cutoff} - {spec.inclusive:d} AS moment FROM events"
        for cutoff in _iter_cutoffs(spec)
    ]
    first = moments if spec.time else [f"SELECT DISTINCT {keys}, 0 AS moment FROM events"]
    return (
        parse_select(f"SELECT 1 FROM ({' UNION '.join(first)}) AS moments")
        .select(
            exp.alias_(f"ROW_NUMBER() OVER (ORDER BY moment, {keys})", ROW, quoted=True),
            *(
                exp.alias_(name_column(spec, one.column), one.name, quoted=True)
                for one in spec.keys
            ),
            exp.alias_(
                exp.UnixToTime(this=exp.column("moment"), scale=exp.UnixToTime.MICROS),
                time,
                quoted=True,
            ),
            append=False,
        )
        .with_("events", as_=build_events(spec, events))
    )


def build_changes(spec: ViewSpec, times: str, history: exp.Query, time: str) -> exp.Select:
    """Return the keys and times of `build_change_times` with the features of their history."""
    names = (*(key.name for key in spec.keys), time, *spec.features)
    return (
        exp.select(*map(quote_column, names))
        .from_(quote_table(times))
        .join(history.subquery("history"), using=[exp.to_identifier(ROW, quoted=True)])
        .order_by(quote_column(ROW))
    )


def _iter_cutoffs(spec: ViewSpec) -> Iterator[str]:
    """Yield the first time at which an event is visible, and at which it has left each window."""
    yield "known + 1"
    if spec.until:
        yield "COALESCE(ended, known) + 1"
    if spec.latest and spec.max_age is not None:
        yield f"happened + {spec.max_age + 1}"
    tile = spec.tile
    for over in sorted({one.over for one in spec.aggregates if one.over is not None}):
        yield f"happened - (happened % {tile} + {tile}) % {tile} + {tile + over}"
