"""The point-in-time join of views to rows, as one query for DuckDB or Spark."""

# ruff: noqa: S608 - the text contains only generated names and integers

from collections.abc import Sequence
from typing import Final

from sqlglot import exp

from sluice_features.definition import ViewSpec
from sluice_features.sql.events import (
    list_keys,
    name_column,
    order_latest_first,
    parse_select,
    quote_column,
)
from sluice_features.sql.plan import RUNNING, ViewPlan, build_rows
from sluice_features.sql.windows import add_visible_minimum, add_windows

ROW: Final = "sluice:row"


def build_history(
    specs: Sequence[ViewSpec],
    rows: str,
    events: Sequence[str],
    time: str | None,
    row_id: str = ROW,
    *,
    use_asof: bool = False,
) -> exp.Query:
    """Return each row's id and then the features of all views. The rows are in no particular order.

    Args:
        specs: At least one view.
        rows: The table with the row id, the keys of all views and the time.
        events: The table of each view, with the columns of its `types`.
        time: The column of `rows` with their time. Lookup tables need none.
        row_id: The column of `rows` that identifies them. It has no missing values.
        use_asof: Whether the query may use DuckDB's ASOF join.
    """
    plans, tables = list[ViewPlan](), list[str]()
    for place, (spec, table) in enumerate(zip(specs, events, strict=True)):
        numbered = build_rows(spec, rows, time).select(quote_column(row_id).as_("row_id"))
        plan = ViewPlan(spec, f"view{place}", rows=numbered, events=table)
        tables += [_add_latest(plan, use_asof=use_asof)] if spec.latest else []
        tables += add_windows(plan)
        plans.append(plan)
    joins = "".join(f" JOIN {table} USING (row_id)" for table in tables[1:])
    query = parse_select(f"SELECT row_id FROM {tables[0]}{joins}").select(
        exp.alias_("row_id", row_id, quoted=True),
        *(
            exp.alias_(plan.name_feature(name), name, quoted=True)
            for plan in plans
            for name in plan.spec.features
        ),
        append=False,
    )
    return _attach_steps(query, plans)


def build_coverage(spec: ViewSpec, rows: str, events: str, time: str | None) -> exp.Query:
    """Return one row that shows whether a view can match any rows.

    `with_key` counts the rows whose key has events. `in_time` counts those of them that are after
    the key's first event, and not so long after its last event that all features have expired.
    """
    plan = ViewPlan(spec, "view", rows=build_rows(spec, rows, time), events=events)
    lengths = [*([spec.max_age] if spec.latest else []), *(one.over for one in spec.aggregates)]
    reach = max(length or 0 for length in lengths) + spec.tile
    recent = "TRUE" if None in lengths else f"cutoff < last_happened + {reach}"
    keys = list_keys(spec)
    query = plan.parse(
        f"""
        SELECT COUNT(first_known) AS with_key,
          COUNT(CASE WHEN first_known < cutoff AND {recent} THEN 1 END) AS in_time
        FROM {plan.rows} JOIN (
          SELECT {keys}, MIN(known) AS first_known, MAX(happened) AS last_happened
          FROM {plan.events} GROUP BY {keys}
        ) AS lifetimes USING ({keys})
        """
    )
    return _attach_steps(query, [plan])


def _attach_steps(query: exp.Query, plans: Sequence[ViewPlan]) -> exp.Query:
    for plan in plans:
        for name, step in plan.steps.items():
            query.with_(name, as_=step, copy=False)
    return query


def _add_latest(plan: ViewPlan, *, use_asof: bool) -> str:
    """Add the steps for `spec.latest`, and return the name of the table with the features.

    ASOF joins have no tie-breaker and differ between engines. Ties are therefore resolved first.
    One narrow sort of events and rows then finds the time at which each row's event became known,
    and a hash join fetches its values. If no event can be late, DuckDB's faster ASOF join replaces
    both.
    """
    spec = plan.spec
    if spec.until:
        return _add_versions(plan)
    if use_asof and spec.time and not spec.known_at:
        return _add_asof_join(plan)
    rows, winners = _add_stamps(plan) if spec.time else plan.rows, _add_winners(plan)
    shared = [*(name_column(spec, key.column) for key in spec.keys), *["known"] * bool(spec.time)]
    conditions = [f"{rows}.{name} = {winners}.{name}" for name in shared]
    if spec.max_age is not None:
        conditions.append(f"happened >= cutoff - {spec.max_age}")
    features = ", ".join(
        f"{_name_value(spec, one.column)} AS {plan.name_feature(one.name)}" for one in spec.latest
    )
    return plan.add(
        "latest",
        f"SELECT row_id, {features} FROM {rows} LEFT JOIN {winners} ON {' AND '.join(conditions)}",
    )


def _add_versions(plan: ViewPlan) -> str:
    """Rank all events, because an older one is the latest again when a newer one has ended."""
    spec, keys = plan.spec, list_keys(plan.spec)
    values = (
        f"{name_column(spec, c.column)} AS {_name_value(spec, c.column)}" for c in spec.latest
    )
    ranked = plan.add(
        "ranked",
        f"""
        SELECT {keys}, happened, known, ended, {", ".join(values)},
          ROW_NUMBER() OVER (PARTITION BY {keys} ORDER BY {order_latest_first(spec)}) AS recency
        FROM {plan.events}
        """,
    )
    chosen = add_visible_minimum(plan, ranked, "recency")
    return plan.add(
        "latest",
        f"SELECT row_id, {_select_recent(plan)} FROM {plan.rows} JOIN {chosen} USING (row_id) "
        f"LEFT JOIN {ranked} USING ({keys}, recency)",
    )


def _add_asof_join(plan: ViewPlan) -> str:
    spec, rows, winners = plan.spec, plan.rows, _add_winners(plan)
    keys = (name_column(spec, key.column) for key in spec.keys)
    equal = " AND ".join(f"{rows}.{key} = {winners}.{key}" for key in keys)
    return plan.add(
        "latest",
        f"SELECT row_id, {_select_recent(plan)} FROM {rows} "
        f"ASOF LEFT JOIN {winners} ON {equal} AND cutoff > known",
    )


def _select_recent(plan: ViewPlan) -> str:
    spec = plan.spec
    is_recent = "TRUE" if spec.max_age is None else f"happened >= cutoff - {spec.max_age}"
    return ", ".join(
        f"CASE WHEN {is_recent} THEN {_name_value(spec, one.column)} END "
        f"AS {plan.name_feature(one.name)}"
        for one in spec.latest
    )


def _name_value(spec: ViewSpec, column: str) -> str:
    """Return a name that differs from the keys', because a key can also be a latest value."""
    return f"last_{name_column(spec, column)}"


def _add_stamps(plan: ViewPlan) -> str:
    """Give each row the `known` of its latest event."""
    keys, events = list_keys(plan.spec), plan.events
    if plan.spec.known_at:  # an event that arrives after a newer one is never the latest
        rank = "happened"
        if plan.spec.sequence:
            order = f"happened, {name_column(plan.spec, plan.spec.sequence)}"
            rank = f"DENSE_RANK() OVER (PARTITION BY {keys} ORDER BY {order})"
        events = plan.add(
            "newest",
            f"""
            SELECT {keys}, known FROM (
              SELECT {keys}, known, turn,
                MAX(turn) OVER (PARTITION BY {keys} ORDER BY known, turn {RUNNING}) AS newest
              FROM (SELECT {keys}, known, {rank} AS turn FROM {events}) AS turns
            ) AS arrivals WHERE turn = newest
            """,
        )
    return plan.add(
        "stamps",
        f"""
        SELECT row_id, {keys}, (place + 1) DIV 2 AS cutoff, event_place DIV 2 AS known FROM (
          SELECT row_id, {keys}, place,
            LAST_VALUE(CASE WHEN row_id IS NULL THEN place END) IGNORE NULLS
              OVER (PARTITION BY {keys} ORDER BY place {RUNNING}) AS event_place
          FROM (
            SELECT NULL AS row_id, {keys}, 2 * known AS place FROM {events}
            UNION ALL SELECT row_id, {keys}, 2 * cutoff - 1 FROM {plan.rows}
          ) AS timeline
        ) AS stamped WHERE row_id IS NOT NULL
        """,
    )


def _add_winners(plan: ViewPlan) -> str:
    """Keep one event for each key and `known`. Only tied events are sorted by their values."""
    spec, group = plan.spec, f"{list_keys(plan.spec)}, known"
    cells = {name_column(spec, one.column): _name_value(spec, one.column) for one in spec.latest}
    columns = ", ".join([group, "happened", *(f"{old} AS {new}" for old, new in cells.items())])
    order = order_latest_first(spec)
    ties = plan.add(
        "ties", f"SELECT {group} FROM {plan.events} GROUP BY {group} HAVING COUNT(*) > 1"
    )
    return plan.add(
        "winners",
        f"""
        SELECT {columns} FROM {plan.events} ANTI JOIN {ties} USING ({group})
        UNION ALL SELECT {columns} FROM (
          SELECT *, ROW_NUMBER() OVER (PARTITION BY {group} ORDER BY {order}) AS place
          FROM {plan.events} SEMI JOIN {ties} USING ({group})
        ) AS tied WHERE place = 1
        """,
    )
