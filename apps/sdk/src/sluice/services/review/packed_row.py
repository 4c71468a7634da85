"""Packs a review row into one opaque string that other programs preserve.

Spreadsheets round long IDs, strip zeros and turn values into dates. The queue may also have dropped
a row by the time its label arrives. Each exported row therefore includes a packed copy of itself,
with a checksum.
"""

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import replace
from typing import Final

from pydantic import TypeAdapter
from sluice_base.text import Text
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import MAX_BODY_BYTES, ReviewRow

FIELD: Final = "sluice_row"
MAX_CELL: Final = 32_000
"""Excel keeps 32,767 characters of a cell."""
_ROW: Final = TypeAdapter(ReviewRow)


def pack_row(row: ReviewRow) -> str:
    """Pack a row into text that starts with a letter. Inputs too large for a cell are omitted."""
    packed = urlsafe_b64encode(zlib.compress(_ROW.dump_json(row))).decode()
    return packed if len(packed) <= MAX_CELL else pack_row(replace(row, inputs=""))


def unpack_row(packed: str, location: str) -> ReviewRow:
    """Return the row that `pack_row` packed.

    Raises:
        LedgerError: The text was modified.
    """
    try:
        content = zlib.decompressobj().decompress(urlsafe_b64decode(packed), MAX_BODY_BYTES)
        return _ROW.validate_json(content)
    except (ValueError, zlib.error):
        raise LedgerError(
            Text("{}: {} was modified after {sluice review export}", location, FIELD),
            hint="restore it from the exported file (nothing was submitted)",
            code="InvalidRowReference",
        ) from None
