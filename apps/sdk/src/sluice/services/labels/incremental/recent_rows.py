"""Remembers the rows of an import, to recognize them in a file or range that has changed.

The ledger cannot do that: it forgets expired labels, and a person may have corrected others.

The rows form a log, whose full pages never change. An entry has the hash of what a row labels, the
hash of the whole row, and its rank. An entry without a rank cancels the earlier ones of its row.

A run sends its rows in random order, and appends them by rank at its end. Until then, a journal has
the entries of each acknowledged batch, from which the next run recovers if this one is interrupted.
"""

from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Sequence
from itertools import dropwhile
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pydantic import BaseModel
from sluice_components.environment import digest_json
from sluice_ledger.monitoring import DOCUMENT_DAYS, MonitoringStore

from sluice.services.labels.incremental.progress import NO_RANK, ImportDocument, build_key
from sluice.services.labels.incremental.staging import LOG_SCHEMA, Entry

RECENT_ROWS: Final = 100_000
"""The entries of a page. At up to 32 bytes each, they fit in one document of the ledger."""
_RENEW_SECONDS: Final = DOCUMENT_DAYS * 86_400 / 4
"""The ledger deletes a document that has not been written for `DOCUMENT_DAYS`."""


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
    """The log of one import. Every method raises `LedgerError` if the ledger is unavailable."""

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
