"""Holds the rows of an import on disk, and recognizes those that an earlier run has submitted.

Rows are staged, so that the source is released before the first submission. `RowLog` remembers
them, to recognize them in a file or range that has changed. The ledger cannot do that: it forgets
expired labels, and a person may have corrected others.
"""

# ruff: noqa: S608 - only numbers are interpolated

from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import dropwhile
from typing import Any, Final, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pydantic import BaseModel
from sluice_components.environment import digest_json
from sluice_features.errors import FeatureError
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import DOCUMENT_DAYS, MonitoringStore

from sluice.services.labels.incremental.columns import SCHEMA
from sluice.services.labels.incremental.progress import (
    NO_RANK,
    POSITIONS,
    ImportDocument,
    Part,
    build_key,
)

SUBMITTED: Final = -1
LOG_SCHEMA: Final = pa.schema([("key", pa.uint64()), ("hash", pa.uint64()), ("rank", pa.float64())])
Entry: TypeAlias = tuple[int, int, float]
"""A row of `LOG_SCHEMA`."""
_MEMORY_BYTES: Final = 256 << 20
_KEY: Final = 'HASH(request_id, "row", deployment)'
_REMAINDER: Final = (
    f"IF(ABS(rank) < {2**53}, 0,"
    " COALESCE(TRY_CAST(TRY_CAST(watermark AS HUGEINT) - TRY_CAST(rank AS HUGEINT) AS BIGINT), 0))"
)
"""What a long integer has lost by being rounded to its rank."""
_HASH: Final = f'XOR(HASH(request_id, "row", label, subject, deployment, rank), HASH({_REMAINDER}))'
"""The hash of 0 is 0, so only a long integer affects a checksum with its remainder."""
_POSITION: Final = f"HASH(request_id) % {POSITIONS}"
_REMEMBERED: Final = (
    "(SELECT key, hash, rank FROM log LEFT JOIN"
    " (SELECT hash, MAX(entry) AS cancelled FROM log WHERE rank IS NULL GROUP BY 1) USING (hash)"
    " WHERE entry > COALESCE(cancelled, -1))"
)
_SURE_ROWS: Final = 100
"""This many labels for row 1, and none for row 0, are taken as proof of one-based rows."""

RECENT_ROWS: Final = 100_000
"""The entries of a page. At up to 32 bytes each, they fit in one document of the ledger."""
_RENEW_SECONDS: Final = DOCUMENT_DAYS * 86_400 / 4
"""The ledger deletes a document that has not been written for `DOCUMENT_DAYS`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """What a reader has found."""

    parts: list[Part]
    """All parts of the source. The column `part` of a staged row is an index into this list."""
    behind: int = 0
    """The rows that have appeared with a watermark from before the last run's."""
    may_repeat: bool = True
    """Whether the parts to send replace earlier ones."""
    oldest: float = NO_RANK
    """No row with a lower rank has been added, changed or removed."""


class StagedRows:
    """The rows that a run has read."""

    def __init__(self, session: DuckDbSession) -> None:
        self._session, self._logged = session, 0

    def fill(self, tables: Iterable[pa.Table]) -> None:
        """Store all rows, which have the columns of `SCHEMA`."""
        batches = (batch for table in tables for batch in table.to_batches())
        self._session.add_batches("staged", pa.RecordBatchReader.from_batches(SCHEMA, batches))

    def summarize(self, before: Iterable[Part]) -> Mapping[int, Part]:
        """Return the parts that have rows. One that equals an earlier part keeps its position."""
        sent = {one.checksum: one.sent for one in before}
        found = self._select(
            f"SELECT part, COUNT(*), MAX(rank), SUM({_HASH}) FROM staged GROUP BY 1 ORDER BY 1"
        )
        return {
            number: Part(rows=rows, rank=rank, checksum=int(total), sent=sent.get(int(total), 0))
            for number, rows, rank, total in found
        }

    def find_watermark(self, rank: float) -> str:
        """Return the text of the highest watermark with a rank."""
        ((text,),) = self._select(
            f"SELECT watermark FROM staged WHERE rank = {_quote(rank)}"
            f" ORDER BY {_REMAINDER} DESC, watermark DESC LIMIT 1"
        )
        return str(text)

    def is_one_based(self) -> bool:
        """Return whether the rows of each request are evidently numbered from 1."""
        ((first, second),) = self._select(
            """SELECT COUNT_IF("row" = ''), COUNT_IF("row" = '1') FROM staged"""
        )
        return not first and (second or 0) >= _SURE_ROWS

    def add_log(self, pages: Iterable[pa.Table], starts: Sequence[int], floor: float) -> None:
        """Find the rows that a `RowLog` lacks, which the methods below require.

        Args:
            pages: The log's pages.
            starts: The result of `Progress.list_starts`. Rows before these positions are not due.
            floor: The log's floor. The rows up to it are added to the log even if they are not due.
        """

        def number() -> Iterator[pa.RecordBatch]:
            for page in pages:
                first, self._logged = self._logged, self._logged + len(page)
                entries = pa.array(np.arange(first, self._logged))
                yield from page.append_column("entry", entries).to_batches()

        schema = LOG_SCHEMA.append(pa.field("entry", pa.int64()))
        self._session.add_batches("log", pa.RecordBatchReader.from_batches(schema, number()))
        self._session.add_table("starts", pa.table({"number": range(len(starts)), "start": starts}))
        is_old = f"rank <= {_quote(floor)}" if floor > NO_RANK else "FALSE"
        unlisted = self._session.read(
            f"FROM (SELECT {_KEY} AS key, {_HASH} AS hash, rank, {_POSITION} AS place,"
            " place >= start AS is_due FROM staged JOIN starts ON number = part"
            f" WHERE is_due OR {is_old}) ANTI JOIN {_REMEMBERED} USING (hash)"
        )
        self._session.add_batches("unlisted", unlisted)

    def find_replaced(self, floor: float, oldest: float) -> Iterator[pa.RecordBatch]:
        """Yield entries that cancel the rows which other versions have replaced in the source.

        A row that has only been deleted stays in the log, because it may be loaded again.
        """
        if not self._logged:
            return
        changed = f"SELECT key FROM unlisted WHERE is_due AND rank >= {_quote(floor)}"
        yield from self._session.read(
            f"SELECT key, hash, CAST(NULL AS DOUBLE) AS rank FROM (FROM {_REMEMBERED}"
            f" SEMI JOIN ({changed}) USING (key) WHERE rank >= {_quote(oldest)})"
            f" ANTI JOIN (SELECT {_HASH} AS hash FROM staged WHERE {_KEY} IN ({changed}))"
            " USING (hash)"
        )

    def find_accepted(self, rejected: Sequence[int]) -> Iterator[pa.RecordBatch]:
        """Yield entries for the rows that the log lacks, except those with a rejected key."""
        keys = pa.array(np.asarray(rejected, np.uint64))
        self._session.add_table("rejected", pa.table({"key": keys}))
        yield from self._session.read(
            "SELECT key, hash, rank FROM unlisted ANTI JOIN rejected USING (key) ORDER BY rank"
        )

    def iterate(self, start: int) -> Iterator[tuple[Any, ...]]:
        """Yield the rows from a position, at least of the labels that have a new version.

        Each has its position, ID, row, deployment, rank, remainder, part, label, subject, key
        and hash. The part of a row in the log is `SUBMITTED`.

        Gates decide during an import, so the order is random. The versions of one label are
        adjacent, with the newest first.
        """
        part, due = "part", ""
        if self._logged:
            part = f"IF({_HASH} IN (SELECT hash FROM unlisted), part, {SUBMITTED})"
            due = " AND place IN (SELECT place FROM unlisted WHERE is_due)"
        return self._select(
            f'SELECT {_POSITION} AS place, request_id, "row", deployment, rank, {_REMAINDER},'
            f" {part}, label, subject, {_KEY}, {_HASH} FROM staged"
            f" WHERE place >= {start}{due} ORDER BY 1, 2, 3, 4, 5 DESC, 6 DESC"
        )

    def _select(self, query: str) -> Iterator[tuple[Any, ...]]:
        for batch in self._session.read(query):
            columns = (one.to_numpy(zero_copy_only=False).tolist() for one in batch.columns)
            yield from zip(*columns, strict=True)


@contextmanager
def stage_rows() -> Iterator[StagedRows]:
    """Provide temporary storage.

    Raises:
        LedgerError: The temporary directory is full or unusable.
    """
    try:
        with closing(DuckDbSession(memory=_MEMORY_BYTES)) as session:
            yield StagedRows(session)
    except FeatureError as error:
        hint = "set TMPDIR to a folder with more free space, or select fewer rows"
        raise LedgerError(error.problem, hint=hint, code=error.code) from None


def _quote(rank: float) -> str:
    return f"CAST('{rank!r}' AS DOUBLE)"


class RecentRows(BaseModel):
    """The last page of the log, and the list of the full ones."""

    parquet: str = ""
    """The entries, in Base64."""
    pages: list[tuple[str, float]] = []
    """The document and the highest rank of each full page, oldest first."""
    floor: float = NO_RANK
    """A row with a lower rank may have been submitted although it is not listed."""
    renewed: float = 0
    """When all pages were last written, in seconds since the epoch."""

    def to_table(self) -> pa.Table:
        """Return the entries of this page."""
        if not self.parquet:
            return LOG_SCHEMA.empty_table()
        return pq.read_table(pa.BufferReader(b64decode(self.parquet)))


class RowLog:
    """The log of one import. Every method raises `LedgerError` if the ledger is unavailable.

    The rows form a log, whose full pages never change. An entry has the hash of what a row labels,
    the hash of the whole row, and its rank. An entry without a rank cancels the earlier ones of its
    row.

    A run sends its rows in random order, and appends them by rank at its end. Until then, a journal
    has the entries of each acknowledged batch, from which the next run recovers if this one is
    interrupted.
    """

    def __init__(self, ledger: MonitoringStore, name: str) -> None:
        self._ledger, self._name, self._batches = ledger, name, 0
        self._store = ImportDocument(ledger, f"{name}-recent", RecentRows)
        self.is_new = self._store.is_new
        self.last = self._saved = self._store.loaded
        """A new value takes effect with the next `append`."""
        self.append(self._read_journal())
        self.clear_journal()

    def add_to_journal(self, entries: Sequence[Entry]) -> None:
        """Store the entries of a batch that the ledger has accepted."""
        if entries:
            rows = pa.table(list(zip(*entries, strict=True)), schema=LOG_SCHEMA)
            self._save_batch(self._batches, _encode(rows))
            self._batches += 1

    def clear_journal(self) -> None:
        """Empty the journal from its end, so that an interruption leaves no gap in it."""
        while self._batches:
            self._batches -= 1
            self._save_batch(self._batches, "")

    def _save_batch(self, number: int, parquet: str) -> None:
        body = RecentRows(parquet=parquet).model_dump_json(exclude_defaults=True)
        self._ledger.put_document(build_key(f"{self._name}-batch-{number}"), body)

    def _read_journal(self) -> Iterator[pa.RecordBatch]:
        while rows := self._load_page(f"{self._name}-batch-{self._batches}"):
            self._batches += 1
            yield from rows.to_batches()

    def _load_page(self, name: str) -> pa.Table:
        return ImportDocument(self._ledger, name, RecentRows).loaded.to_table()

    def renew(self, now: float) -> None:
        """Keep the pages from expiring, and raise the floor above any that already have."""
        if abs(now - self.last.renewed) < _RENEW_SECONDS:
            return
        pages, floor = [], self.last.floor
        for name, rank in self.last.pages:
            if found := self._ledger.get_document(build_key(name)):
                self._ledger.put_document(build_key(name), found.body)
                pages.append((name, rank))
            else:
                floor = max(floor, rank)
        self.last = RecentRows(parquet=self.last.parquet, pages=pages, floor=floor, renewed=now)

    def read(self, oldest: float) -> Iterator[pa.Table]:
        """Yield the pages, from the first that has a rank of at least `oldest`."""
        for name, _ in dropwhile(lambda page: page[1] < oldest, self.last.pages):
            yield self._load_page(name)
        yield self.last.to_table()

    def append(self, entries: Iterable[pa.RecordBatch] = (), **changes: float) -> None:
        """Store entries and changed fields of the last page, either all of them or none."""
        last, rows = self.last.model_copy(update=changes), None
        pages = list(last.pages)
        for batch in entries:
            rows = last.to_table() if rows is None else rows
            rows = pa.Table.from_batches([*rows.to_batches(), batch.cast(LOG_SCHEMA)])
            while len(rows) > RECENT_ROWS:
                pages.append(self._save_page(rows[:RECENT_ROWS]))
                rows = rows[RECENT_ROWS:]
        if rows is not None:
            last = last.model_copy(update={"parquet": _encode(rows), "pages": pages})
        if last != self._saved:
            self._store.save(last)
        self.last = self._saved = last

    def _save_page(self, rows: pa.Table) -> tuple[str, float]:
        """Name a page by its content, so that a concurrent run cannot overwrite it."""
        body = RecentRows(parquet=_encode(rows)).model_dump_json(exclude_defaults=True)
        name = f"label-rows-{digest_json(body)[-32:]}"
        self._ledger.put_document(build_key(name), body)
        return name, pc.max(rows["rank"].fill_null(NO_RANK)).as_py()


def _encode(rows: pa.Table) -> str:
    file = pa.BufferOutputStream()
    pq.write_table(rows, file, compression="zstd", use_dictionary=False)
    return b64encode(file.getvalue().to_pybytes()).decode()
