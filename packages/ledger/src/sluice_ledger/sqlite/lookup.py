"""Loads the stored data for the rows that incoming records refer to, using key lookups only."""
# ruff: noqa: S608 - all statements are built from constants

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from datetime import date
from itertools import chain
from typing import Any

from sluice_ledger.aggregate.commit_rows import (
    Answer,
    ExistingRows,
    KpiEventValue,
    LabelKey,
    RowKey,
    build_answer,
    build_key,
)
from sluice_ledger.batch import RecordBatch
from sluice_ledger.label_parser import LabelParser
from sluice_ledger.records import Score
from sluice_ledger.segments import parse_tags
from sluice_ledger.sqlite.predictions import insert_values, read_latest, unpack_blocks

DAY = date.min
"""SQLite keeps records forever, so all of them belong to one day."""
CREATE_WANTED = "CREATE TEMP TABLE wanted (request TEXT, start INTEGER, stop INTEGER)"
TICK = "(SELECT tick FROM moment WHERE earliest <= {0}.sequence ORDER BY earliest DESC LIMIT 1)"
"""The SQL for the arrival tick of a table's row."""
_WANTED = "wanted CROSS JOIN {0} ON request_id = request AND {1} >= start AND {1} < stop"
ANSWER_COLUMNS = f"""
revision, deployment, prediction, mirrored, {TICK.format("prediction")}, COALESCE(seen, 0),
segments, confidence, prediction.sequence
"""
_ANSWERS = f"""
SELECT request_id, row, {ANSWER_COLUMNS}
FROM {_WANTED.format("prediction", "row")} LEFT JOIN tag USING (sequence)
"""
_LABELS = f"SELECT request_id, row, deployment, label FROM {_WANTED.format('label', 'row')}"
_REVIEWS = f"""
SELECT request_id, row_index, deployment, reason, label FROM {_WANTED.format("review", "row_index")}
"""
_EVENTS = "SELECT event_id, request_id, row, name, value, deployment FROM"
_EVENTS_ABOUT = f"{_EVENTS} {_WANTED.format('event', 'row')}"
_EVENT = f"{_EVENTS} event WHERE event_id = ?"
_LATEST_WORDS = 1000
Parsers = Mapping[tuple[str, str], LabelParser]


def load_for_batches(
    connection: sqlite3.Connection, batches: Sequence[RecordBatch], parsers: Parsers
) -> ExistingRows:
    """Load all stored data that is needed to process these batches."""
    predictions = [one for batch in batches for one in batch.predictions]
    labels = [one for batch in batches for one in batch.labels]
    events = [one for batch in batches for one in batch.events]
    spans = [(one.request_id, one.row, one.row + 1) for batch in batches for one in batch.records]
    found = load_rows(connection, dict.fromkeys(spans), parsers)  # sorts faster than a set
    for one in events:
        _add_events(found, connection.execute(_EVENT, (one.event_id,)))
    for by in found.list_undeclared(predictions) if labels else ():
        values = {"deployment": by[0], "revision": by[1], "most": _LATEST_WORDS}
        found.words[by] = set(read_latest(connection, Score.NUMBER, values))
    return found


def parse_answer(columns: Sequence[Any]) -> Answer:
    """Return the prediction that `ANSWER_COLUMNS` selects after the revision."""
    deployment, prediction, mirrored, tick, seen, segments, confidence, sequence = columns
    tags = segments and parse_tags(segments)
    fields = deployment, prediction, mirrored, DAY, tick, confidence, 0.0, seen, sequence, tags
    return build_answer(fields)


def load_rows(
    connection: sqlite3.Connection, spans: Iterable[tuple[str, int, int]], parsers: Parsers
) -> ExistingRows:
    """Load the records of each span, which is a request ID and a range of its rows."""
    connection.execute("DELETE FROM wanted")
    # In the order of the indexes, consecutive lookups read the same pages.
    insert_values(connection, "wanted", 3, list(chain.from_iterable(_merge_spans(spans))))
    unpack_blocks(connection)
    found = ExistingRows(parsers=parsers)
    for one in connection.execute(_ANSWERS).fetchall():
        found.answers.setdefault(build_key(one[:2]), {})[one[2]] = parse_answer(one[3:])
    for one in connection.execute(_LABELS):
        found.add_label(*one)
    for *key, reason, label in connection.execute(_REVIEWS):
        found.add_review(LabelKey(*key), reason, label)
    _add_events(found, connection.execute(_EVENTS_ABOUT))
    return found


def _merge_spans(spans: Iterable[tuple[str, int, int]]) -> list[tuple[str, int, int]]:
    """Sort spans, and join the adjacent ones."""
    merged: list[tuple[str, int, int]] = []
    for span in sorted(spans):
        if merged and merged[-1][2] == span[1] and merged[-1][0] == span[0]:
            merged[-1] = span[0], merged[-1][1], span[2]
        else:
            merged.append(span)
    return merged


def _add_events(found: ExistingRows, rows: Iterable[Sequence[Any]]) -> None:
    for event_id, request_id, row, *rest in rows:
        found.add_event(event_id, KpiEventValue(RowKey(request_id, row), *rest))
