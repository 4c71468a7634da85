"""`MonitoringStore` in the SQL that SQLite and PostgreSQL have in common.

Each revision numbers its summaries in its own row of `activity`. A writer locks that row until it
commits, so the numbers are in commit order. The row is never deleted, so no number is reused.

An evicted `review` row is kept without its inputs. This prevents it from being queued again, and
still marks a reviewer's late label as a biased sample. Once the row has a label, resubmitting it
restores its inputs.
"""

from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, fields, replace
from typing import Any

from sluice_ledger.errors import RefusedError
from sluice_ledger.label_parser import LabelParser, spell_label
from sluice_ledger.monitoring import (
    DOCUMENT_DAYS,
    GROUP_BUCKETS,
    MAX_WAITING_REVIEWS,
    NO_DEPLOYMENT,
    PAGE_ROWS,
    SUMMARY_DAYS,
    Document,
    DocumentKey,
    LabelledAnswer,
    LabelledPage,
    ReviewPage,
    ReviewReason,
    ReviewRow,
    SummaryPage,
    SummaryRecord,
)
from sluice_ledger.namespaces import qualify, unqualify
from sluice_ledger.own_documents import GET_DOCUMENT, PUT_DOCUMENT
from sluice_ledger.paging import read_page
from sluice_ledger.segments import parse_tags
from sluice_ledger.served_rows import SERVED_DAYS
from sluice_ledger.snapshot import Execute, Rows
from sluice_ledger.sql_inputs import SqlInputs
from sluice_ledger.sql_served_rows import EXPIRE_SERVED, SqlServedRows
from sluice_ledger.subject_keys import load_keys
from sluice_ledger.validation import check_document, validate_records

DAY_SECONDS = 86_400
EXPIRED_AT_ONCE = 2000
"""Maximum number of expired rows that one transaction deletes."""

_NEXT_SUMMARY = """
INSERT INTO activity VALUES (:deployment, :revision, 'summary', 1, :now)
ON CONFLICT (deployment, revision, kind) DO UPDATE SET last = activity.last + 1, arrived = :now
RETURNING last
"""
_INSERT_SUMMARY = """
INSERT INTO summary VALUES (:deployment, :revision, :sequence, :summary_id, :now, :size, :body)
ON CONFLICT (summary_id, deployment, revision) DO NOTHING RETURNING sequence
"""
SUMMARIES = """
SELECT {columns} FROM summary
WHERE deployment = :deployment AND revision = :revision AND sequence > :cursor
ORDER BY sequence LIMIT :most
"""
LABELLED_ANSWERS = """
SELECT sequence, prediction, confidence, label, at, segments, (
    SELECT CASE WHEN reason = 'rollout' THEN inputs IS NOT NULL AND label IS NULL
        ELSE reason <> 'random' AND (inputs IS NOT NULL OR labelled_by <> '') END
    FROM review
    WHERE review.request_id = answer.request_id AND review.row_index = answer.row_index
      AND review.deployment = answer.deployment
), COALESCE(
    (SELECT subject FROM row_subject AS own
     WHERE own.request_id = answer.request_id AND own.row_index = answer.row_index LIMIT 1),
    (SELECT subject FROM subject AS own WHERE own.request_id = answer.request_id LIMIT 1)
), request_id, row_index
FROM labelled_answer AS answer
WHERE deployment = :deployment AND revision = :revision AND sequence > :cursor
ORDER BY sequence LIMIT :most
"""

_CREATE_DOCUMENT = """
INSERT INTO document VALUES (:kind, :deployment, :name, 1, :now, :body)
ON CONFLICT DO NOTHING RETURNING version
"""
_REPLACE_DOCUMENT = """
UPDATE document SET version = version + CAST(body <> :body AS integer), written = :now, body = :body
WHERE kind = :kind AND deployment = :deployment AND name = :name AND version = :version
RETURNING version
"""
_DELETE_DOCUMENT = """
DELETE FROM document WHERE kind = :kind AND deployment = :deployment AND name = :name
"""

REVIEW_COLUMNS = """
request_id, row_index, deployment, revision, inputs, prediction, confidence, reason, at, label,
labelled_by
"""
WAITING_REVIEWS = """
SELECT {columns} FROM review
WHERE deployment = :deployment AND sequence > :cursor AND inputs IS NOT NULL
  AND label IS NULL AND reason <> 'rollout'
ORDER BY sequence LIMIT :most
"""
LABELLED_REVIEWS = WAITING_REVIEWS.replace(
    "label IS NULL AND reason <> 'rollout'", "label IS NOT NULL"
)
_EVICT_REVIEWS = """
UPDATE review SET inputs = NULL
WHERE deployment = :deployment AND reason = :reason AND inputs IS NOT NULL AND label IS NULL
  AND sequence <= (
    SELECT sequence FROM review
    WHERE deployment = :deployment AND reason = :reason AND inputs IS NOT NULL AND label IS NULL
    ORDER BY sequence DESC LIMIT 1 OFFSET :most
  )
"""

_EXPIRE_SUMMARIES = """
DELETE FROM summary WHERE (deployment, revision, sequence) IN (
    SELECT deployment, revision, sequence FROM summary WHERE arrived < :before
    ORDER BY arrived LIMIT :most
)
RETURNING sequence
"""
_EXPIRE_DOCUMENTS = """
DELETE FROM document WHERE written < :before AND NOT EXISTS (
    SELECT 1 FROM activity
    WHERE activity.deployment = document.deployment AND activity.arrived >= :before
      AND (activity.revision = document.name OR document.kind IN ('state', 'retention'))
) AND NOT EXISTS (SELECT 1 FROM archive_file WHERE archive_file.name = document.name)
"""


class SqlMonitoring(SqlServedRows, SqlInputs):
    """A `MonitoringStore`, given transactions and the few statements that differ by database."""

    def append_summaries(self, summaries: Iterable[SummaryRecord]) -> int:
        """See `MonitoringStore.append_summaries`."""
        fit, refusals = validate_records(summaries)
        fit = self._with_keys(fit)
        # Lock revisions in a consistent order to prevent deadlocks.
        fit.sort(key=lambda one: (one.deployment, one.revision))
        with self._begin_write() as execute:
            new = self._insert_summaries(execute, fit)
        if refusals:
            raise RefusedError(self._name, refusals)
        return new

    def read_summaries(self, deployment: str, revision: str, cursor: int) -> SummaryPage:
        """See `MonitoringStore.read_summaries`."""
        asked = {"deployment": self._find_key(deployment), "revision": revision, "cursor": cursor}
        with self._begin_read() as execute:
            rows, last, has_more = read_page(execute, SUMMARIES, "body", asked)
        return SummaryPage(bodies=tuple(body for (body,) in rows), cursor=last, has_more=has_more)

    def read_activity(self, revisions: Sequence[tuple[str, str]]) -> Mapping[str, int]:
        """See `MonitoringStore.read_activity`."""
        activity = {revision: 0 for _, revision in revisions}
        keys = self._find_keys({name for name, _ in revisions})
        asked = sorted({(keys.get(name, name), revision) for name, revision in revisions})
        with self._begin_read() as execute:
            for revision, last in self._select_activity(execute, asked):
                activity[revision] += last
        return activity

    def read_labelled(self, deployment: str, revision: str, cursor: int) -> LabelledPage:
        """See `MonitoringStore.read_labelled`."""
        deployment = self._find_key(deployment)
        asked = {"deployment": deployment, "revision": revision, "cursor": cursor}
        with self._begin_read() as execute:
            found = execute(LABELLED_ANSWERS, {**asked, "most": PAGE_ROWS + 1})
            if not found:
                return LabelledPage(answers=(), cursor=cursor)
            parser = self._find_parser(execute, deployment, revision)
        rows, prefix = found[:PAGE_ROWS], qualify(self._namespace, "") if self._namespace else ""
        answers = tuple(
            LabelledAnswer(
                prediction=prediction,
                confidence=confidence,
                label=spell_label(prediction, label, parser),
                at=at,
                is_selected=bool(is_selected),
                segments=parse_tags(segments),
                group=digest[0] % GROUP_BUCKETS + 1 if digest else 0,
                key=(key[0].removeprefix(prefix), key[1]),
            )
            for _, prediction, confidence, label, at, segments, is_selected, digest, *key in rows
        )
        return LabelledPage(answers=answers, cursor=rows[-1][0], has_more=len(found) > len(rows))

    def get_document(self, key: DocumentKey) -> Document | None:
        """See `MonitoringStore.get_document`."""
        values = self._locate(key)
        with self._begin_read() as execute:
            rows = execute(GET_DOCUMENT, values)
            if key.is_private and rows:
                keys = load_keys(execute, self._secrets, may_write=False)
                rows = [(keys.decrypt(body), version) for body, version in rows]
        return next((Document(body=body, version=version) for body, version in rows), None)

    def put_document(self, key: DocumentKey, body: str, version: int | None = None) -> int | None:
        """See `MonitoringStore.put_document`."""
        check_document(self._name, key, body)
        statement = {None: PUT_DOCUMENT, 0: _CREATE_DOCUMENT}.get(version, _REPLACE_DOCUMENT)
        values = {**self._locate(key), "body": body, "version": version, "now": self._clock()}
        if key.is_private:
            with self._begin_subjects() as index:
                rows = index.execute(statement, {**values, "body": index.keys.encrypt(body)})
        else:
            with self._begin_write() as execute:
                rows = execute(statement, values)
        return int(rows[0][0]) if rows else None

    def delete_document(self, key: DocumentKey) -> None:
        """See `MonitoringStore.delete_document`."""
        values = self._locate(key)
        with self._begin_write() as execute:
            execute(_DELETE_DOCUMENT, values)

    def append_reviews(self, rows: Iterable[ReviewRow]) -> int:
        """See `MonitoringStore.append_reviews`."""
        fit, refusals = validate_records(rows)
        if self._namespace and fit:
            with self._begin_resolving() as resolver:
                fit = resolver.resolve_reviews(self._namespace, fit)
        distinct: dict[tuple[str, int, str], ReviewRow] = {}
        for one in fit:
            distinct.setdefault((one.request_id, one.row, one.deployment), one)
        with self._begin_subjects() as index:
            values = [
                {**asdict(one), "reason": str(one.reason), "size": len(one.inputs.encode())}
                for one in index.drop_erased(list(distinct.values()))
            ]
            new = self._insert_reviews(index.execute, values) if values else 0
            for deployment, reason in {(one.deployment, str(one.reason)) for one in fit}:
                queue = {"deployment": deployment, "reason": reason, "most": MAX_WAITING_REVIEWS}
                index.execute(_EVICT_REVIEWS, queue)
        if refusals:
            raise RefusedError(self._name, refusals)
        return new

    def read_reviews(self, deployment: str, cursor: int, *, labelled: bool) -> ReviewPage:
        """See `MonitoringStore.read_reviews`."""
        query = LABELLED_REVIEWS if labelled else WAITING_REVIEWS
        # Training reads review rows before the deployment exists, and possibly from elsewhere.
        deployment = self._find_key(deployment, may_claim=False)
        asked = {"deployment": deployment, "cursor": cursor}
        with self._begin_read() as execute:
            found, last, has_more = read_page(execute, query, REVIEW_COLUMNS, asked)
            rows = [to_review(one, self._namespace) for one in found]
            revisions = {one.revision for one in rows}
            parsers = {one: self._find_parser(execute, deployment, one) for one in revisions}
        spelled = tuple(_spell_review(one, parsers[one.revision]) for one in rows)
        return ReviewPage(rows=spelled, cursor=last, has_more=has_more)

    def _locate(self, key: DocumentKey) -> dict[str, str]:
        if key.deployment == NO_DEPLOYMENT:
            return key.to_dict() | {"deployment": qualify(self._namespace, NO_DEPLOYMENT)}
        return key.to_dict() | {"deployment": self._find_key(key.deployment)}

    def _insert_summaries(self, execute: Execute, summaries: Sequence[SummaryRecord]) -> int:
        new = 0
        for one in summaries:
            values = {**asdict(one), "now": self._clock(), "size": len(one.body.encode())}
            ((sequence,),) = execute(_NEXT_SUMMARY, values)
            new += len(execute(_INSERT_SUMMARY, {**values, "sequence": sequence}))
        return new

    def _delete_expired(self, execute: Execute) -> bool:
        """Delete expired documents and a batch of other data. Return whether more may remain."""
        now = self._clock()
        execute(_EXPIRE_DOCUMENTS, {"before": now - DOCUMENT_DAYS * DAY_SECONDS})
        old = {"before": now - SUMMARY_DAYS * DAY_SECONDS, "most": EXPIRED_AT_ONCE}
        served = old | {"before": now - SERVED_DAYS * DAY_SECONDS}
        deleted = execute(_EXPIRE_SUMMARIES, old), execute(EXPIRE_SERVED, served)
        return EXPIRED_AT_ONCE in map(len, deleted)

    @abstractmethod
    def _select_activity(self, execute: Execute, revisions: Sequence[tuple[str, str]]) -> Rows:
        """Return the revision and last sequence number of each matching row in `activity`."""

    @abstractmethod
    def _insert_reviews(self, execute: Execute, rows: Sequence[Mapping[str, Any]]) -> int:
        """Insert the new rows with any existing labels, and return how many were new."""

    @abstractmethod
    def _find_parser(self, execute: Execute, deployment: str, revision: str) -> LabelParser | None:
        """Return a revision's label parser, or None if it has not declared its classes."""


def to_review(row: Sequence[Any], namespace: str) -> ReviewRow:
    """Return the row that `REVIEW_COLUMNS` selects."""
    values = {field.name: value for field, value in zip(fields(ReviewRow), row, strict=True)}
    values["reason"] = ReviewReason(values["reason"])
    return unqualify(namespace, ReviewRow(**values), "request_id", "deployment")


def _spell_review(row: ReviewRow, parser: LabelParser | None) -> ReviewRow:
    if row.label is None:
        return row
    return replace(row, label=spell_label(row.prediction, row.label, parser))
