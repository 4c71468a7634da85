"""Takes away everything about one subject, and remembers which requests must not come back.

What commits have summed up stays: a count names nobody.
"""

from collections import Counter
from collections.abc import Sequence
from datetime import date

from sqlalchemy import Connection, text

from sluice_ledger.batch import ErasureResult, sha256_digest
from sluice_ledger.postgres.aggregate import find_pairs, identify_pair
from sluice_ledger.postgres.commit_rows import Answer, RevisionPair, RowKey

_REQUESTS = """
SELECT request_id FROM subject WHERE subject = :subject
UNION SELECT request_id FROM review_subject WHERE subject = :subject
"""
_PREDICTIONS = """
DELETE FROM prediction WHERE request_id = ANY(CAST(:requests AS text[]))
RETURNING request_id, row_index, revision, deployment, prediction, mirrored, day, tick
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
_TOMBSTONES = """
INSERT INTO erased SELECT request, :day FROM unnest(CAST(:digests AS bytea[])) AS asked (request)
ON CONFLICT DO NOTHING
"""
_WAITING = """
UPDATE waiting SET pairs = pairs - :pairs
WHERE deployment = :deployment AND first = :first AND second = :second AND day = :day
"""


def erase(connection: Connection, subject: bytes, day: date) -> ErasureResult:
    """Erase what is known about a subject; the caller holds the lock of the writer."""
    requests = list(connection.execute(text(_REQUESTS), {"subject": subject}).scalars())
    asked = {"requests": requests}
    answers, labelled = _delete_rows(connection, requests)
    events = connection.execute(text(_EVENTS), asked).rowcount
    for statement in (_CONFLICTS, _SUBJECTS, _LABELLED_ANSWERS):
        connection.execute(text(statement), asked)
    reviewed = list(connection.execute(text(_REVIEWS), asked).scalars())
    # a row to review that came back could stay for good, so its tombstone does
    for gone, since in ((reviewed, date.max), (requests, day)):
        digests = [sha256_digest(request) for request in gone]
        connection.execute(text(_TOMBSTONES), {"day": since, "digests": digests})
    _drop_waiting_pairs(connection, answers, labelled)
    return ErasureResult(
        requests=len(requests),
        predictions=sum(len(by) for by in answers.values()),
        labels=len(labelled),
        events=events,
        reviews=len(reviewed),
    )


def _delete_rows(
    connection: Connection, requests: Sequence[str]
) -> tuple[dict[RowKey, dict[str, Answer]], set[RowKey]]:
    asked = {"requests": list(requests)}
    answers: dict[RowKey, dict[str, Answer]] = {}
    for request, row, revision, *rest in connection.execute(text(_PREDICTIONS), asked):
        answers.setdefault(RowKey(request, row), {})[revision] = Answer(*rest)
    labelled = {RowKey(request, row) for request, row in connection.execute(text(_LABELS), asked)}
    return answers, labelled


def _drop_waiting_pairs(
    connection: Connection, answers: dict[RowKey, dict[str, Answer]], labelled: set[RowKey]
) -> None:
    gone: Counter[tuple[RevisionPair, date]] = Counter(
        identify_pair(two)
        for key, by in answers.items()
        if key not in labelled
        for two in find_pairs(by)
    )
    for (pair, day), pairs in gone.items():
        values = {"day": day, **pair._asdict(), "pairs": pairs}
        connection.execute(text(_WAITING), values)
