"""Loads the stored data for the rows that incoming records refer to, using key lookups only."""
# ruff: noqa: S608 - all statements are built from constants

from collections.abc import Collection, Iterable, Sequence
from itertools import chain
from typing import Any

from sqlalchemy import Connection, text

from sluice_ledger.aggregate.commit_rows import (
    Answer,
    ExistingRows,
    KpiEventValue,
    LabelKey,
    LedgerPosition,
    RowKey,
)
from sluice_ledger.batch import RecordBatch
from sluice_ledger.label_parser import LabelParser, parser_for
from sluice_ledger.postgres.request_index import LOCATED, RequestIndex
from sluice_ledger.records import Target
from sluice_ledger.scopes import covers
from sluice_ledger.segments import parse_tags
from sluice_ledger.snapshot import Rows
from sluice_ledger.ticks import TICK_SECONDS

_OF_REQUESTS = f"""{LOCATED} CROSS JOIN LATERAL (
    SELECT * FROM {{0}} WHERE request_id = asked_request {{1}}
    AND day = asked_day AND day = ANY(CAST(:days AS date[])) OFFSET 0
) AS stored"""
"""`:days` keeps other partitions out of the plan, and `OFFSET 0` fixes the order of the join."""
_OF_ROWS = _OF_REQUESTS.format("{}", "AND row_index = asked_row")
_ANSWERS = f"""
SELECT request_id, row_index, revision, deployment, prediction, mirrored, day,
       CASE WHEN tick > 0 THEN tick
            ELSE floor(LEAST(GREATEST(at / {TICK_SECONDS}, 0), (SELECT begun FROM arrival)))::bigint
       END,
       confidence, at, seen, sequence, segments
FROM {_OF_ROWS.format("prediction")}
"""
_LABELS = f"SELECT request_id, row_index, deployment, label FROM {_OF_ROWS.format('label')}"
_HOLDERS = f"""
SELECT DISTINCT request_id, namespace
FROM {_OF_REQUESTS.format("prediction", "")} JOIN deployment_owner USING (deployment)
"""
_REVIEWS = """
SELECT request_id, row_index, deployment, reason, label
FROM unnest(CAST(:requests AS text[]), CAST(:rows AS integer[])) AS asked (request_id, row_index)
JOIN review USING (request_id, row_index)
"""
_EVENTS_ABOUT = f"""
SELECT event_id, request_id, row_index, name, value, deployment FROM {_OF_ROWS.format("event")}
"""
_EVENTS = """
SELECT event_id, request_id, row_index, name, value, deployment
FROM unnest(CAST(:events AS text[])) AS asked (event_id) JOIN event USING (event_id)
"""
_TARGETS = """
SELECT deployment, revision, classes, are_texts
FROM target WHERE deployment = ANY(:deployments)
"""
_LATEST_WORDS = """
SELECT deployment, revision, latest.prediction
FROM unnest(CAST(:deployments AS text[]), CAST(:revisions AS text[]))
    AS asked (deployment, revision)
CROSS JOIN LATERAL (
    SELECT prediction FROM said
    WHERE said.deployment = asked.deployment AND said.revision = asked.revision
    ORDER BY sequence DESC LIMIT 1000
) AS latest
"""
DECLARE = """
INSERT INTO target VALUES (:deployment, :revision, :classes, :are_texts)
ON CONFLICT (deployment, revision) DO UPDATE
SET classes = excluded.classes, are_texts = excluded.are_texts
"""
LOCK_WRITER = "SELECT last, write_day, tick, log_start FROM arrival FOR UPDATE"


def lock_writer(connection: Connection) -> LedgerPosition:
    """Take the writer lock until the transaction ends, and return the ledger's position."""
    return LedgerPosition(*connection.execute(text(LOCK_WRITER)).one())


def load_existing_rows(
    connection: Connection, batches: Sequence[RecordBatch], index: RequestIndex
) -> ExistingRows:
    """Load all stored data that is needed to process these batches."""
    records = [one for batch in batches for one in batch.records]
    requests = {one.request_id for one in records}
    stored = index.find_stored(requests)
    keys = {RowKey(one.request_id, one.row) for one in records if one.request_id in stored}
    labelled = {RowKey(one.request_id, one.row) for batch in batches for one in batch.labels}
    answers, labels, events = index.select_rows(keys, _ANSWERS, _LABELS, _EVENTS_ABOUT)
    found = ExistingRows(answers=_group_answers(answers))
    for one in labels:
        found.add_label(*one)
    _load_events(connection, found, batches, events)
    if labelled or found.labels:
        _load_reviews(connection, found, labelled | found.labels.keys())
        found.parsers = _load_label_parsers(connection, batches, found)
    if labelled:
        _load_words(connection, batches, found)
    return found


def load_holders(index: RequestIndex, requests: Collection[str]) -> Rows:
    """Return the requests that have predictions, with the namespaces of those."""
    return index.select_rows(((one, 0) for one in index.find_stored(requests)), _HOLDERS)[0]


def _group_answers(rows: Rows) -> dict[RowKey, dict[str, Answer]]:
    """Group predictions by row and revision."""
    found: dict[RowKey, dict[str, Answer]] = {}
    for request_id, row, revision, *rest in rows:
        found.setdefault(RowKey(request_id, row), {})[revision] = parse_answer(rest)
    return found


def parse_answer(columns: Sequence[Any]) -> Answer:
    """Return the prediction whose columns are given in the order of the fields of `Answer`."""
    return Answer._make((*columns[:-1], parse_tags(columns[-1])))


def _load_reviews(connection: Connection, found: ExistingRows, keys: set[RowKey]) -> None:
    """Load the rows that are in the review queue. Their labels outlive the retention period."""
    values = {"requests": [key.request_id for key in keys], "rows": [key.row for key in keys]}
    for request, row, deployment, reason, label in connection.execute(text(_REVIEWS), values):
        found.add_review(key := LabelKey(request, row, deployment), reason, label)
        has_label = any(
            covers(one, deployment) for one in found.labels.get(RowKey(request, row), ())
        )
        if label is not None and not has_label and key not in found.drawn:
            found.add_label(*key, label)


def _load_events(
    connection: Connection,
    found: ExistingRows,
    batches: Sequence[RecordBatch],
    about: Iterable[Sequence[Any]],
) -> None:
    """Add the stored events that are resubmitted, and those `about` the same rows."""
    ids = [one.event_id for batch in batches for one in batch.events]
    again = connection.execute(text(_EVENTS), {"events": ids}) if ids else ()
    for row in chain(again, about):
        event_id, request, index, *rest = row
        found.add_event(event_id, KpiEventValue(RowKey(request, index), *rest))


def _load_label_parsers(
    connection: Connection, batches: Sequence[RecordBatch], found: ExistingRows
) -> dict[tuple[str, str], LabelParser]:
    """Load the label parsers of all revisions of the deployments that predict these rows."""
    asked = {one.deployment for batch in batches for one in batch.predictions}
    for by in found.answers.values():
        asked |= {answer.deployment for answer in by.values()}
    if not asked:
        return {}
    rows = connection.execute(text(_TARGETS), {"deployments": list(asked)})
    return {
        (deployment, revision): parser_for(
            Target(
                deployment=deployment,
                revision=revision,
                classes=tuple(classes),
                are_texts=are_texts,
            )
        )
        for deployment, revision, classes, are_texts in rows
    }


def _load_words(
    connection: Connection, batches: Sequence[RecordBatch], found: ExistingRows
) -> None:
    """Load the recent predictions of the involved revisions that have no declared classes."""
    undeclared = found.list_undeclared(one for batch in batches for one in batch.predictions)
    found.words = {by: set() for by in undeclared}
    if undeclared:
        deployments, revisions = zip(*undeclared, strict=True)
        values = {"deployments": list(deployments), "revisions": list(revisions)}
        for deployment, revision, word in connection.execute(text(_LATEST_WORDS), values):
            found.words[deployment, revision].add(word)
