"""Remembers the latest rows of an import, to recognize them in a file or range that has changed.

The ledger cannot do that: it forgets expired labels, and a person may have corrected others.
"""

from base64 import b64decode, b64encode
from collections.abc import Set as AbstractSet
from math import inf, nextafter
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pydantic import BaseModel

from sluice.services.labels.incremental.progress import NO_RANK
from sluice.services.labels.incremental.staging import StagedRows

RECENT_ROWS: Final = 100_000
"""At up to 32 bytes each, they fit in one document of the ledger."""
_SCHEMA: Final = pa.schema([("key", pa.uint64()), ("hash", pa.uint64()), ("rank", pa.float64())])


class RecentRows(BaseModel):
    """The hashes of the submitted rows with the highest watermarks."""

    parquet: str = ""
    """In Base64, the hash of what each row labels, the hash of the whole row, and its rank."""
    floor: float = NO_RANK
    """A row with a lower rank may have been submitted although it is not listed."""

    def to_table(self) -> pa.Table:
        """Return the listed rows."""
        if not self.parquet:
            return _SCHEMA.empty_table()
        return pq.read_table(pa.BufferReader(b64decode(self.parquet)))

    def drop_changed(self, staged: StagedRows, floor: float) -> "RecentRows":
        """Return the rows that still describe the ledger if a run stops halfway."""
        rows = staged.find_unchanged(floor)
        if len(rows) == len(self.to_table()):
            return self
        return RecentRows(parquet=_encode(rows), floor=self.floor)

    def add_staged(self, staged: StagedRows, floor: float, top_rank: float) -> "RecentRows":
        """Return the newest rows after a run, whose source has no rank above `top_rank`."""
        newest = staged.find_newest(RECENT_ROWS + 1, floor, top_rank)
        omitted = (nextafter(one, inf) for one in newest["rank"][RECENT_ROWS:].to_pylist())
        return RecentRows(
            parquet=_encode(newest[:RECENT_ROWS]), floor=min(max([self.floor, *omitted]), top_rank)
        )

    def keep(self, keys: AbstractSet[int]) -> "RecentRows":
        """Return only the rows with these keys."""
        rows = self.to_table()
        rows = rows.filter(pc.is_in(rows["key"], pa.array(keys, pa.uint64())))
        return RecentRows(parquet=_encode(rows), floor=self.floor)


def _encode(rows: pa.Table) -> str:
    file = pa.BufferOutputStream()
    pq.write_table(rows, file, compression="zstd", use_dictionary=False)
    return b64encode(file.getvalue().to_pybytes()).decode()
