"""The queries that fill the online store."""
# ruff: noqa: S608 - the text contains only generated names and integers

from sqlglot import exp

from sluice_features.definition import ROW_POSITION, Aggregate, Function, ViewSpec
from sluice_features.sql.events import (
    build_events,
    list_keys,
    name_column,
    order_latest_first,
    parse_select,
)


def build_counts(spec: ViewSpec, table: str, as_of: int, previous: int) -> exp.Select:
    """Describe the rows that are known at `as_of`, before filters and deduplication.

    The one row has `events`, `newest_event`, `newest_known`, `checksum`, and in `earlier` the
    number of events that happened before the time `previous`.
    """
    unfiltered = spec.model_copy(update={"where": (), "id": None, "aggregates": (), "until": None})
    fixed = spec.types.keys() - {ROW_POSITION, spec.until}  # later events can change these two
    cells = ", ".join(name_column(spec, name) for name in sorted(fixed))
    return parse_select(
        "SELECT COUNT(*) AS events, MAX(happened) AS newest_event, MAX(known) AS newest_known, "
        f"CAST(SUM(HASH({cells}) % {2**31}) AS BIGINT) AS checksum, "
        f"COUNT(CASE WHEN happened < {previous + spec.inclusive:d} THEN 1 END) AS earlier"
    ).from_(_select_visible(unfiltered, table, as_of).subquery("visible"))


def build_values(spec: ViewSpec, table: str, as_of: int) -> exp.Query:
    """Return, in key order, one head row for each key and then its tiles in time order.

    The columns are the keys, `tile` (missing in a head), `happened` (the time of the latest event),
    `latest0`, `latest1` and so on, and `result0`, `result1` and so on for the aggregates. A head
    has the results without a window. A tile has the others, over itself and all later tiles.
    """
    keys, numbered = list_keys(spec), list(enumerate(spec.aggregates))
    totals = {place: _aggregate(spec, place, one) for place, one in numbered if one.over is None}
    latest = [f"latest{place}" for place in range(len(spec.latest))]
    results = [
        f"result{place}" if place in totals else f"CAST(NULL AS DOUBLE) AS result{place}"
        for place, _ in numbered
    ]
    columns = [keys, "CAST(NULL AS BIGINT) AS tile", "happened" if latest else "0 AS happened"]
    text = f"SELECT {', '.join([*columns, *latest, *results])} FROM {_select_heads(spec, totals)}"
    if len(totals) < len(numbered):
        text += f" UNION ALL {_select_tiles(spec, as_of)}"
    return parse_select(f"SELECT * FROM ({text}) AS entries ORDER BY {keys}, tile").with_(
        "visible", as_=_select_visible(spec, table, as_of)
    )


def _select_visible(spec: ViewSpec, table: str, as_of: int) -> exp.Select:
    events = parse_select("SELECT *").from_(build_events(spec, table).subquery("events"))
    if spec.until:
        events = events.where(f"ended IS NULL OR ended >= {as_of + spec.inclusive:d}")
    return events.where(f"known < {as_of + spec.inclusive:d}") if spec.time else events


def _select_heads(spec: ViewSpec, totals: dict[int, str]) -> str:
    keys = list_keys(spec)
    results = "".join(f", {total} AS result{place}" for place, total in totals.items())
    grouped = f"(SELECT {keys}{results} FROM visible GROUP BY {keys}) AS totals"
    if not spec.latest:
        return grouped
    cells = [name_column(spec, latest.column) for latest in spec.latest]
    named = ", ".join(f"{cell} AS latest{place}" for place, cell in enumerate(cells))
    last = f"SELECT {keys}, happened, {named} FROM visible"
    if spec.time:  # otherwise each key has one row
        order = order_latest_first(spec)
        last = (
            f"SELECT * FROM (SELECT {keys}, happened, {named}, ROW_NUMBER() OVER (PARTITION BY "
            f"{keys} ORDER BY {order}) AS recency FROM visible) AS ranked WHERE recency = 1"
        )
    return f"({last}) AS newest" + (f" JOIN {grouped} USING ({keys})" if totals else "")


def _select_tiles(spec: ViewSpec, as_of: int) -> str:
    keys, size = list_keys(spec), spec.tile
    longest = max(aggregate.over or 0 for aggregate in spec.aggregates)
    oldest = (as_of + spec.inclusive - longest) // size * size
    later = f"OVER (PARTITION BY {keys} ORDER BY tile DESC ROWS UNBOUNDED PRECEDING)"
    partials, results = list[str](), []
    for place, one in enumerate(spec.aggregates):
        is_mean = one.function is Function.MEAN
        merged = []
        for function in (Function.SUM, Function.COUNT) if is_mean else (one.function,):
            name = f"{function}{place}"
            partial = _aggregate(spec, place, one.model_copy(update={"function": function}))
            partials += [f"{partial} AS {name}"] if one.over else []
            merge = Function.SUM if function is Function.COUNT else function
            merged.append(f"{merge}({name}) {later}")
        result = f"{merged[0]} / NULLIF({merged[1]}, 0)" if is_mean else merged[0]
        results.append(result if one.over else "NULL")
    # The dividend is not negative, so the remainder rounds down on both engines.
    tiled = (
        f"SELECT *, happened - (happened - ({oldest:d})) % {size:d} AS tile FROM visible "
        f"WHERE happened >= {oldest:d}"
    )
    tiles = f"SELECT {keys}, tile, {', '.join(partials)} FROM ({tiled}) AS t GROUP BY {keys}, tile"
    head_columns = "NULL, " * (1 + len(spec.latest))
    return f"SELECT {keys}, tile, {head_columns}{', '.join(results)} FROM ({tiles}) AS tiles"


def _aggregate(spec: ViewSpec, place: int, aggregate: Aggregate) -> str:
    cell = name_column(spec, aggregate.column) if aggregate.column else "1"
    if aggregate.function is not Function.COUNT:
        cell = f"CAST({cell} AS DOUBLE)"
    if aggregate.where:
        cell = f"CASE WHEN match{place} THEN {cell} END"
    function = "avg" if aggregate.function is Function.MEAN else aggregate.function
    return f"CAST({function}({cell}) AS DOUBLE)"
