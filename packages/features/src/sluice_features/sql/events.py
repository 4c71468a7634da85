"""Queries for the events that count for a view.

A view's column names and filter values enter SQL only as SQLGlot nodes. SQL that is written as text
refers to generated names, such as those of `name_column`.
"""

from collections.abc import Iterable
from typing import Final

import sqlglot
from sqlglot import exp

from sluice_features.definition import Condition, Value, ViewSpec

_COMPARISONS: Final = {"above": exp.GT, "below": exp.LT, "at_least": exp.GTE, "at_most": exp.LTE}


def quote_column(name: str) -> exp.Column:
    """Return a reference to a column with any name."""
    return exp.Column(this=exp.to_identifier(name, quoted=True))


def quote_table(name: str) -> exp.Table:
    """Return a reference to a table with any name."""
    return exp.Table(this=exp.to_identifier(name, quoted=True))


def parse_select(text: str) -> exp.Select:
    """Parse SQL that contains no names or values from users. Missing values sort lowest."""
    return sqlglot.parse_one(text, into=exp.Select)


def to_microseconds(column: str) -> exp.Expr:
    """Return a timestamp column as microseconds since 1970."""
    return exp.UnixMicros(this=exp.cast(quote_column(column), "TIMESTAMP"))


def name_column(spec: ViewSpec, column: str) -> str:
    """Return the name of a source column in the result of `build_events`."""
    return f"c{sorted(spec.types).index(column)}"


def list_keys(spec: ViewSpec) -> str:
    """Return the names of the keys in the result of `build_events`, separated by commas."""
    return ", ".join(name_column(spec, key.column) for key in spec.keys)


def list_ranks(spec: ViewSpec) -> list[str]:
    """Return the columns of `build_events` that choose the latest event, before its values do."""
    sequence = [name_column(spec, spec.sequence)] if spec.sequence else []
    return ["happened", *sequence, "known", *(name_column(spec, one) for one in spec.position)]


def order_latest_first(spec: ViewSpec) -> str:
    """Return the sort order in which the latest event of a key is its first."""
    cells = (name_column(spec, one.column) for one in spec.latest)
    return ", ".join(f"{name} DESC" for name in dict.fromkeys((*list_ranks(spec), *cells)))


def build_events(spec: ViewSpec, table: str) -> exp.Select:
    """Return the events that count, with generated column names.

    `happened` and `known` are the event's times in microseconds, and `match0`, `match1` and so on
    are true if it meets the conditions of that aggregate. A view with `until` also has `ended`.
    """
    happened = _read_time(spec, spec.time) if spec.time else exp.Literal.number(0)
    known = happened.copy()
    if spec.known_at:
        arrived = _read_time(spec, spec.known_at)
        known = exp.case().when(exp.GT(this=arrived, expression=known), arrived).else_(known)
    required = [*(key.column for key in spec.keys), *filter(None, (spec.time, spec.known_at))]
    present = [Condition(column=name, operator="present") for name in required]
    events = (
        exp.select(
            *(quote_column(name).as_(name_column(spec, name)) for name in sorted(spec.types)),
            happened.as_("happened"),
            known.as_("known"),
            *([to_microseconds(spec.until).as_("ended")] if spec.until else []),
            *(
                _build_filter(aggregate.where).as_(f"match{place}")
                for place, aggregate in enumerate(spec.aggregates)
                if aggregate.where
            ),
        )
        .from_(quote_table(table).as_("source_rows"))
        .where(_build_filter([*present, *spec.where]))
    )
    if spec.id is None:
        return events
    event_id = name_column(spec, spec.id)
    cells = ", ".join(name_column(spec, name) for name in sorted(spec.types))
    numbered = parse_select(
        f"SELECT *, ROW_NUMBER() OVER (PARTITION BY {list_keys(spec)}, {event_id} "
        f"ORDER BY known, {cells}) AS delivery"
    ).from_(events.subquery("deliveries"))
    return (
        exp.select(*events.named_selects)
        .from_(numbered.subquery("numbered"))
        .where(f"delivery = 1 OR {event_id} IS NULL")
    )


def select_events(spec: ViewSpec, table: str) -> exp.Select:
    """Return the events that pass the view's `where`, without repeats, under their own names."""
    columns = (exp.alias_(name_column(spec, name), name, quoted=True) for name in spec.types)
    return exp.select(*columns).from_(build_events(spec, table).subquery("events"))


def select_duplicate_key(spec: ViewSpec, table: str) -> exp.Select:
    """Return the lowest key that occurs in several events, followed by the number of events."""
    keys = list_keys(spec)
    return parse_select(
        f"SELECT {keys}, COUNT(*) AS copies GROUP BY {keys} HAVING COUNT(*) > 1 "
        f"ORDER BY {keys} LIMIT 1"
    ).from_(build_events(spec, table).subquery("events"))


def _read_time(spec: ViewSpec, column: str) -> exp.Expr:
    time = to_microseconds(column)
    return exp.Add(this=time, expression=exp.Literal.number(spec.delay)) if spec.delay else time


def count_ties(spec: ViewSpec, table: str) -> exp.Select:
    """Return the number of times at which only their values choose among the events of a key."""
    cells = (name_column(spec, one.column) for one in spec.latest)
    differ = " OR ".join(f"MIN({c}) < MAX({c}) OR COUNT({c}) % COUNT(*) > 0" for c in cells)
    group = ", ".join([list_keys(spec), *list_ranks(spec)])
    tied = parse_select(f"SELECT 1 AS tie GROUP BY {group} HAVING {differ}")
    events = build_events(spec, table).subquery("events")
    return parse_select("SELECT COUNT(*) AS total").from_(tied.from_(events).subquery("tied"))


def _build_filter(conditions: Iterable[Condition]) -> exp.Expr:
    return exp.paren(exp.and_(*map(_build_condition, conditions)))


def _build_condition(condition: Condition) -> exp.Expr:
    column, values = quote_column(condition.column), list(map(_to_literal, condition.values))
    if condition.operator in _COMPARISONS:
        return _COMPARISONS[condition.operator](this=column, expression=values[0])
    holds = column.isin(*values) if values else column.is_(exp.null())
    return exp.not_(holds) if condition.operator in {"not_in", "present"} else holds


def _to_literal(value: Value) -> exp.Expr:
    if isinstance(value, float):  # both engines read a plain 0.1 as a decimal
        return exp.cast(exp.Literal.string(repr(value)), "DOUBLE")
    return exp.convert(value)
