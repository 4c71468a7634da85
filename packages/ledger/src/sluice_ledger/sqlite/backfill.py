"""Computes the counts for the records of a file before version 7.

Such a file does not record where its commits ended, and a gate may hold any of them as its cursor.
Each record is therefore counted as a commit of its own, at its original number and tick. SQL counts
what depends only on predictions. `Tally` replays the rows that have a label or an event.
"""
# ruff: noqa: S608 - all statements are built from constants

import sqlite3
from collections.abc import Iterable, Sequence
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
from sluice_ledger.sqlite.write import SqliteWriter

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


def backfill_counts(connection: sqlite3.Connection, parsers: Parsers) -> None:
    """Fill the empty tables of counts. The numbers of unlabelled pairs are already there."""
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
