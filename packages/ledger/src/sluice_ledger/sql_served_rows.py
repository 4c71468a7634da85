"""`ServedRowStore` in the SQL that SQLite and PostgreSQL have in common.

`served_log` numbers a revision's rows and its batches of verdicts. A writer locks that row until it
commits, so both numbers are in commit order. A checked row has no body. It keeps the digests of its
keys only if it is wrong, because the gate counts each wrong key once.
"""
# ruff: noqa: S608 - all statements are built from constants

import json
from abc import abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Any, ClassVar

from sluice_ledger.errors import RefusedError
from sluice_ledger.namespaces import NamespacedStore, unqualify
from sluice_ledger.paging import read_page
from sluice_ledger.served_rows import (
    MAX_WAITING_SERVED,
    RowCheck,
    ServedRow,
    SkewVerdict,
    WaitingPage,
    WaitingRow,
)
from sluice_ledger.snapshot import OF_REVISION, Execute
from sluice_ledger.sql_erasure import SqlErasure
from sluice_ledger.subject_index import SubjectIndex
from sluice_ledger.validation import validate_records

_RESERVE = """
INSERT INTO served_log VALUES (:deployment, :revision, :count, 0)
ON CONFLICT (deployment, revision) DO UPDATE SET last = served_log.last + :count
RETURNING last
"""
_INSERT = """
INSERT INTO served_row (
    deployment, revision, sequence, request_id, row_index, arrived, size, body, entities
)
SELECT :deployment, :revision, :first + CAST({0} AS bigint), {1}, CAST({2} AS integer), :now,
       CAST({3} AS integer), {4}, {5}
FROM {rows} WHERE true
ON CONFLICT DO NOTHING RETURNING sequence
"""
EVICT_SERVED = f"""
DELETE FROM served_row WHERE {OF_REVISION} AND checked IS NULL AND sequence <= :evicted
"""
WAITING_SERVED = f"""
SELECT {{columns}} FROM served_row
WHERE {OF_REVISION} AND checked IS NULL AND sequence > :cursor ORDER BY sequence LIMIT :most
"""
_NEXT_CHECK = f"UPDATE served_log SET checked = checked + 1 WHERE {OF_REVISION} RETURNING checked"
CHECK_SERVED = f"""
UPDATE served_row
SET checked = :checked, verdict = :verdict, culprit = :culprit, body = NULL,
    entities = CASE WHEN :is_wrong THEN entities END
WHERE {OF_REVISION} AND checked IS NULL AND sequence IN ({{sequences}})
RETURNING sequence
"""
"""It lists the numbers, because a join with a JSON array can take quadratic time."""
EXPIRE_SERVED = """
DELETE FROM served_row WHERE (deployment, revision, sequence) IN (
    SELECT deployment, revision, sequence FROM served_row WHERE arrived < :before
    ORDER BY arrived LIMIT :most
)
RETURNING sequence
"""


class SqlServedRows(NamespacedStore, SqlErasure):
    """A `ServedRowStore`, given transactions and the way a database reads JSON."""

    _JSON_ROWS: ClassVar[str]
    """A table with the elements of the JSON array `:rows` in its column `value`."""
    _JSON_FIELD: ClassVar[str]
    """The element of the array `value` at the index `{}`."""
    _name: str
    _clock: Callable[[], float]

    def append_served(self, rows: Iterable[ServedRow]) -> int:
        """See `ServedRowStore.append_served`."""
        fit, refusals = validate_records(rows)
        if self._namespace and fit:
            with self._begin_resolving() as resolver:
                fit = resolver.resolve_served(self._namespace, fit)
        groups = defaultdict(list)
        with self._begin_subjects() as index:
            for one in self._prepare_served(index, fit):
                groups[one.deployment, one.revision].append(one)
            new = sum(self._insert_served(index.execute, groups[key]) for key in sorted(groups))
        if refusals:
            raise RefusedError(self._name, refusals)
        return new

    def read_served(self, deployment: str, revision: str, cursor: int) -> WaitingPage:
        """See `ServedRowStore.read_served`."""
        asked = {"deployment": self._find_key(deployment), "revision": revision, "cursor": cursor}
        columns = "sequence, request_id, row_index, body"
        with self._begin_read() as execute:
            found, _, has_more = read_page(execute, WAITING_SERVED, columns, asked)
        rows = (
            WaitingRow(sequence=sequence, request_id=request_id, row=row, body=body)
            for sequence, request_id, row, body in found
        )
        own = tuple(unqualify(self._namespace, one, "request_id") for one in rows)
        return WaitingPage(rows=own, has_more=has_more)

    def record_checks(self, deployment: str, revision: str, checks: Sequence[RowCheck]) -> int:
        """See `ServedRowStore.record_checks`."""
        asked = {"deployment": self._find_key(deployment), "revision": revision}
        groups, new = defaultdict(list), 0
        for one in checks:
            groups[one.verdict, one.culprit].append(f"{one.sequence:d}")
        with self._begin_write() as execute:
            if not (numbers := execute(_NEXT_CHECK, asked)):
                return 0
            for (verdict, culprit), sequences in groups.items():
                values = {"checked": numbers[0][0], "verdict": str(verdict), **asked}
                values |= {"culprit": culprit or None, "is_wrong": verdict is SkewVerdict.WRONG}
                new += len(execute(CHECK_SERVED.format(sequences=", ".join(sequences)), values))
        return new

    def _insert_served(self, execute: Execute, rows: Sequence[ServedRow]) -> int:
        """Insert the rows of one revision, and delete those that have waited for too long."""
        values: dict[str, Any] = {"deployment": rows[0].deployment, "revision": rows[0].revision}
        ((last,),) = execute(_RESERVE, {**values, "count": len(rows)})
        listed = [
            (n, one.request_id, one.row, len(one.body.encode()), one.body, " ".join(one.entities))
            for n, one in enumerate(rows)
        ]
        values |= {"first": last - len(rows) + 1, "now": self._clock(), "rows": json.dumps(listed)}
        fields = map(self._JSON_FIELD.format, range(len(listed[0])))
        new = len(execute(_INSERT.format(*fields, rows=self._JSON_ROWS), values))
        execute(EVICT_SERVED, {**values, "evicted": last - MAX_WAITING_SERVED})
        return new

    @abstractmethod
    def _begin_write(self) -> AbstractContextManager[Execute]:
        """Open a write transaction."""

    def _prepare_served(self, index: SubjectIndex, rows: Sequence[ServedRow]) -> list[ServedRow]:
        """Begin an append, and return the rows whose request and entities are not erased."""
        entities = {bytes.fromhex(entity) for one in rows for entity in one.entities}
        listed = {one.hex() for one in index.find_listed(entities)}
        return [one for one in index.drop_erased(rows) if listed.isdisjoint(one.entities)]
