"""Holds the rows of a run on disk, so that the source is released before the first submission."""
# ruff: noqa: S608 - only numbers are interpolated

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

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
_POSITION: Final = f"HASH(request_id) % {POSITIONS}"
_IS_RECENT: Final = f"{_HASH} IN (SELECT hash FROM recent)"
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
    replacements: Sequence[tuple[Sequence[int], Sequence[Part]]] = ()
    """The indexes of each group of parts, and the earlier parts that it replaces."""


class Tally(NamedTuple):
    """The rows of a part that an earlier run may have read."""

    rows: int = 0
    """All rows of the part."""
    checksum: int = 0
    """The checksum of the rows up to the last run's highest watermark."""
    old_rows: int = 0
    """Of those, the rows that are remembered or too old to be recognized."""
    old_checksum: int = 0
    rank: float = NO_RANK
    """The highest rank below the floor."""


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
        """Store the rows of `RecentRows`, which the methods below require."""
        self._session.add_table("recent", rows)

    def add_starts(self, starts: Sequence[int]) -> None:
        """Store the position from which `find_unchanged` and `find_newest` take each part."""
        table = pa.table({"number": range(len(starts)), "start": starts})
        self._session.add_table("starts", table)

    def tally(self, floor: float, last_rank: float) -> Mapping[int, Tally]:
        """Return a tally for each part that has rows up to the last run's highest rank."""
        is_behind = f"rank <= {_quote(last_rank)}"
        found = self._select(
            f"SELECT {self._part}, COUNT(*), SUM(IF({is_behind}, hash, 0)),"
            " COUNT(*) FILTER (is_old), SUM(IF(is_old, hash, 0)),"
            f" MAX(IF(rank < {_quote(floor)}, rank, {_quote(NO_RANK)}))"
            f" FROM (SELECT part, rank, {_HASH} AS hash,"
            f" {is_behind} AND (rank < {_quote(floor)} OR {_IS_RECENT}) AS is_old FROM staged)"
            f" GROUP BY 1 HAVING BOOL_OR({is_behind})"
        )
        return {
            number: Tally(rows, int(total), old_rows, int(old_total), rank)
            for number, rows, total, old_rows, old_total, rank in found
        }

    def find_unchanged(self, floor: float) -> pa.Table:
        """Return the recent rows of the labels that this run cannot replace."""
        return self._session.read(
            f"{self._query_unchanged(floor)} ORDER BY rank DESC, hash"
        ).read_all()

    def find_newest(self, count: int, floor: float, top_rank: float) -> pa.Table:
        """Return the newest of the rows that the ledger has if it accepts all staged ones.

        A deleted row may be loaded again. Its rank is limited to `top_rank`, so that a watermark in
        the future does not occupy the list forever.
        """
        listed = f"SELECT {_HASH} FROM staged WHERE {_IS_RECENT}"
        return self._session.read(
            f"SELECT {_KEY} AS key, {_HASH} AS hash, rank FROM staged"
            f" JOIN starts ON number = {self._part} WHERE {_POSITION} >= start OR {_IS_RECENT}"
            f" UNION ALL SELECT key, hash, LEAST(rank, {_quote(top_rank)})"
            f" FROM ({self._query_unchanged(floor)}) WHERE hash NOT IN ({listed})"
            f" ORDER BY rank DESC, hash LIMIT {count}"
        ).read_all()

    def _query_unchanged(self, floor: float) -> str:
        changed = (
            f"SELECT {_KEY} FROM staged JOIN starts ON number = {self._part}"
            f" WHERE {_POSITION} >= start AND rank >= {_quote(floor)}"
            f" AND {_KEY} IN (SELECT key FROM recent) AND NOT {_IS_RECENT}"
        )
        return f"SELECT * FROM recent WHERE key NOT IN ({changed})"

    def iterate(self, start: int) -> Iterator[tuple[Any, ...]]:
        """Yield the rows from a position.

        Each has its position, ID, row, deployment, rank, remainder, part, label, subject and key.
        The part of a recent row is `SUBMITTED`.

        Gates decide during an import, so the order is random. The versions of one label are
        adjacent, with the newest first.
        """
        part = f"IF({_IS_RECENT}, {SUBMITTED}, {self._part})"
        return self._select(
            f'SELECT {_POSITION} AS place, request_id, "row", deployment, rank, {_REMAINDER},'
            f" {part}, label, subject, {_KEY} FROM staged WHERE place >= {start}"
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
