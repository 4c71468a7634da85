"""The database's record of the archive: its files, and the blocks that wait for one."""
# ruff: noqa: S608 - all statements are built from constants

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, Final

import pyarrow as pa
from pydantic_core import to_json

from sluice_ledger.archive import parquet
from sluice_ledger.archive.folder import Folder
from sluice_ledger.archive_keys import BUCKETS, find_files, hash_keys, pack_hashes
from sluice_ledger.archive_status import IN_SCOPE, LOST_KIND
from sluice_ledger.own_documents import PUT_DOCUMENT
from sluice_ledger.snapshot import Execute, Rows, Values

NUMBERS: Final = "IN (SELECT CAST(value AS bigint) FROM {elements})"
_ADD_FILE: Final = """
INSERT INTO archive_file (name, namespace, deployment, row_count, sampled, size)
VALUES (:name, :namespace, :deployment, :count, :sampled, :size) RETURNING sequence
"""
_ADD_KEYS: Final = """
INSERT INTO archive_key SELECT CAST({first} AS integer), :file, decode({second}, 'hex') FROM {rows}
"""
_DELETE_FILE: Final = "DELETE FROM archive_file WHERE name = :name RETURNING sequence"
_DELETE_KEYS: Final = f"""
DELETE FROM archive_key WHERE bucket IN {tuple(range(BUCKETS))} AND file = :file
"""
_DELETE_LOST: Final = f"""
DELETE FROM document WHERE kind = '{LOST_KIND}' AND deployment = '' AND name = :name
"""
_FINISH: Final = "UPDATE archive_block SET body = NULL WHERE digest {digests}"
_WAITING: Final = """
SELECT sequence, row_count, body FROM archive_block
WHERE body IS NOT NULL AND sequence > :last AND {} ORDER BY sequence LIMIT 50
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Catalog:
    """A folder with its database. Each method may raise `StoreError`."""

    folder: Folder
    begin_read: Callable[[], AbstractContextManager[Execute]]
    begin_write: Callable[[], AbstractContextManager[Execute]]
    fragments: Mapping[str, str]
    """See `SubjectDialect.fragments`."""

    def select(self, statement: str, rows: Collection[Any] = (), **values: Any) -> Rows:
        """Run a query in its own transaction."""
        with self.begin_read() as execute:
            return self._run(execute, statement, rows, **values)

    def change(self, statement: str, rows: Collection[Any] = (), **values: Any) -> Rows:
        """Run a statement in its own transaction."""
        with self.begin_write() as execute:
            return self._run(execute, statement, rows, **values)

    def read(self, name: str, *columns: str) -> pa.Table:
        """Return some or all columns of a file."""
        place = f"{self.folder.location}/{name}"
        if (content := self.folder.read(name)) is None:
            raise self.folder.explain_missing([name])
        return parquet.parse_file(content, place, list(columns) or None)

    def store(self, name: str, table: pa.Table, lost: int = 0) -> None:
        """Write and register a file, or delete it if it has neither rows nor tombstones."""
        is_needed = len(table) or parquet.list_tombstones(table)
        if content := parquet.format_file(table) if is_needed else b"":
            self.folder.write(name, content)
        self.register(name, table, len(content), lost)
        if not content:  # after a crash, an unknown file is adopted, but a missing one is a problem
            self.folder.delete(name)

    def register(self, name: str, table: pa.Table, size: int, lost: int) -> None:
        """Index a file, and delete the bodies of its blocks in the same transaction.

        `lost` is the number of its sampled rows that the database lacks.
        """
        keys = pack_hashes(parquet.hash_table(table)) if len(table) else []
        with self.begin_write() as execute:
            _delete_file(execute, name)
            self._run(execute, _FINISH, parquet.list_blocks(table))
            if size:
                owner = {one: parquet.get_first(table, one) for one in ("namespace", "deployment")}
                values = owner | {"count": len(table), "sampled": parquet.count_sampled(table)}
                ((file,),) = execute(_ADD_FILE, {**values, "name": name, "size": size})
                self._run(execute, _ADD_KEYS, keys, file=file)
            if lost:  # its age does not matter, because it expires with the file
                key = {"kind": LOST_KIND, "deployment": "", "name": name}
                execute(PUT_DOCUMENT, {**key, "body": str(lost), "now": 0.0})

    def forget(self, name: str) -> None:
        """Remove a file from the index."""
        with self.begin_write() as execute:
            _delete_file(execute, name)

    def find_files(self, hashes: Collection[int]) -> set[int]:
        """Return the numbers of the files with any of the hashes, in short transactions."""
        return find_files(lambda statement, values: self.select(statement, **values), hashes)

    def search(self, keys: Collection[str], scope: Values | None = None) -> Iterator[pa.Table]:
        """Yield the blocks and files that may have any of the request IDs or subjects."""
        condition, values = (IN_SCOPE, scope) if scope else ("true", {})
        texts, last = [to_json(one)[1:-1] for one in keys], 0
        with self.begin_read() as execute:  # one snapshot, because rows move from blocks to files
            while page := execute(_WAITING.format(condition), {**values, "last": last}):
                last = page[-1][0]
                yield parquet.parse_blocks(
                    one[1:] for one in page if any(text in one[2] for text in texts)
                )
            query = f"SELECT name FROM archive_file WHERE sequence {NUMBERS} AND {condition}"
            names = self._run(execute, query, find_files(execute, hash_keys(keys)), **values)
        for (name,) in names:
            yield self.read(name)

    def _run(self, execute: Execute, statement: str, rows: Collection[Any], **values: Any) -> Rows:
        encoded = to_json(list(rows), bytes_mode="hex").decode()
        return execute(statement.format(**self.fragments), {"rows": encoded, **values})


def _delete_file(execute: Execute, name: str) -> None:
    execute(_DELETE_LOST, {"name": name})
    for (file,) in execute(_DELETE_FILE, {"name": name}):
        execute(_DELETE_KEYS, {"file": file})
