"""The PostgreSQL-specific parts of `MonitoringStore`.

Summaries and documents are written concurrently with predictions. Review and served rows take the
writer lock, so that they cannot miss a concurrent label or erasure.
"""

import json
from abc import abstractmethod
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from datetime import date
from functools import partial
from typing import Any, ClassVar

from sqlalchemy import Connection
from typing_extensions import override

from sluice_ledger.label_parser import LabelParser, parser_for
from sluice_ledger.postgres.engine import run_statement
from sluice_ledger.postgres.erase import COPY_REVIEW_SUBJECTS
from sluice_ledger.postgres.lookup import LOCK_WRITER
from sluice_ledger.records import Target
from sluice_ledger.snapshot import Execute, Rows
from sluice_ledger.sql_monitoring import EXPIRED_AT_ONCE
from sluice_ledger.sql_review_draws import SqlReviewDraws

ACTIVITY = """
SELECT revision, last
FROM unnest(CAST(:deployments AS text[]), CAST(:revisions AS text[]))
    AS asked (deployment, revision)
JOIN activity USING (deployment, revision)
"""
_TARGET = """
SELECT classes, are_texts FROM target WHERE deployment = :deployment AND revision = :revision
"""
_INSERT_REVIEWS = """
INSERT INTO review
SELECT :day, new.request_id, new.row, deployment, revision, prediction, confidence, reason, new.at,
       label, COALESCE(labelled_by, ''), size, inputs
FROM ROWS FROM (json_to_recordset(CAST(:rows AS json)) AS (
    request_id text, "row" integer, deployment text, revision text, prediction text,
    confidence double precision, reason text, at double precision, size integer, inputs text
)) WITH ORDINALITY AS new
LEFT JOIN LATERAL (
    SELECT label, labelled_by FROM label
    WHERE label.request_id = new.request_id AND label.row_index = new.row
      AND label.deployment IN (new.deployment, '*', '')
    ORDER BY label.deployment DESC LIMIT 1
) AS own ON true
ORDER BY ordinality
ON CONFLICT (request_id, row_index, deployment) DO UPDATE
SET inputs = excluded.inputs, size = excluded.size
WHERE review.inputs IS NULL AND review.label IS NOT NULL
RETURNING request_id
"""
_EXPIRE_REVIEWS = """
DELETE FROM review WHERE (request_id, row_index, deployment) IN (
    SELECT request_id, row_index, deployment FROM review
    WHERE day < :before AND (inputs IS NULL OR label IS NULL) LIMIT :most
)
RETURNING sequence
"""


class PostgresMonitoring(SqlReviewDraws):
    """The part of `PostgresLedger` that the monitor uses."""

    _ROW_COLUMN: ClassVar[str] = "row_index"
    _JSON_ROWS: ClassVar[str] = "json_array_elements(CAST(:rows AS json))"
    _JSON_FIELD: ClassVar[str] = "value ->> {}"
    _today: Callable[[], date]

    @abstractmethod
    def _transaction(
        self, verb: str, isolation: str = "READ COMMITTED"
    ) -> AbstractContextManager[Connection]:
        """Open a transaction that commits at the end of the block."""

    def _expire_monitoring(self, first_day: date) -> None:
        """Delete expired data in short transactions, so that other writers are not blocked."""
        has_more = True
        while has_more:
            with self._begin_write() as execute:
                has_more = self._delete_expired(execute)
            with self._begin_write() as execute:
                execute(LOCK_WRITER, {})
                gone = execute(_EXPIRE_REVIEWS, {"before": first_day, "most": EXPIRED_AT_ONCE})
            has_more |= len(gone) == EXPIRED_AT_ONCE

    @override
    @contextmanager
    def _begin_read(self) -> Generator[Execute]:
        with self._transaction("read", "REPEATABLE READ") as connection:
            yield partial(run_statement, connection)

    @override
    @contextmanager
    def _begin_write(self) -> Generator[Execute]:
        with self._transaction("write") as connection:
            yield partial(run_statement, connection)

    @override
    def _select_activity(self, execute: Execute, revisions: Sequence[tuple[str, str]]) -> Rows:
        asked = {
            "deployments": [deployment for deployment, _ in revisions],
            "revisions": [revision for _, revision in revisions],
        }
        return execute(ACTIVITY, asked)

    @override
    def _insert_reviews(self, execute: Execute, rows: Sequence[Mapping[str, Any]]) -> int:
        encoded = json.dumps(rows, ensure_ascii=False)
        ((_, day, *_),) = execute(LOCK_WRITER, {})
        new = execute(_INSERT_REVIEWS, {"day": max(day, self._today()), "rows": encoded})
        execute(COPY_REVIEW_SUBJECTS, {"requests": [request for (request,) in new]})
        return len(new)

    @override
    def _find_parser(self, execute: Execute, deployment: str, revision: str) -> LabelParser | None:
        who = {"deployment": deployment, "revision": revision}
        rows = execute(_TARGET, who)
        if not rows:
            return None
        ((classes, are_texts),) = rows
        return parser_for(Target(**who, classes=tuple(classes), are_texts=are_texts))
