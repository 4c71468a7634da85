"""Daily table partitions, which are created in advance and dropped when they expire."""

import re
from datetime import date, datetime, timedelta

from sqlalchemy import Connection, column, delete, table, text

DAYS_AHEAD = 3
PARTITIONED = (
    *("prediction", "label", "event", "subject", "paired", "arm", "kpi"),
    *("cohort", "labelled", "worth", "said", "agreed", "labelled_answer"),
    *("segment_cohort", "segment_paired", "row_subject", "pair_log", "labelled_class"),
)
BY_ROW = (
    "waiting",
    "conflict",
    "erased",
    "class",
    "segment_waiting",
    "visit",
    "claim",
    "subject_key",
)
_NAME = re.compile(r"(?P<table>[a-z_]+)_(?P<day>\d{8})")
_PARTITIONS = """
SELECT child.relname FROM pg_inherits
JOIN pg_class AS child ON child.oid = inhrelid
WHERE inhparent = to_regclass(:table)
"""


def make_days(connection: Connection, today: date) -> None:
    """Create any missing partitions for today and the next `DAYS_AHEAD` days."""
    wanted = [today + timedelta(days=ahead) for ahead in range(DAYS_AHEAD + 1)]
    for parent in PARTITIONED:
        there = list_days(connection, parent)
        for day in wanted:
            if day not in there:
                make_partition(connection, parent, day)


def drop_days(connection: Connection, before: date) -> tuple[date, ...]:
    """Drop the partitions and rows of all earlier days, and return the dropped days."""
    dropped = set()
    for parent in PARTITIONED:
        for day in list_days(connection, parent):
            if day < before:
                connection.execute(text(f"DROP TABLE {name_partition(parent, day)}"))
                dropped.add(day)
    for name in BY_ROW:
        rows = table(name, column("day"))
        connection.execute(delete(rows).where(rows.c.day < before))
    if dropped:
        connection.execute(text("UPDATE arrival SET has_dropped_days = true"))
    return tuple(sorted(dropped))


def has_dropped_days(connection: Connection) -> bool:
    """Return whether any day has expired since the upgrade to version 13."""
    return bool(connection.execute(text("SELECT has_dropped_days FROM arrival")).scalar_one())


def list_days(connection: Connection, parent: str) -> set[date]:
    """Return the days for which a table has a partition."""
    names = connection.execute(text(_PARTITIONS), {"table": parent}).scalars()
    found = (_NAME.fullmatch(name) for name in names)
    return {_day(match["day"]) for match in found if match}


def make_partition(connection: Connection, parent: str, day: date) -> None:
    """Create the partition for one table and day."""
    after = day + timedelta(days=1)
    connection.execute(
        text(
            f"CREATE TABLE {name_partition(parent, day)} PARTITION OF {parent}"
            f" FOR VALUES FROM ('{day}') TO ('{after}')"
        )
    )


def name_partition(parent: str, day: date) -> str:
    """Return the name of a table's partition."""
    return f"{parent}_{day:%Y%m%d}"


def _day(digits: str) -> date:
    return datetime.strptime(digits, "%Y%m%d").date()  # noqa: DTZ007 - a day has no zone
