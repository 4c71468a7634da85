"""A row of the queue as one word that other programs hand back unchanged.

Spreadsheets round long ids, cut zeros and turn values into dates, and the queue may have dropped a
row by the time its label comes. So an exported row carries itself, with a checksum.
"""

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import replace
from typing import Final

from pydantic import TypeAdapter
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import MAX_BODY_BYTES, ReviewRow

FIELD: Final = "sluice_row"
MAX_CELL: Final = 32_000
"""Excel keeps 32,767 characters of a cell."""
_ROW: Final = TypeAdapter(ReviewRow)


def pack_row(row: ReviewRow) -> str:
    """Begins with a letter; inputs that would not fit into a cell are left to the ledger."""
    packed = urlsafe_b64encode(zlib.compress(_ROW.dump_json(row))).decode()
    return packed if len(packed) <= MAX_CELL else pack_row(replace(row, inputs=""))


def unpack_row(packed: str, location: str) -> ReviewRow:
    """The row that `pack_row` had.

    Raises:
        LedgerError: The text was changed.
    """
    try:
        content = zlib.decompressobj().decompress(urlsafe_b64decode(packed), MAX_BODY_BYTES)
        return _ROW.validate_json(content)
    except (ValueError, zlib.error):
        raise LedgerError(
            f"{location}: {FIELD} is not what `sluice review export` wrote; take it from the"
            " exported file (nothing of this one was taken)",
            code="InvalidRowReference",
        ) from None
