"""Erases all data about a subject, and writes tombstones so that its requests stay erased.

Aggregates are kept, because counts do not identify anyone. Served features are also found by the
value of an entity key.
"""

from collections.abc import Sequence
from datetime import date

from sqlalchemy import Connection, text

from sluice_ledger.aggregate.commit_rows import Answer, CommitRows, RowKey
from sluice_ledger.aggregate.segment_sums import add_waiting
from sluice_ledger.aggregate.tally import find_pairs, identify_pair
from sluice_ledger.batch import ErasureResult, digest_user, sha256_digest
from sluice_ledger.namespaces import KeyResolver
from sluice_ledger.postgres.lookup import parse_answer
from sluice_ledger.postgres.write import PostgresWriter
from sluice_ledger.served_rows import digest_entity

_REQUESTS = """
SELECT request_id FROM subject WHERE subject = ANY(CAST(:subjects AS bytea[]))
UNION SELECT request_id FROM review_subject WHERE subject = ANY(CAST(:subjects AS bytea[]))
"""
_VISITS = "DELETE FROM visit WHERE subject = ANY(CAST(:subjects AS bytea[]))"
_PREDICTIONS = """
DELETE FROM prediction WHERE request_id = ANY(CAST(:requests AS text[]))
RETURNING request_id, row_index, revision, deployment, prediction, mirrored, day, tick,
          confidence, at, seen, segments
"""
_LABELS = """
DELETE FROM label WHERE request_id = ANY(CAST(:requests AS text[])) RETURNING request_id, row_index
"""
_EVENTS = "DELETE FROM event WHERE request_id = ANY(CAST(:requests AS text[]))"
_CONFLICTS = "DELETE FROM conflict WHERE request_id = ANY(CAST(:requests AS text[]))"
_SUBJECTS = "DELETE FROM subject WHERE request_id = ANY(CAST(:requests AS text[]))"
_LABELLED_ANSWERS = "DELETE FROM labelled_answer WHERE request_id = ANY(CAST(:requests AS text[]))"
_REVIEWS = """
DELETE FROM review WHERE request_id = ANY(CAST(:requests AS text[])) RETURNING request_id
"""
ERASE_SERVED = """
DELETE FROM served_row WHERE request_id = ANY(CAST(:requests AS text[]))
   OR (entities IS NOT NULL AND string_to_array(entities, ' ') @> ARRAY[CAST(:entity AS text)])
"""
_TOMBSTONES = """
INSERT INTO erased SELECT request, :day FROM unnest(CAST(:digests AS bytea[])) AS asked (request)
ON CONFLICT DO NOTHING
"""


def erase(connection: Connection, subject: str, day: date, keys: KeyResolver) -> ErasureResult:
    """Erase all data about a subject. The caller must hold the writer lock."""
    # model servers send the digest of a user as the subject, and other clients send the key itself
    subjects = {"subjects": [sha256_digest(subject), sha256_digest(digest_user(subject))]}
    requests = list(connection.execute(text(_REQUESTS), subjects).scalars())
    connection.execute(text(_VISITS), subjects)
    keys.keep_holders(requests)
    asked = {"requests": requests}
    answers, labelled = _delete_rows(connection, requests)
    events = connection.execute(text(_EVENTS), asked).rowcount
    for statement in (_CONFLICTS, _SUBJECTS, _LABELLED_ANSWERS):
        connection.execute(text(statement), asked)
    reviewed = list(connection.execute(text(_REVIEWS), asked).scalars())
    served = connection.execute(text(ERASE_SERVED), {**asked, "entity": digest_entity(subject)})
    # A resubmitted review row could be stored forever, so its tombstone never expires.
    for gone, since in ((reviewed, date.max), (requests, day)):
        digests = [sha256_digest(request) for request in gone]
        connection.execute(text(_TOMBSTONES), {"day": since, "digests": digests})
    PostgresWriter(connection, day).write_waiting(_drop_waiting_pairs(answers, labelled))
    return ErasureResult(
        requests=len(requests),
        predictions=sum(len(by) for by in answers.values()),
        labels=len(labelled),
        events=events,
        reviews=len(reviewed),
        served_rows=served.rowcount,
    )


def _delete_rows(
    connection: Connection, requests: Sequence[str]
) -> tuple[dict[RowKey, dict[str, Answer]], set[RowKey]]:
    asked = {"requests": list(requests)}
    answers: dict[RowKey, dict[str, Answer]] = {}
    for request, row, revision, *rest in connection.execute(text(_PREDICTIONS), asked):
        answers.setdefault(RowKey(request, row), {})[revision] = parse_answer(rest)
    labelled = {RowKey(request, row) for request, row in connection.execute(text(_LABELS), asked)}
    return answers, labelled


def _drop_waiting_pairs(
    answers: dict[RowKey, dict[str, Answer]], labelled: set[RowKey]
) -> CommitRows:
    rows = CommitRows()
    for key in answers.keys() - labelled:
        for two in find_pairs(answers[key]):
            pair, day = identify_pair(two)
            rows.waiting[pair, day] -= 1
            add_waiting(rows.segments, two, day, -1)
    return rows
