"""Rejects a view that cannot give a value to any training row."""

from typing import Any

from sluice_features.definition import ViewSpec
from sluice_features.sql.events import quote_column, quote_table, select_events
from sluice_features.sql.history import build_coverage
from sluice_features.sql.session import SqlSession
from sluice_topics.metadata import TIMESTAMP
from sqlglot import exp

from sluice_components.errors import JoinError
from sluice_components.ingest.views.errors import convert_feature_errors
from sluice_components.ingest.views.events import name_view
from sluice_components.ingest.views.leaks import require_delay
from sluice_components.project.views import View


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
