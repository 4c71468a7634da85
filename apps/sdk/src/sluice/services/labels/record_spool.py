"""Holds the labels or events of a table on disk until all of them have been checked."""

import pickle
import sqlite3
import weakref
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Generic, NamedTuple, TypeVar

from sluice_components.predict.batch_revision import rank_label
from sluice_ledger.errors import LedgerError
from sluice_ledger.records import KpiEvent, Label

Record = TypeVar("Record", Label, KpiEvent)


class LocatedRecord(NamedTuple, Generic[Record]):
    """A record and its location in the file."""

    location: str
    record: Record


class RecordSpool(Generic[Record]):
    """Records in the order of their lines. They are deleted with this object or its process.

    Raises:
        LedgerError: In any method, if the temporary directory is full or unusable.
    """

    def __init__(self, records: Iterable[LocatedRecord[Record]]) -> None:
        # Without a name, SQLite uses a temporary file that it unlinks at once.
        self._database: sqlite3.Connection = sqlite3.connect("", check_same_thread=False)
        weakref.finalize(self, self._database.close)
        rows = (_to_row(*one) for one in records)
        with _explain_failure():
            self._database.execute("CREATE TABLE record (request, row, rank, content)")
            self._database.executemany("INSERT INTO record VALUES (?, ?, ?, ?)", rows)

    def __len__(self) -> int:
        return int(next(self._query("SELECT COUNT(*) FROM record"))[0])

    def __iter__(self) -> Iterator[LocatedRecord[Record]]:
        return self._select("ORDER BY rowid")

    def __reversed__(self) -> Iterator[LocatedRecord[Record]]:
        return self._select("ORDER BY rowid DESC")

    def shuffle(self) -> Iterator[LocatedRecord[Record]]:
        """Yield the records in the order of `rank_label`."""
        return self._select("ORDER BY rank, rowid")

    def find_repeated(self) -> Iterator[LocatedRecord[Record]]:
        """Yield the records that share their row of a request. Those of one row are adjacent."""
        return self._select(
            "JOIN (SELECT request, row, MIN(rowid) AS first FROM record GROUP BY 1, 2"
            " HAVING COUNT(*) > 1) USING (request, row) ORDER BY first, record.rowid"
        )

    def find_longest_request(self) -> list[LocatedRecord[Record]]:
        """Return the records of the first request that has the most."""
        return list(
            self._select(
                "WHERE request = (SELECT request FROM record GROUP BY 1"
                " ORDER BY COUNT(*) DESC, MIN(rowid) LIMIT 1)"
            )
        )

    def is_one_based(self) -> bool:
        """Return whether every request has the rows from 1 to its last."""
        others = self._query(
            "SELECT 1 FROM record GROUP BY request"
            " HAVING MIN(row) <> 1 OR MAX(row) <> COUNT(DISTINCT row) LIMIT 1"
        )
        return len(self) > 0 and not list(others)

    def drop_last(self) -> None:
        """Delete the last record."""
        list(self._query("DELETE FROM record WHERE rowid = (SELECT MAX(rowid) FROM record)"))

    def _select(self, clauses: str) -> Iterator[LocatedRecord[Record]]:
        for (content,) in self._query(f"SELECT content FROM record {clauses}"):  # noqa: S608 - constants
            yield LocatedRecord(*pickle.loads(content))  # noqa: S301 - this object wrote it

    def _query(self, query: str) -> Iterator[tuple[Any, ...]]:
        with _explain_failure():
            yield from iter(self._database.execute(query).fetchone, None)


def _to_row(location: str, record: Label | KpiEvent) -> tuple[str, int, bytes, bytes]:
    request = repr((record.request_id, record.deployment))
    return request, record.row, rank_label(record.request_id), pickle.dumps((location, record))


@contextmanager
def _explain_failure() -> Iterator[None]:
    try:
        yield
    except sqlite3.OperationalError as error:
        raise LedgerError(
            f"cannot hold the table in a temporary file: {error}",
            hint="set TMPDIR to a folder on a disk with more free space",
            code="SpillDiskFull",
        ) from None
