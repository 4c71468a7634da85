"""Migrates an older SQLite file to the current schema version.

The migration runs in the transaction that opens the file, so a crash leaves the old version intact.
An older program that has the file open fails on its next write, because its sequence table is gone.
It keeps its records in its spool, so none bypasses the new tables.

Version 1 stored no arrival times. Its rows are assigned to ticks by their own timestamps, limited
to be no later than the clock and no earlier than the previous row.

Version 2 had no targets or corrections. Their tables start empty.

Version 3 had no monitoring data. Its labelled predictions are backfilled once.

Version 4 had no packed blocks. Its rows stay unpacked.

Version 5 had no segments or users. Its rows have no tags.

Version 6 joined records on read. `backfill.py` counts its rows once.

Version 7 had no namespaces. Its rows keep their keys.

Version 8 had no served features. Their tables start empty.

Version 9 had no audit log. It starts empty.

Version 10 did not link subjects to requests. Its unkeyed digests of users stay in `visit`.

Version 11 had no pair log or counts by true class. They start with the next prediction.

Version 12 had no recorded inputs. Their tables start empty.

Version 13 had no archive. Its tables start empty.

Version 14 had no scopes. Its labels and events count for every deployment.
"""

import sqlite3
from collections.abc import Iterator

from sluice_ledger.sqlite.schema import (
    TABLES,
    TO_VERSION_2,
    TO_VERSION_3,
    TO_VERSION_4,
    TO_VERSION_5,
    TO_VERSION_6,
    TO_VERSION_7,
    TO_VERSION_8,
    TO_VERSION_9,
    TO_VERSION_10,
    TO_VERSION_11,
    TO_VERSION_12,
    TO_VERSION_13,
    TO_VERSION_14,
    TO_VERSION_15,
    VERSION,
)
from sluice_ledger.ticks import TICK_SECONDS

_TO = {
    2: TO_VERSION_2,
    3: TO_VERSION_3,
    4: TO_VERSION_4,
    5: TO_VERSION_5,
    6: TO_VERSION_6,
    7: TO_VERSION_7,
    8: TO_VERSION_8,
    9: TO_VERSION_9,
    10: TO_VERSION_10,
    11: TO_VERSION_11,
    12: TO_VERSION_12,
    13: TO_VERSION_13,
    14: TO_VERSION_14,
    15: TO_VERSION_15,
}


def create_tables(connection: sqlite3.Connection) -> None:
    """Create the tables in an empty file."""
    for statement in split_statements(TABLES):
        connection.execute(statement)
    connection.execute(f"PRAGMA user_version = {VERSION}")


def migrate(connection: sqlite3.Connection, version: int, now: float) -> None:
    """Apply each migration from `version` to the current version, in order."""
    values = {"now": now, "seconds": TICK_SECONDS}
    for later in range(version + 1, VERSION + 1):
        for statement in split_statements(_TO[later]):
            connection.execute(statement, values if ":now" in statement else {})
    connection.execute(f"PRAGMA user_version = {VERSION}")


def split_statements(script: str) -> Iterator[str]:
    """Split a script into statements, because `executescript` would commit the transaction."""
    statement = ""
    for line in script.splitlines(keepends=True):
        statement += line
        if sqlite3.complete_statement(statement):
            yield statement
            statement = ""
