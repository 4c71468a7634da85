"""Writes the rows of one commit to SQLite."""

import sqlite3
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar

from typing_extensions import override

from sluice_ledger.aggregate.commit_rows import CommitRows, LedgerPosition, RowKey
from sluice_ledger.aggregate.write import CountWriter
from sluice_ledger.snapshot import Rows, Values
from sluice_ledger.sqlite.predictions import write_predictions

_DELETE_LABEL = "DELETE FROM label WHERE request_id = ? AND row = ? AND deployment = ?"
_ASSIGN_LABEL = (
    "UPDATE label SET deployment = ? WHERE request_id = ? AND row = ? AND deployment = ?"
)
_CORRECTION = """
UPDATE label SET label = :label, at = :at, labelled_by = :by
WHERE request_id = :request_id AND row = :row AND deployment = :deployment
"""
_COMPLETION = """
INSERT INTO completion SELECT deployment, revision, ?, sequence FROM prediction
WHERE request_id = ? AND row = ? AND revision = ?
"""
_LAST_PART = """
SELECT MAX(MIN(label.sequence), prediction.sequence)
FROM label JOIN prediction USING (request_id, row)
WHERE request_id = ? AND row = ? AND label.deployment IN (?, '*') AND revision = ?
"""
_CONFLICT = "INSERT INTO conflict VALUES (?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING"
_VISIT = "INSERT INTO visit VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET tick = excluded.tick"
_MOMENT = "INSERT INTO moment VALUES (?, ?) ON CONFLICT DO NOTHING"


@dataclass(frozen=True, slots=True)
class SqliteWriter(CountWriter):
    """Writes on a connection in an IMMEDIATE transaction."""

    DIALECT: ClassVar[dict[str, str]] = {"array": "BLOB", "day": "", "on_days": ""}

    connection: sqlite3.Connection

    def write_commit(self, commit: CommitRows, before: LedgerPosition, now: LedgerPosition) -> None:
        """Write everything in one commit, and move from the position `before` to `now`."""
        execute = self.connection.executemany
        conflicts = (*commit.conflicts, *commit.unread_conflicts)
        execute(_CONFLICT, [(kind, *key, *rest) for kind, key, *rest in conflicts])
        if now.last == before.last:
            return
        write_predictions(self.connection, commit)
        execute(_VISIT, [(*key, now.tick) for key in commit.visits])
        execute(_DELETE_LABEL, list(commit.dropped))
        execute(_ASSIGN_LABEL, [(owner, *key) for key, owner in commit.assigned.items()])
        self.insert("label", commit.list_label_rows())
        self.execute(_CORRECTION, [commit.describe(one) for one in commit.corrections])
        execute(_COMPLETION, [(number, *key, by) for number, key, by, _, _ in commit.completions])
        self.write_events(commit)
        self.write_counts(commit, now)
        self.write_monitoring(commit, now)
        self.connection.execute(_MOMENT, (now.tick, before.last + 1))
        self.connection.execute("UPDATE position SET last = ?, tick = ?", (now.last, now.tick))

    @override
    def execute(self, statement: str, rows: Sequence[Values]) -> None:
        if rows:
            self.connection.executemany(statement, rows)

    @override
    def insert(self, table: str, rows: Rows) -> None:
        if rows:
            places = ", ".join("?" * len(rows[0]))
            self.connection.executemany(f"INSERT INTO {table} VALUES ({places})", rows)  # noqa: S608

    @override
    def pack(self, errors: list[float]) -> object:
        return struct.pack(f"<{len(errors)}d", *errors)

    @override
    def locate(self, request: str) -> Values:
        return {}

    @override
    def find_completion(self, key: RowKey, deployment: str, *revisions: str) -> int:
        found = (
            self.connection.execute(_LAST_PART, (*key, deployment, one)).fetchone()
            for one in revisions
        )
        return int(max(found)[0])


def unpack_errors(stored: bytes) -> tuple[float, ...]:
    """Return the errors that `SqliteWriter.pack` has stored."""
    return struct.unpack(f"<{len(stored) // 8}d", stored)
