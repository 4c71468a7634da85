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

Version 6 joined records on read. `backfill_counts` counts its rows once.

Version 7 had no namespaces. Its rows keep their keys.

Version 8 had no served features. Their tables start empty.

Version 9 had no audit log. It starts empty.

Version 10 did not link subjects to requests. Its unkeyed digests of users stay in `visit`.

Version 11 had no pair log or counts by true class. They start with the next prediction.

Version 12 had no recorded inputs. Their tables start empty.

Version 13 had no archive. Its tables start empty.

Version 14 had no scopes. Its labels and events count for every deployment.
"""

# ruff: noqa: S608 - all statements are built from constants

import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any

from sluice_ledger.aggregate.commit_rows import (
    ExistingRows,
    KpiEventValue,
    LedgerPosition,
    RowKey,
)
from sluice_ledger.aggregate.tally import Tally
from sluice_ledger.records import SHARED
from sluice_ledger.sqlite.lookup import ANSWER_COLUMNS, DAY, TICK, Parsers, parse_answer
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
from sluice_ledger.sqlite.write import SqliteWriter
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

_ROWS = "prediction LEFT JOIN tag USING (sequence)"
_BLOCKS = "block LEFT JOIN block_tag USING (sequence)"
_COHORTS = f"""
INSERT INTO cohort
SELECT MAX(sequence), tick, deployment, revision, SUM(answers), seen FROM (
    SELECT sequence, {TICK.format("prediction")} AS tick, deployment, revision, 1 AS answers,
           COALESCE(seen, 0) AS seen
    FROM {_ROWS} WHERE NOT mirrored
    UNION ALL
    SELECT sequence, {TICK.format("block")}, deployment, revision, 1, COALESCE(seen, 0)
    FROM {_BLOCKS} WHERE NOT mirrored
    UNION ALL
    SELECT sequence + 1, {TICK.format("block")}, deployment, revision, size - 1, COALESCE(later, 0)
    FROM {_BLOCKS} WHERE NOT mirrored AND size > 1
) GROUP BY deployment, revision, tick, seen
"""
_SEGMENT_COHORTS = f"""
INSERT INTO segment_cohort
SELECT tick, deployment, revision, tick, seen, key, segment, COUNT(*), 0, 0, x'' FROM (
    SELECT {TICK.format("prediction")} AS tick, deployment, revision, seen, key, value AS segment
    FROM {_ROWS} CROSS JOIN json_each(segments) WHERE NOT mirrored
    UNION ALL
    SELECT {TICK.format("block")}, deployment, revision, IIF(name.key = 0, seen, later),
           names.key, name.value
    FROM {_BLOCKS} CROSS JOIN json_each(segments) AS names CROSS JOIN json_each(names.value) AS name
    WHERE NOT mirrored
) GROUP BY deployment, revision, tick, seen, key, segment
"""
_AGREEMENT = """
INSERT INTO agreed
SELECT MAX(one.sequence, two.sequence), deployment, one.revision, two.revision,
       one.prediction = two.prediction, one.prediction <> two.prediction
FROM prediction AS one CROSS JOIN prediction AS two INDEXED BY prediction_key
USING (request_id, row, deployment) WHERE one.revision < two.revision
"""
_BEFORE_CORRECTION = """COALESCE((
    SELECT before FROM correction AS later
    WHERE later.request_id = label.request_id AND later.row = label.row
      AND later.sequence > {0}.sequence
    ORDER BY later.sequence LIMIT 1
), label)"""
_UNUSED = ", NULL" * 7
_HISTORY = f"""
SELECT request_id, row, sequence, {TICK.format("prediction")}, 'prediction', {ANSWER_COLUMNS}
FROM (SELECT request_id, row FROM label UNION SELECT request_id, row FROM event)
CROSS JOIN prediction USING (request_id, row) LEFT JOIN tag USING (sequence)
UNION ALL
SELECT request_id, row, sequence, {TICK.format("label")}, 'label',
       {_BEFORE_CORRECTION.format("label")}, NULL{_UNUSED}
FROM label
UNION ALL
SELECT request_id, row, correction.sequence, {TICK.format("correction")}, 'correction',
       {_BEFORE_CORRECTION.format("correction")}, NULL{_UNUSED}
FROM correction CROSS JOIN label USING (request_id, row) WHERE correction.sequence > label.sequence
UNION ALL
SELECT request_id, row, sequence, {TICK.format("event")}, 'event', name, value{_UNUSED} FROM event
ORDER BY 1, 2, 3
"""
"""The records of each row in the order of their arrival, and the values that labels then had."""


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


def backfill_counts(connection: sqlite3.Connection, parsers: Parsers) -> None:
    """Fill the empty tables of counts. The numbers of unlabelled pairs are already there.

    A file before version 7 does not record where its commits ended, and a gate may hold any of them
    as its cursor. Each record is therefore counted as a commit of its own, at its original number
    and tick. SQL counts what depends only on predictions. `Tally` replays the rows that have a
    label or an event.
    """
    for statement in (_COHORTS, _SEGMENT_COHORTS, _AGREEMENT):
        connection.execute(statement)
    writer = SqliteWriter(connection)
    for key, records in groupby(connection.execute(_HISTORY), lambda one: one[:2]):
        _replay(writer, RowKey(*key), records, ExistingRows(parsers=parsers))


def _replay(
    writer: SqliteWriter, key: RowKey, records: Iterable[Sequence[Any]], existing: ExistingRows
) -> None:
    answers = existing.answers[key] = {}
    for _, _, sequence, tick, kind, text, *rest in records:
        if kind == "prediction" and not (existing.labels or existing.events_about):
            answers[text] = parse_answer(rest)
            continue
        tally = Tally(existing, sequence, log_start=sequence)
        if kind == "prediction":
            tally.join_prediction(key, text, parse_answer(rest))
            answers[text] = parse_answer(rest)
        elif kind == "label":
            tally.count_label(key, SHARED, text)
        elif kind == "correction":
            tally.count_correction(key, SHARED, text)
        else:
            tally.count_event(KpiEventValue(key, text, rest[0]))
        tally.rows.waiting.clear()
        tally.rows.segments.waiting.clear()
        writer.write_counts(tally.rows, LedgerPosition(sequence, DAY, tick))
