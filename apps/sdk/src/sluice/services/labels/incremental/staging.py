"""Holds the rows of a run on disk, so that the source is released before the first submission."""
# ruff: noqa: S608 - only numbers are interpolated

from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any, Final

import pyarrow as pa
from sluice_features.errors import FeatureError
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_ledger.errors import LedgerError

from sluice.services.labels.incremental.columns import SCHEMA
from sluice.services.labels.incremental.progress import NO_RANK, POSITIONS, Part

SUBMITTED: Final = -1
_MEMORY_BYTES: Final = 256 << 20
_KEY: Final = 'HASH(request_id, "row", deployment)'
_REMAINDER: Final = (
    f"IF(ABS(rank) < {2**53}, 0,"
    " COALESCE(TRY_CAST(TRY_CAST(watermark AS HUGEINT) - TRY_CAST(rank AS HUGEINT) AS BIGINT), 0))"
)
"""What a long integer has lost by being rounded to its rank."""
_HASH: Final = f'XOR(HASH(request_id, "row", label, subject, deployment, rank), HASH({_REMAINDER}))'
"""The hash of 0 is 0, so only a long integer affects a checksum with its remainder."""
_SURE_ROWS: Final = 100
"""This many labels for row 1, and none for row 0, are taken as proof of one-based rows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """What a reader has found."""

    parts: list[Part]
    """All parts of the source. The column `part` of a staged row is an index into this list."""
    behind: int = 0
    """The rows that have appeared with a watermark from before the last run's."""
    may_repeat: bool = True
    """Whether the parts to send replace earlier ones."""


class StagedRows:
    """The rows that a run has read."""

    def __init__(self, session: DuckDbSession) -> None:
        self._session, self._part = session, "part"

    def fill(self, tables: Iterable[pa.Table]) -> None:
        """Store all rows, which have the columns of `SCHEMA`."""
        batches = (batch for table in tables for batch in table.to_batches())
        self._session.add_batches("staged", pa.RecordBatchReader.from_batches(SCHEMA, batches))

    def split_newest(self, part: int, rows: int) -> None:
        """Move this many of the last part's newest rows, and any that tie, to another part."""
        own = f"FROM staged WHERE part = {part}"
        newest = f"SELECT rank {own} ORDER BY rank DESC LIMIT {rows}"
        ((cut,),) = self._select(
            f"SELECT COALESCE(MAX(rank), {_quote(NO_RANK)}) {own}"
            f" AND rank < (SELECT MIN(rank) FROM ({newest}))"
        )
        if cut > NO_RANK:
            self._part = f"part + CAST(part = {part} AND rank > {_quote(cut)} AS INT)"

    def summarize(self, before: Iterable[Part]) -> Mapping[int, Part]:
        """Return the parts that have rows. One that equals an earlier part keeps its position."""
        sent = {one.checksum: one.sent for one in before}
        found = self._select(
            f"SELECT {self._part}, COUNT(*), MAX(rank), SUM({_HASH}) FROM staged"
            " GROUP BY 1 ORDER BY 1"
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

    def add_recent(self, rows: pa.Table) -> None:
        """Store the rows of `RecentRows`, which `find_newest` and `iterate` require."""
        self._session.add_table("recent", rows)

    def find_newest(self, count: int, top_rank: float) -> pa.Table:
        """Return the newest of the staged rows and of the recent ones for other labels."""
        replaced = f"SELECT {_KEY} FROM staged WHERE {_KEY} IN (SELECT key FROM recent)"
        return self._session.read(
            f"SELECT {_KEY} AS key, {_HASH} AS hash, rank FROM staged UNION ALL"
            f" SELECT * FROM recent WHERE rank <= {_quote(top_rank)}"
            f" AND key NOT IN ({replaced}) ORDER BY rank DESC, hash LIMIT {count}"
        ).read_all()

    def iterate(self, start: int) -> Iterator[tuple[Any, ...]]:
        """Yield the rows from a position.

        Each has its position, ID, row, deployment, rank, remainder, part, label and subject. The
        part of a recent row is `SUBMITTED`.

        Gates decide during an import, so the order is random. The versions of one label are
        adjacent, with the newest first.
        """
        part = f"IF({_HASH} IN (SELECT hash FROM recent), {SUBMITTED}, {self._part})"
        return self._select(
            f'SELECT HASH(request_id) % {POSITIONS} AS place, request_id, "row", deployment, rank,'
            f" {_REMAINDER}, {part}, label, subject FROM staged WHERE place >= {start}"
            " ORDER BY 1, 2, 3, 4, 5 DESC, 6 DESC"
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
