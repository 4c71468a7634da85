"""The SQLite-specific parts of `SubjectIndex`."""

import sqlite3
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar

from typing_extensions import override

from sluice_ledger.aggregate.commit_rows import CommitRows, RowKey
from sluice_ledger.batch import ALL_ROWS
from sluice_ledger.namespaces import KeyResolver
from sluice_ledger.snapshot import Rows
from sluice_ledger.sqlite import lookup
from sluice_ledger.sqlite.monitoring import run_statement
from sluice_ledger.sqlite.write import SqliteWriter
from sluice_ledger.subject_index import ALL_SERVED, Answers, SubjectDialect, SubjectIndex
from sluice_ledger.validation import MAX_ROW

_LABELS = (
    "SELECT request_id, row, label, labelled_by, deployment FROM label WHERE request_id {texts}"
)
_STORED = " UNION ".join(
    f"SELECT request_id FROM {table} WHERE request_id {{texts}}"  # noqa: S608 - constants
    for table in ("prediction", "block", "label", "event")
)
_SCOPES = " UNION ".join(
    f"SELECT request_id, deployment FROM {table} WHERE request_id {{texts}}"  # noqa: S608
    for table in ("prediction", "block", "label")
)
_LINKS = "SELECT subject, request_id FROM subject WHERE request_id {texts}"


class SqliteSubjects(SubjectIndex):
    """A `SubjectIndex` on a connection that has the function `decode`."""

    DIALECT: ClassVar[SubjectDialect] = SubjectDialect(
        fragments={
            "elements": "json_each(:rows)",
            "texts": "IN (SELECT value FROM json_each(:rows))",
            "digests": "IN (SELECT decode(value, 'hex') FROM json_each(:rows))",
            "rows": "json_each(:rows)",
            "first": "json_extract(value, '$[0]')",
            "second": "json_extract(value, '$[1]')",
            "third": "json_extract(value, '$[2]')",
            "fourth": "json_extract(value, '$[3]')",
            "fifth": "json_extract(value, '$[4]')",
        },
        row_columns=dict.fromkeys(
            ("prediction", "label", "event", "conflict", "correction"), "row"
        ),
        links={
            "subject": str(ALL_ROWS),
            "row_subject": "row_index",
            "input_subject": str(ALL_ROWS),
            "unsampled": "row_index",
        },
        copies=("row_subject", "correction"),
    )

    def __init__(self, connection: sqlite3.Connection, resolver: KeyResolver) -> None:
        super().__init__(partial(run_statement, connection), (), lookup.DAY, resolver)
        self._connection = connection

    @override
    def find_stored(self, requests: Collection[str]) -> set[str]:
        return {one for (one,) in self.run(_STORED, requests)}

    @override
    def list_scopes(self, requests: Collection[str]) -> Rows:
        return self.run(_SCOPES, requests)

    @override
    def load_outcomes(self, requests: Collection[str]) -> tuple[Rows, Rows]:
        return self.run(_LABELS, requests), self.run(_LINKS, requests)

    @override
    def list_served(self, entities: Collection[bytes]) -> Iterator[Sequence[Any]]:
        return self._connection.execute(ALL_SERVED)

    @override
    def _write_links(self, links: Collection[tuple[bytes, str, int]]) -> None:
        whole = [one[:2] for one in links if one[2] == ALL_ROWS]
        single = [one for one in links if one[2] != ALL_ROWS]
        self._connection.executemany("INSERT OR IGNORE INTO subject VALUES (?, ?)", whole)
        self._connection.executemany("INSERT OR IGNORE INTO row_subject VALUES (?, ?, ?)", single)

    @override
    def _delete_predictions(self, rows: Collection[RowKey]) -> Answers:
        """Unpack the blocks that have any of the rows, which loading them does, and delete them."""
        self._connection.execute("PRAGMA secure_delete = ON")
        spans = [
            (request, 0, MAX_ROW + 1) if row == ALL_ROWS else (request, row, row + 1)
            for request, row in rows
        ]
        answers = lookup.load_rows(self._connection, spans, {}).answers
        numbers = [number for _, _, number in self.delete("prediction", rows, "sequence")]
        self.run("DELETE FROM tag WHERE sequence {texts}", numbers)
        return answers

    @override
    def _write_waiting(self, changes: CommitRows) -> None:
        SqliteWriter(self._connection).write_waiting(changes)
