"""The point-in-time join of views to rows, as one query for DuckDB or Spark."""

# ruff: noqa: S608 - the text contains only generated names and integers

from collections.abc import Sequence
from typing import Final

from sqlglot import exp

from sluice_features.definition import ViewSpec
from sluice_features.sql.events import list_keys, parse_select, quote_column
from sluice_features.sql.latest import add_latest
from sluice_features.sql.plan import ViewPlan, build_rows
from sluice_features.sql.windows import add_windows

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
        tables += [add_latest(plan, use_asof=use_asof)] if spec.latest else []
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
