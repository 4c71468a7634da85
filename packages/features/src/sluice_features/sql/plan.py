"""The named steps (common table expressions) that compute one view."""

from typing import Final

import sqlglot
from sqlglot import exp

from sluice_features.definition import ViewSpec
from sluice_features.sql.events import (
    build_events,
    name_column,
    quote_column,
    quote_table,
    to_microseconds,
)

RUNNING: Final = "ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW"
"""The only window frame in use. Spark computes it in one pass, unlike a sliding frame."""


class ViewPlan:
    """Collects steps, starting with the view's events and the rows that need its features."""

    def __init__(self, spec: ViewSpec, prefix: str, *, rows: exp.Query, events: str) -> None:
        self.spec = spec
        self.steps = dict[str, exp.Query]()
        self._prefix = prefix
        self.rows = f"{prefix}_rows"
        """The result of `build_rows`."""
        self.events = f"{prefix}_events"
        """The result of `build_events`."""
        # DuckDB stores a step that is used twice, which costs more than scanning a table again.
        self._inlined = {self.rows: rows}
        (self._inlined if spec.id is None else self.steps)[self.events] = build_events(spec, events)

    def add(self, purpose: str, text: str) -> str:
        """Add a step and return its name. Text must not contain names or values from users."""
        name = f"{self._prefix}_{len(self.steps)}_{purpose}"
        self.steps[name] = self.parse(text)
        return name

    def parse(self, text: str) -> exp.Query:
        """Parse a query that may refer to the rows, the events and earlier steps."""
        query = sqlglot.parse_one(text)
        assert isinstance(query, exp.Query)
        for table in list(query.find_all(exp.Table)):
            if table.name in self._inlined:
                table.replace(self._inlined[table.name].subquery(table.name))
        return query

    def name_feature(self, feature: str) -> str:
        """Return the generated name of a feature."""
        return f"{self._prefix}_f{list(self.spec.features).index(feature)}"


def build_rows(spec: ViewSpec, table: str, time: str | None) -> exp.Select:
    """Return each row's keys, named like those of the events, and its `cutoff`.

    An event is visible if it is known before the cutoff.
    """
    if spec.time and time is None:
        raise ValueError(f"the view {spec.name!r} needs the time of each row")
    at = to_microseconds(time) if spec.time and time else exp.Literal.number(1)
    return exp.select(
        *(quote_column(key.name).as_(name_column(spec, key.column)) for key in spec.keys),
        (at + int(spec.inclusive)).as_("cutoff"),
    ).from_(quote_table(table).as_("main_rows"))
