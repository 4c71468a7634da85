"""The SQLite-specific parts of `MonitoringStore`."""

import json
import sqlite3
from abc import abstractmethod
from collections.abc import Generator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import Any, ClassVar

from typing_extensions import override

from sluice_ledger.label_parser import LabelParser
from sluice_ledger.monitoring import SummaryRecord
from sluice_ledger.served_rows import ServedRow, digest_entity
from sluice_ledger.snapshot import Execute, Rows
from sluice_ledger.sql_review_draws import SqlReviewDraws
from sluice_ledger.subject_index import SubjectIndex

ACTIVITY = """
SELECT revision, last FROM json_each(:revisions) AS asked CROSS JOIN activity
WHERE deployment = json_extract(asked.value, '$[0]')
  AND revision = json_extract(asked.value, '$[1]')
"""
_ERASE_SERVED = "DELETE FROM served_row WHERE instr(entities, :entity) RETURNING sequence"
_INSERT_REVIEW = """
INSERT INTO review
SELECT NULL, :request_id, :row, :deployment, :revision, :prediction, :confidence, :reason, :at,
       label, COALESCE(labelled_by, ''), :size, :inputs
FROM (SELECT 1) LEFT JOIN label ON request_id = :request_id AND row = :row
AND label.deployment IN (:deployment, '*', '') WHERE true ORDER BY label.deployment DESC LIMIT 1
ON CONFLICT (request_id, row_index, deployment) DO UPDATE
SET inputs = excluded.inputs, size = excluded.size
WHERE review.inputs IS NULL AND review.label IS NOT NULL
RETURNING sequence
"""


class SqliteMonitoring(SqlReviewDraws):
    """The part of `SqliteLedger` that the monitor uses."""

    _ROW_COLUMN: ClassVar[str] = "row"
    _JSON_ROWS: ClassVar[str] = "json_each(:rows)"
    _JSON_FIELD: ClassVar[str] = "json_extract(value, '$[{}]')"
    _parsers: dict[tuple[str, str], LabelParser]

    @abstractmethod
    def _transaction(self, verb: str, kind: str) -> AbstractContextManager[sqlite3.Connection]:
        """Open a transaction that commits at the end of the block."""

    @abstractmethod
    def _load_targets(self, connection: sqlite3.Connection) -> None:
        """Bring `_parsers` up to date."""

    def erase_served(self, key: str) -> int:
        """Delete the served features of rows with this key value, and return their number."""
        with self._begin_write() as execute:
            return len(execute(_ERASE_SERVED, {"entity": digest_entity(key)}))

    @override
    @contextmanager
    def _begin_read(self) -> Generator[Execute]:
        with self._transaction("read", "DEFERRED") as connection:
            self._load_targets(connection)
            yield partial(run_statement, connection)

    @override
    @contextmanager
    def _begin_write(self) -> Generator[Execute]:
        with self._transaction("write", "IMMEDIATE") as connection:
            yield partial(run_statement, connection)

    @override
    def _insert_summaries(self, execute: Execute, summaries: Sequence[SummaryRecord]) -> int:
        """Insert summaries and delete expired data, because no service maintains a SQLite file."""
        new = super()._insert_summaries(execute, summaries)
        self._delete_expired(execute)
        return new

    @override
    def _prepare_served(self, index: SubjectIndex, rows: Sequence[ServedRow]) -> list[ServedRow]:
        """Delete expired data, because mirrored requests produce no summaries that would."""
        self._delete_expired(index.execute)
        return super()._prepare_served(index, rows)

    @override
    def _select_activity(self, execute: Execute, revisions: Sequence[tuple[str, str]]) -> Rows:
        return execute(ACTIVITY, {"revisions": json.dumps(revisions)})

    @override
    def _insert_reviews(self, execute: Execute, rows: Sequence[Mapping[str, Any]]) -> int:
        return sum(len(execute(_INSERT_REVIEW, one)) for one in rows)

    @override
    def _find_parser(self, execute: Execute, deployment: str, revision: str) -> LabelParser | None:
        return self._parsers.get((deployment, revision))


def run_statement(
    connection: sqlite3.Connection, statement: str, values: Mapping[str, Any]
) -> Rows:
    """Run a statement with named values, and return its rows."""
    return connection.execute(statement, values).fetchall()
