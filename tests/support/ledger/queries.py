"""Builds one query of every type, so that tests cover a new type automatically."""

from dataclasses import fields
from typing import Any

from sluice_ledger.queries import QUERIES, OfCohort
from sluice_ledger.records import Score

_DEFAULTS = {
    "deployment": "churn",
    "stable": "churn-a",
    "candidate": "churn-b",
    "revision": "churn-b",
    "defined_by": "churn-b",
    "columns": ("town",),
    "name": "purchase",
    "request": "r1",
    "score": Score.NUMBER,
    "edges": (0.5, 1.5),
    "maturity_seconds": 20.0,
    "since": 0,
    "label": "1",
    "users_since": 0,
    "other": "churn-a",
    "until": 10**12,
}


def build_queries(cursor: int = 0, tick: int = 0, **changes: Any):
    """Return every type of query. `tick` is the cursor of the queries with a maturity."""
    queries = []
    for kind in QUERIES:
        values = {**_DEFAULTS, "cursor": tick if issubclass(kind, OfCohort) else cursor, **changes}
        names = {one.name for one in fields(kind)}
        queries.append(kind(**{name: values[name] for name in names & values.keys()}))
    return queries
