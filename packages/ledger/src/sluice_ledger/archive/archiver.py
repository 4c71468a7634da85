"""Moves waiting blocks into files, and applies erasures and the retention period to these.

Invariant: a block keeps its body until a durable file has its rows. A file lists its blocks, so one
that the database does not know, after a crash or a restore, is adopted instead of written again.
"""

# ruff: noqa: S608 - all statements are built from constants

import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, suppress
from typing import Final

import pyarrow as pa

from sluice_ledger.aggregate.commit_rows import RowKey
from sluice_ledger.archive import parquet
from sluice_ledger.archive.catalog import NUMBERS, Catalog
from sluice_ledger.archive.folder import FORGET_MISSING, name_day, name_file
from sluice_ledger.archive.outcomes import spell_requests
from sluice_ledger.archive.parquet import Tombstone, get_first
from sluice_ledger.archive_status import LOST_FILES
from sluice_ledger.batch import ALL_ROWS, sha256_digest
from sluice_ledger.erasure import KEYED_BYTES
from sluice_ledger.errors import StoreError
from sluice_ledger.namespaces import SEPARATOR
from sluice_ledger.scopes import strip_namespace
from sluice_ledger.subject_index import SubjectIndex
from sluice_ledger.subject_keys import SubjectKeys, mark_erasing

FILE_ROWS: Final = 200_000
FILE_BYTES: Final = 32 << 20
"""The size of the blocks at which a file ends early, which limits the memory for wide rows."""
FILE_SECONDS: Final = 600
_PARSED_ROWS: Final = 20_000
_ERASED_AT_ONCE: Final = 2000
_OWN: Final = "namespace = :namespace AND deployment = :deployment"
_DUE: Final = """
SELECT namespace, deployment FROM archive_block WHERE body IS NOT NULL AND sequence <= :last
GROUP BY namespace, deployment HAVING :is_forced OR SUM(row_count) >= :most OR MIN(arrived) <= :old
"""
_OLDEST: Final = f"""
SELECT sequence, digest, arrived, row_count, length(body) FROM archive_block
WHERE body IS NOT NULL AND {_OWN} ORDER BY sequence LIMIT 20000
"""
_BODIES: Final = f"""
SELECT row_count, body FROM archive_block WHERE sequence {NUMBERS} ORDER BY sequence
"""
_LATEST: Final = f"SELECT name FROM archive_file WHERE {_OWN} ORDER BY name DESC LIMIT 2"
_IS_COMPLETE: Final = f"""
SELECT 1 FROM archive_file WHERE name = :name AND name NOT IN (SELECT name FROM {LOST_FILES})
"""
logger = logging.getLogger(__name__)

Steps = Iterator[None]
"""Work that yields after each file, where the caller may stop it."""

_CHECKED_AT_ONCE: Final = 2000
_UNLINKED: Final = ("held_outcome", "input_request", "served_row", "unsampled")
"""The tables with requests outside the sample, whose subjects only the archive may have."""
_PAGE: Final = """
SELECT DISTINCT request_id FROM {} WHERE request_id > :last ORDER BY request_id LIMIT 20000
"""


class Archiver:
    """Works while its ledger holds the archive's lock. Each method may raise `StoreError`."""

    def __init__(
        self, catalog: Catalog, begin_subjects: Callable[[], AbstractContextManager[SubjectIndex]]
    ) -> None:
        self._catalog, self._folder, self._begin_subjects = catalog, catalog.folder, begin_subjects
        self.erased = Counter[str]()
        """The records that were erased, by kind."""
        self.found = set[str]()
        """The subjects of these records."""
        self.damaged = dict[str, StoreError]()
        """The files that were skipped, so that they do not block the others."""

    def flush(self, now: float, *, is_forced: bool = False) -> Steps:
        """Write the blocks that fill a file or have waited long enough, or else all of them."""
        ((last,),) = self._catalog.select("SELECT COALESCE(MAX(sequence), 0) FROM archive_block")
        while due := self._catalog.select(
            _DUE, last=last, most=FILE_ROWS, old=now - FILE_SECONDS, is_forced=is_forced
        ):
            for namespace, deployment in due:
                self._write_file(namespace=namespace, deployment=deployment)
                yield

    def reconcile(self, expired_before: float) -> Steps:
        """Delete expired days, adopt unknown or changed files, and report missing ones.

        Missing files stay in the index, because their rows may still exist on an unmounted volume.
        """
        sizes, first_day = self._folder.list_sizes(), name_day(expired_before)
        may_forget = self._folder.read(FORGET_MISSING) is not None
        known = {
            one[0]: one[1] for one in self._catalog.select("SELECT name, size FROM archive_file")
        }
        missing = {name for name in known.keys() - sizes.keys() if name >= first_day}
        if missing and may_forget:
            logger.warning("Forgetting %d missing files, such as %s", len(missing), min(missing))
        elif missing:
            self.damaged[self._folder.location] = self._folder.explain_missing(missing)
        changed = {}
        for name in sorted(known | sizes):
            if name < first_day:
                self._folder.delete(name)
                self._catalog.forget(name)
            elif name in missing and may_forget:
                self._catalog.forget(name)
            elif name in sizes and sizes[name] != known.get(name):
                changed[name] = sizes[name]
            yield
        yield from self._adopt(changed)
        if may_forget:
            self._folder.delete(FORGET_MISSING)

    def erase(self, now: float) -> Steps:
        """Rewrite the files that have erased requests or subjects."""
        catalog = self._catalog
        # The second round finds the rows of a subject's requests that do not name the subject.
        for _ in range(2):
            if pending := catalog.select("SELECT sequence, hash FROM archive_erasure"):
                yield from self.flush(now, is_forced=True)
                files = catalog.find_files({one for _, one in pending})
                catalog.change(
                    f"UPDATE archive_file SET is_dirty = true WHERE sequence {NUMBERS}", files
                )
                done = [one for one, _ in pending]
                catalog.change(f"DELETE FROM archive_erasure WHERE sequence {NUMBERS}", done)
            for name, size in catalog.select("SELECT name, size FROM archive_file WHERE is_dirty"):
                if (table := self._read(name)) is not None:
                    self._clean(name, table, size)
                yield

    def _write_file(self, *, namespace: str, deployment: str) -> None:
        catalog = self._catalog
        waiting = catalog.select(_OLDEST, namespace=namespace, deployment=deployment)
        name, day = name_file(waiting[0][2], waiting[0][1]), name_day(waiting[0][2])
        if (content := self._folder.read(name)) is not None:
            list(self._adopt({name: len(content)}))
            if name in self.damaged:
                raise self.damaged[name]
            return
        parts, digests, rows, size = defaultdict(list), [], 0, 0
        for sequence, digest, arrived, count, length in waiting:
            if rows >= FILE_ROWS or size >= FILE_BYTES or name_day(arrived) != day:
                break
            parts[rows // _PARSED_ROWS].append(sequence)
            digests.append(digest)
            rows, size = rows + count, size + length
        table = pa.concat_tables(
            parquet.parse_blocks(catalog.select(_BODIES, one)) for one in parts.values()
        )
        if not (latest := list(self._read_latest(namespace, deployment))):
            self._check_mounted()
        catalog.store(name, parquet.with_blocks(parquet.drop_duplicates(table, latest), digests))

    def _check_mounted(self) -> None:
        """Raise if all files are missing, because a remounted volume would hide a new one."""
        known = {name for (name,) in self._catalog.select("SELECT name FROM archive_file")}
        if known and known.isdisjoint(self._folder.list_sizes()):
            raise self._folder.explain_missing(known)

    def _read_latest(self, namespace: str, deployment: str) -> Iterator[pa.Table]:
        """Yield the rows that a client may have sent again in other batches."""
        for (name,) in self._catalog.select(_LATEST, namespace=namespace, deployment=deployment):
            if content := self._folder.read(name):
                with suppress(StoreError):  # a damaged file must not stop new ones
                    yield parquet.parse_file(content, name, list(parquet.IDENTITY))

    def _read(self, name: str) -> pa.Table | None:
        """Return the rows of a file, unless it is damaged."""
        try:
            return self._catalog.read(name)
        except StoreError as error:
            if error.code != "ArchiveDamaged":
                raise
            self.damaged[name] = error
            return None

    def _adopt(self, sizes: Mapping[str, int]) -> Steps:
        """Index unknown or changed files, after repeating their erasures in the database.

        That takes a scan, so all files with tombstones share one, and are read again afterwards.
        """
        tombstones, later = set[parquet.Tombstone](), []
        for name, size in sizes.items():
            if (table := self._read(name)) is None:
                continue
            if own := parquet.list_tombstones(table):
                tombstones |= own
                later.append(name)
            else:
                self._clean(name, table, size)
            yield
        if tombstones:
            found = find_erased_rows(self._catalog, tombstones, self._load_keys())
            for namespace, rows in found.items():
                self._erase_rows(namespace, rows)
        for name in later:
            self._clean(name, self._catalog.read(name), sizes[name])
            yield

    def _clean(self, name: str, table: pa.Table, size: int) -> None:
        """Delete a file's erased rows, and index the others."""
        namespace = parquet.get_first(table, "namespace")
        self._erase_listed(table, namespace)
        erased = self._find_erased(table, namespace)
        rows = parquet.list_rows(table, "request_id", "row_index") if erased else ()
        mask = [{ALL_ROWS, row}.isdisjoint(erased.get(request, ())) for request, row in rows]
        kept = table if all(mask) else table.filter(mask)
        is_complete = self._catalog.select(_IS_COMPLETE, name=name)
        lost = 0 if is_complete else count_lost(self._begin_subjects, kept)
        if all(mask):
            self._catalog.register(name, table, size, lost)
        else:
            keys = self._load_keys()
            marks = {one: keys.digest(sha256_digest(one)).hex() for one in erased}
            stones = {(namespace, marks[one], row) for one in erased for row in erased[one]}
            self._catalog.store(name, parquet.add_tombstones(kept, stones), lost)
            self.erased["archived_predictions"] += mask.count(False)

    def _load_keys(self) -> SubjectKeys:
        with self._begin_subjects() as index:
            mark_erasing(index.execute, index.keys.require_all())
            return index.keys

    def _erase_listed(self, table: pa.Table, namespace: str) -> None:
        """Erase the requests of listed subjects from the database, which may have their inputs."""
        listed = {
            one.hex() for (one,) in self._catalog.select("SELECT subject FROM erased_subject")
        }
        found = set()
        for column in parquet.SUBJECTS:
            own = parquet.select_subjects(table, column, listed)
            for request, row, names in parquet.list_rows(own, "request_id", "row_index", column):
                found.add((request, ALL_ROWS if column == "subject" else row))
                self.found.update(names.split())
        self._erase_rows(namespace, found)

    def _erase_rows(self, namespace: str, rows: set[tuple[str, int]]) -> None:
        while some := [rows.pop() for _ in range(min(len(rows), _ERASED_AT_ONCE))]:
            with self._begin_subjects() as index:
                keys = index.resolver.resolve_requests(namespace, {one for one, _ in some})
                counts = index.erase_rows({RowKey(keys[one], row) for one, row in some})
            del counts["requests"]  # those in the sample have been counted
            self.erased += counts

    def _find_erased(self, table: pa.Table, namespace: str) -> dict[str, set[int]]:
        """Return the rows of each request that have a tombstone."""
        if not (stones := {one for (one,) in self._catalog.select("SELECT request FROM erased")}):
            return {}
        spellings = spell_requests(namespace, table["request_id"].to_pylist())
        list_marks = self._load_keys().list_marks
        requests = {one for key, one in spellings.items() if stones.intersection(list_marks(key))}
        with self._begin_subjects() as index:
            keys = index.resolver.resolve_requests(namespace, requests)
            erased = index.find_erased(keys.values())
        return {one: erased[key] for one, key in keys.items() if key in erased}


def find_erased_rows(
    catalog: Catalog, tombstones: Collection[Tombstone], keys: SubjectKeys
) -> dict[str, set[tuple[str, int]]]:
    """Return by namespace the erased requests and rows that may still be in the database."""
    wanted = {digest for _, digest, _ in tombstones}
    marks = ((mark, one) for one in _list_requests(catalog) for mark in keys.list_marks(one))
    digests = ((mark[:KEYED_BYTES].hex(), one) for mark, one in marks)
    requests = {digest: one for digest, one in digests if digest in wanted}
    found = defaultdict(set)
    for namespace, digest, row in tombstones:
        if digest in requests:
            found[namespace].add((requests[digest], row))
    return found


def count_lost(
    begin_subjects: Callable[[], AbstractContextManager[SubjectIndex]], table: pa.Table
) -> int:
    """Return the number of a file's sampled rows whose request the database lacks."""
    namespace, deployment = get_first(table, "namespace"), get_first(table, "deployment")
    lost = Counter(table["request_id"].filter(table["sampled"]).to_pylist())
    requests = list(lost)
    for start in range(0, len(requests), _CHECKED_AT_ONCE):
        keys = spell_requests(namespace, requests[start : start + _CHECKED_AT_ONCE])
        with begin_subjects() as index:
            stored = index.list_scopes(keys)
        for key, owner in stored:
            if strip_namespace(owner) == deployment:
                del lost[keys[key]]
    return lost.total()


def _list_requests(catalog: Catalog) -> Iterator[str]:
    for table in _UNLINKED:
        last = ""
        while page := catalog.select(_PAGE.format(table), last=last):
            yield from (key.partition(SEPARATOR)[2] or key for (key,) in page)
            (last,) = page[-1]
