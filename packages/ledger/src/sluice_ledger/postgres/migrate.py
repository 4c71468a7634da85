"""Migrates a database to the current schema version.

Each version is a numbered SQL file in `migrations`. There are no downgrades. A migration runs in
the transaction that records it, so after a crash it is either complete or not applied at all.
"""

import re
from datetime import date
from importlib.resources import files

from sqlalchemy import Connection, text

from sluice_ledger.errors import StoreError
from sluice_ledger.postgres.partition import list_days, make_partition
from sluice_ledger.ticks import TICK_SECONDS

_LOCK = 0x534C5549  # advisory lock, so that only one replica migrates at a time
_TABLE = "CREATE TABLE IF NOT EXISTS ledger_version (version integer PRIMARY KEY)"
_FILE = re.compile(r"(\d{4})\.sql")

MONITORING_VERSION = 6
_FREELY = """
SET LOCAL statement_timeout = 0;
SET LOCAL enable_seqscan = on;
SET LOCAL enable_hashjoin = on;
SET LOCAL enable_mergejoin = on
"""
_BEGUN = "UPDATE arrival SET begun = :begun, tick = GREATEST(tick, :begun)"
_TICK = "floor(LEAST(GREATEST({at} / :seconds, 0), :begun))::bigint"
_ANSWERED = _TICK.format(at="answer.at")
_LABEL_KNOWN = _TICK.format(at="GREATEST(answer.at, label.at)")
_EVENT_KNOWN = _TICK.format(at="GREATEST(answer.at, MAX(event.at) OVER sofar)")
_COHORTS = """
INSERT INTO cohort
SELECT :day, last, {answered}, deployment, revision, COUNT(*)
FROM prediction AS answer CROSS JOIN arrival WHERE NOT mirrored GROUP BY 2, 3, 4, 5
"""
_LABELLED = """
INSERT INTO labelled
SELECT :day, last, {answered}, {known},
       answer.deployment, revision, COUNT(*), COUNT(*) FILTER (WHERE prediction <> label)
FROM prediction AS answer JOIN label USING (request_id, row_index) CROSS JOIN arrival
WHERE NOT mirrored GROUP BY 2, 3, 4, 5, 6
"""
_WORTH = """
INSERT INTO worth
SELECT :day, last, event.sequence, {answered}, {known},
       answer.deployment, revision, name, SUM(value) OVER sofar - value, SUM(value) OVER sofar
FROM prediction AS answer JOIN event USING (request_id, row_index) CROSS JOIN arrival
WHERE NOT mirrored
WINDOW sofar AS (
    PARTITION BY answer.request_id, answer.row_index, revision, name ORDER BY event.sequence
)
"""
_LABELLED_ANSWERS = """
INSERT INTO labelled_answer
SELECT GREATEST(answer.day, label.day), GREATEST(answer.sequence, label.sequence), request_id,
       row_index, answer.deployment, revision, prediction, confidence, answer.at, label
FROM prediction AS answer JOIN label USING (request_id, row_index) WHERE NOT mirrored;
INSERT INTO activity
SELECT deployment, revision, 'label', MAX(sequence) FROM labelled_answer GROUP BY 1, 2
"""
_STATEMENTS = (
    _BEGUN,
    _COHORTS.format(answered=_ANSWERED),
    _LABELLED.format(answered=_ANSWERED, known=_LABEL_KNOWN),
    _WORTH.format(answered=_ANSWERED, known=_EVENT_KNOWN),
)


def migrations() -> dict[int, str]:
    """Return the SQL of each schema version, in order."""
    folder = files("sluice_ledger.postgres") / "migrations"
    found = {entry.name: entry for entry in folder.iterdir() if _FILE.fullmatch(entry.name)}
    return {int(name[:4]): found[name].read_text(encoding="utf-8") for name in sorted(found)}


def migrate(connection: Connection) -> int:
    """Apply any missing migrations and return the previous version. This is idempotent.

    Raises:
        StoreError: A newer program wrote this database.
    """
    known = migrations()
    connection.execute(text("SELECT pg_advisory_xact_lock(:lock)"), {"lock": _LOCK})
    connection.execute(text(_TABLE))
    done = set(connection.execute(text("SELECT version FROM ledger_version")).scalars())
    if done - set(known):
        raise StoreError(
            f"the ledger database has schema version {max(done)}, but this version of Sluice"
            f" supports up to {max(known)}",
            hint="upgrade Sluice, or use another database",
            code="UnsupportedSchemaVersion",
        )
    for version in sorted(set(known) - done):
        connection.exec_driver_sql(known[version])
        connection.execute(
            text("INSERT INTO ledger_version VALUES (:version)"), {"version": version}
        )
    return max(done, default=0)


def backfill_aggregates(connection: Connection, day: date, begun: int) -> None:
    """Write the version 2 aggregates. Class and agreement counts start with the next record.

    The backfill runs once, in the migration's transaction, and reads each row once. With ten
    million rows, the service is unavailable for about a minute while clients buffer their records.
    Version 1 stored no arrival tick, so each row's own timestamp is used, capped at the time of the
    migration.

    Args:
        connection: A connection in the migration's transaction.
        day: The day under which the aggregates are stored.
        begun: The current tick.
    """
    connection.exec_driver_sql(_FREELY)
    values = {"day": day, "begun": begun, "seconds": TICK_SECONDS}
    for statement in _STATEMENTS:
        connection.execute(text(statement), values)


def backfill_labelled_answers(connection: Connection) -> None:
    """Backfill labelled predictions from before `MONITORING_VERSION`, each under its own day."""
    days = list_days(connection, "prediction") | list_days(connection, "label")
    for day in days - list_days(connection, "labelled_answer"):
        make_partition(connection, "labelled_answer", day)
    connection.exec_driver_sql(_FREELY)
    connection.exec_driver_sql(_LABELLED_ANSWERS)
