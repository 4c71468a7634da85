"""The online store in a SQLite file, for one machine. Readers never wait for a fill."""

import contextlib
import sqlite3
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import repeat
from pathlib import Path
from typing import Any

from sluice_base import sqlite_scrub
from sluice_base.text import Text

from sluice_features.online.backend import STATUS, Change, StoreError, StoreUnavailableError

APPLICATION_ID = 0x534C4631
"""Marks the file as an online store in this format: "SLF1"."""
CHUNK = 10_000
"""The rows per statement. It limits the number of variables, and how long a lock is held."""
_SCHEMA = (
    # a dropped table loses its name at once, and its entries in later transactions
    "CREATE TABLE tables (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE)",
    "CREATE TABLE entries (owner INTEGER NOT NULL, field BLOB NOT NULL, value BLOB NOT NULL)",
    "CREATE UNIQUE INDEX entries_by_field ON entries (owner, field)",
    f"PRAGMA application_id = {APPLICATION_ID}",
)
_EMPTY_LOG = "PRAGMA busy_timeout = 150; PRAGMA wal_checkpoint(TRUNCATE); PRAGMA busy_timeout = {}"
"""It waits only briefly for readers, because it blocks writers meanwhile."""
_IN_TABLE = "owner = (SELECT id FROM tables WHERE name = ?)"
# ruff: noqa: S608 - the statements are built from constants and placeholders


class SqliteBackend:
    """Implements `Backend`. The first write creates the file."""

    def __init__(self, path: Path, timeout: float) -> None:
        self.address = f"sqlite:///{path}"
        self._path, self._timeout = path, timeout
        self._lock = threading.Lock()
        self._connection: sqlite3.Connection | None = None
        self._inode: int | None = None

    def get(self, requests: Sequence[tuple[str, Sequence[bytes]]]) -> list[list[bytes | None]]:
        """Read fields of several tables. A single statement needs no explicit transaction."""
        is_chunked = any(len(fields) > CHUNK for _, fields in requests)
        with self._transaction("BEGIN" if is_chunked else "") as connection:
            return [
                _get_fields(connection, table, fields) if connection else [None] * len(fields)
                for table, fields in requests
            ]

    def put(self, table: str, fields: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Write fields in one transaction."""
        with self._write() as connection:
            _put_fields(connection, table, fields, values)

    def delete(self, table: str, fields: Sequence[bytes]) -> int:
        """Delete fields, and overwrite them in the file and its log unless a long read is open."""
        with self._write() as connection:
            deleted = _delete_fields(connection, table, fields)
        with self._transaction("") as reader:
            if reader:
                reader.executescript(_EMPTY_LOG.format(round(self._timeout * 1000)))
        return deleted

    def scan(self, table: str) -> Iterator[list[bytes]]:
        """Yield a table's fields in order."""
        query = f"SELECT field FROM entries WHERE {_IN_TABLE} AND field >= ? ORDER BY field LIMIT ?"
        start = b""
        while rows := self._select(query, table, start, CHUNK):
            yield [field for (field,) in rows]
            start = rows[-1][0] + b"\0"

    def count(self, table: str) -> int:
        """Return the number of fields."""
        rows = self._select(f"SELECT count(*) FROM entries WHERE {_IN_TABLE}", table)
        return rows[0][0] if rows else 0

    def list_tables(self, prefix: str) -> list[str]:
        """Return the sorted names that begin with a prefix."""
        rows = self._select("SELECT name FROM tables WHERE instr(name, ?) = 1 ORDER BY 1", prefix)
        return [name for (name,) in rows]

    def drop(self, table: str) -> None:
        """Delete a table, and the entries that replaced tables or killed processes left."""
        if not self._path.exists():
            return
        with self._write() as connection:
            connection.execute("UPDATE tables SET name = NULL WHERE name = ?", (table,))
        for (owner,) in self._select("SELECT id FROM tables WHERE name IS NULL"):
            while self._delete_chunk(owner):
                pass

    def replace(
        self, table: str, staged: str, size: int, expected: Mapping[str, bytes | None]
    ) -> bool:
        """Rename a table if the conditions hold. The next `drop` frees the previous entries."""
        with self._write() as connection:
            if not _has_statuses(connection, expected):
                return False
            query = f"SELECT count(*) FROM entries WHERE {_IN_TABLE}"
            if connection.execute(query, (staged,)).fetchone() != (size,):
                return False
            connection.execute("UPDATE tables SET name = NULL WHERE name = ?", (table,))
            connection.execute("UPDATE tables SET name = ? WHERE name = ?", (table, staged))
        return True

    def update(self, table: str, change: Change, expected: Mapping[str, bytes | None]) -> bool:
        """Change a table in one transaction if the conditions hold."""
        with self._write() as connection:
            if not _has_statuses(connection, expected):
                return False
            _delete_fields(connection, table, change.deleted)
            _put_fields(connection, table, change.values, change.values.values())
        return True

    def purge(self) -> None:
        """Overwrite unused bytes and empty the log. Moving a field can leave a copy of it."""
        if not self._select("PRAGMA journal_mode = WAL"):
            return
        try:
            sqlite_scrub.purge(self._path, self._timeout)
        except sqlite3.Error as error:
            raise self._explain(error) from error

    def find_risks(self) -> list[str]:
        """Return nothing, because SQLite never evicts rows."""
        return []

    def close(self) -> None:
        """Close the connection."""
        with self._lock:
            self._disconnect()

    def _delete_chunk(self, owner: int) -> bool:
        with self._write() as connection:
            deleted = connection.execute(
                "DELETE FROM entries WHERE rowid IN "
                "(SELECT rowid FROM entries WHERE owner = ? LIMIT ?)",
                (owner, CHUNK),
            ).rowcount
            if not deleted:
                connection.execute("DELETE FROM tables WHERE id = ?", (owner,))
        return deleted > 0

    def _select(self, query: str, *arguments: object) -> list[Any]:
        with self._transaction("") as connection:
            return connection.execute(query, arguments).fetchall() if connection else []

    @contextlib.contextmanager
    def _write(self) -> Iterator[sqlite3.Connection]:
        with self._transaction("BEGIN IMMEDIATE", create=True) as connection:
            assert connection
            yield connection

    @contextlib.contextmanager
    def _transaction(
        self, begin: str, *, create: bool = False
    ) -> Iterator[sqlite3.Connection | None]:
        """Yield the connection, or None if nothing has been written yet."""
        with self._lock:
            try:
                connection = self._connect(create)
                if connection is None or not begin:
                    yield connection
                    return
                connection.execute(begin)
                with connection:
                    yield connection
            except (sqlite3.Error, OSError) as error:
                self._disconnect()
                raise self._explain(error) from error

    def _connect(self, create: bool) -> sqlite3.Connection | None:
        try:
            inode = self._path.stat().st_ino
        except FileNotFoundError:
            inode = None
        if self._connection and inode == self._inode:
            return self._connection
        self._disconnect()  # an open connection would continue to read a deleted file
        if inode is None:
            if not create:
                return None
            self._path.parent.mkdir(parents=True, exist_ok=True)
            self._path.touch(0o600)
        self._inode = self._path.stat().st_ino
        self._connection = sqlite3.connect(
            self._path, timeout=self._timeout, isolation_level=None, check_same_thread=False
        )
        if not self._prepare(self._connection, create):
            self._disconnect()
        return self._connection

    def _prepare(self, connection: sqlite3.Connection, create: bool) -> bool:
        connection.execute("PRAGMA synchronous = NORMAL")  # a power failure may undo the last fill
        connection.execute("PRAGMA secure_delete = ON")
        if self._has_schema(connection) or not create:
            return self._has_schema(connection)
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("BEGIN IMMEDIATE")
        with connection:
            for statement in () if self._has_schema(connection) else _SCHEMA:
                connection.execute(statement)
        return True

    def _has_schema(self, connection: sqlite3.Connection) -> bool:
        application, objects = connection.execute(
            "SELECT application_id, (SELECT count(*) FROM sqlite_master) FROM pragma_application_id"
        ).fetchone()
        if objects and application != APPLICATION_ID:
            raise sqlite3.DatabaseError("it belongs to another application")
        return bool(objects)

    def _disconnect(self) -> None:
        if self._connection:
            self._connection.close()
        self._connection = None

    def _explain(self, error: Exception) -> StoreError:
        if getattr(error, "sqlite_errorname", "") == "SQLITE_FULL":
            return StoreError(
                Text(
                    "The disk of the online store {} is full. Free some space, or delete unused"
                    " views with {sluice features prune}.",
                    self.address,
                ),
                code="StoreFull",
            )
        if isinstance(error, sqlite3.OperationalError | OSError):
            return StoreUnavailableError(
                f"The online store {self.address} is unavailable: {error}. Check the file's "
                "permissions and disk, and whether another process has locked it."
            )
        return StoreError(
            Text(
                "{} cannot be used as an online store: {}. Choose another file. If it is a damaged"
                " store, delete it and run {sluice features fill}.",
                self._path,
                error,
            ),
            code="InvalidStoreFile",
        )


def _has_statuses(connection: sqlite3.Connection, expected: Mapping[str, bytes | None]) -> bool:
    return all(_get_fields(connection, name, [STATUS]) == [one] for name, one in expected.items())


def _put_fields(
    connection: sqlite3.Connection, table: str, fields: Iterable[bytes], values: Iterable[bytes]
) -> None:
    connection.execute("INSERT OR IGNORE INTO tables (name) VALUES (?)", (table,))
    (owner,) = connection.execute("SELECT id FROM tables WHERE name = ?", (table,)).fetchone()
    connection.executemany(
        "INSERT INTO entries VALUES (?, ?, ?) "
        "ON CONFLICT (owner, field) DO UPDATE SET value = excluded.value",
        zip(repeat(owner), fields, values),
    )


def _delete_fields(connection: sqlite3.Connection, table: str, fields: Iterable[bytes]) -> int:
    query = f"DELETE FROM entries WHERE {_IN_TABLE} AND field = ?"
    return connection.executemany(query, zip(repeat(table), fields)).rowcount


def _get_fields(
    connection: sqlite3.Connection, table: str, fields: Sequence[bytes]
) -> list[bytes | None]:
    found: dict[bytes, bytes] = {}
    for start in range(0, len(fields), CHUNK):
        chunk = fields[start : start + CHUNK]
        query = (
            f"SELECT field, value FROM entries WHERE {_IN_TABLE} "
            f"AND field IN ({'?,' * (len(chunk) - 1)}?)"
        )
        found.update(connection.execute(query, (table, *chunk)))
    return list(map(found.get, fields))
