"""Daily table partitions, which are created in advance and dropped when they expire.

A reader such as `pg_dump` can keep the tables open for hours, and writers queue behind a statement
that waits for it. Maintenance therefore leaves whatever it cannot lock for its next run.
"""
# ruff: noqa: S608 - all statements are built from constants

import re
from datetime import date, timedelta

from sqlalchemy import Connection, text

from sluice_ledger.postgres.engine import try_lock
from sluice_ledger.postgres.lookup import lock_writer

DAYS_AHEAD = 3
PARTITIONED = (
    *("prediction", "label", "event", "subject", "paired", "arm", "kpi"),
    *("cohort", "labelled", "worth", "said", "agreed", "labelled_answer"),
    *("segment_cohort", "segment_paired", "row_subject", "pair_log", "labelled_class"),
)
_SMALL = ("waiting", "class", "segment_waiting", "subject_key")
"""Unpartitioned tables with few rows, which expire together with the partitions of their day."""
LARGE = ("conflict", "erased", "visit", "claim")
"""Unpartitioned tables that can have millions of rows a day."""
ROWS_AT_ONCE = 10_000
_NAME = re.compile(r"(?P<table>[a-z_]+)_(?P<day>\d{8})")
_PARTITIONS = """
SELECT child.relname FROM pg_inherits
JOIN pg_class AS child ON child.oid = inhrelid
WHERE inhparent = to_regclass(:table)
"""
_EXISTING = "SELECT one FROM unnest(CAST(:names AS text[])) AS one WHERE to_regclass(one) > 0"


def make_days(connection: Connection, today: date, ahead: int = DAYS_AHEAD) -> None:
    """Create any missing partitions for today and, if that needs no waiting, for the days ahead."""
    wanted = {today + timedelta(days=one) for one in range(ahead + 1)}
    missing = [(one, day) for one in PARTITIONED for day in wanted - list_days(connection, one)]
    is_free = bool(missing) and try_lock(connection, PARTITIONED, "SHARE UPDATE EXCLUSIVE")
    for parent, day in missing:
        if is_free or day == today:
            make_partition(connection, parent, day)


def list_expired_days(connection: Connection, first_day: date) -> list[date]:
    """Return the earlier days that have any partition, oldest first."""
    days = {day for parent in PARTITIONED for day in list_days(connection, parent)}
    return sorted(day for day in days if day < first_day)


def drop_day(connection: Connection, day: date) -> bool:
    """Drop the partitions of the oldest day. Return False if they are being read."""
    names = [name_partition(parent, day) for parent in PARTITIONED]
    partitions = connection.execute(text(_EXISTING), {"names": names}).scalars().all()
    if not try_lock(connection, (*PARTITIONED, *partitions), "ACCESS EXCLUSIVE"):
        return False
    connection.execute(text(f"DROP TABLE IF EXISTS {', '.join(names)}"))
    delete_counts(connection, day + timedelta(days=1))
    connection.execute(text("UPDATE arrival SET has_dropped_days = true"))
    return True


def delete_counts(connection: Connection, first_day: date) -> None:
    """Delete the rows of earlier days from the small tables."""
    for table in _SMALL:
        connection.execute(text(f"DELETE FROM {table} WHERE day < :day"), {"day": first_day})


def delete_some_rows(connection: Connection, table: str, first_day: date) -> bool:
    """Delete rows of earlier days from a large table, and return whether more may remain.

    The search can read the whole table, so the writer lock is taken only afterwards.
    """
    expired = f"FROM {table} WHERE day < :day"
    search = text(f"SELECT CAST(ctid AS text) {expired} LIMIT {ROWS_AT_ONCE}")
    if found := connection.execute(search, {"day": first_day}).scalars().all():
        lock_writer(connection)
        delete = text(f"DELETE {expired} AND ctid = ANY(CAST(:found AS tid[]))")
        connection.execute(delete, {"day": first_day, "found": found})
    return len(found) == ROWS_AT_ONCE


def has_dropped_days(connection: Connection) -> bool:
    """Return whether any day has expired since the upgrade to version 13."""
    return bool(connection.execute(text("SELECT has_dropped_days FROM arrival")).scalar_one())


def list_days(connection: Connection, parent: str) -> set[date]:
    """Return the days for which a table has a partition."""
    names = connection.execute(text(_PARTITIONS), {"table": parent}).scalars()
    found = (_NAME.fullmatch(name) for name in names)
    return {_day(match["day"]) for match in found if match}


def make_partition(connection: Connection, parent: str, day: date) -> None:
    """Create the partition for one table and day. `PARTITION OF` would wait for all readers."""
    name, after = name_partition(parent, day), day + timedelta(days=1)
    connection.exec_driver_sql(
        f"CREATE TABLE {name} (LIKE {parent} INCLUDING ALL EXCLUDING INDEXES);"
        f"ALTER TABLE {parent} ATTACH PARTITION {name} FOR VALUES FROM ('{day}') TO ('{after}')"
    )


def name_partition(parent: str, day: date) -> str:
    """Return the name of a table's partition."""
    return f"{parent}_{day:%Y%m%d}"


def _day(digits: str) -> date:
    return date(int(digits[:4]), int(digits[4:6]), int(digits[6:]))
