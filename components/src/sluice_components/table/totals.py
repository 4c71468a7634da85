"""Leave out the totals that spreadsheets and reports write below a table."""

import csv
import re
from collections.abc import Sequence
from typing import Any, Final

from sluice_package.portable.number_text import STYLES, SYMBOLS, parse_number

CAPTION: Final = re.compile(
    r"(?:(?:grand )?totals?|total (?:général|general|geral)|totale|totaal|sum|somme|suma|summe"
    r"|gesamt(?:ergebnis)?|count|anzahl|average|итого|всего|合計) ?:?",
    re.IGNORECASE,
)
LAST_ROWS: Final = 200
"""The number of rows at the end of a table that `count_totals` needs."""
_TAIL_BYTES: Final = 2**16
_FEWEST_ADDENDS: Final = 2

Row = Sequence[str]


def count_totals(rows: Sequence[Row]) -> int:
    """Return how many of the last rows have only a caption and numbers.

    A caption that an earlier row has too is an ordinary value.
    """
    count = 0
    while len(rows) - count > _FEWEST_ADDENDS and _is_total(rows[-1 - count], rows[: -1 - count]):
        count += 1
    return count


def _is_total(row: Row, earlier: Sequence[Row]) -> bool:
    filled = [(place, cell.strip()) for place, cell in enumerate(row) if cell.strip()]
    if len(filled) <= 1 or not CAPTION.fullmatch(filled[0][1]):
        return False
    (place, caption), *others = filled
    is_value = any(place < len(one) and one[place].strip() == caption for one in earlier)
    return not is_value and all(_is_number(cell) for _, cell in others)


def _is_number(cell: str) -> bool:
    return any(parse_number(cell, decimal, SYMBOLS) is not None for decimal in STYLES)


class StreamWithoutTotals:
    """A stream of delimited UTF-8 text that ends before its totals."""

    def __init__(self, stream: Any, separator: str) -> None:
        self._stream, self._separator = stream, separator
        self._held, self._is_read, self._is_cut = b"", False, False
        self.closed = False

    @property
    def lines(self) -> int | None:
        """The number of lines in the text, if it is known."""
        return None if self._is_cut else getattr(self._stream, "lines", None)

    def read(self, size: int) -> bytes:
        """Read the next bytes. Fewer than `size` are returned only at the end."""
        while not self._is_read and (lacking := size + _TAIL_BYTES - len(self._held)) > 0:
            self._held += (block := self._stream.read(lacking))
            if not block:
                self._is_read = True
                self._cut()
        given, self._held = self._held[:size], self._held[size:]
        return given

    def _cut(self) -> None:
        lines = self._held[-_TAIL_BYTES:].splitlines(keepends=True)
        blanks = b" \t\r\n\x1a" + self._separator.encode()
        places = [place for place, line in enumerate(lines) if line.strip(blanks)][-LAST_ROWS:]
        texts = (lines[place].decode(errors="replace") for place in places)
        rows = [next(csv.reader([one], delimiter=self._separator)) for one in texts]
        if count := count_totals(rows):
            self._held, self._is_cut = self._held[: -sum(map(len, lines[places[-count] :]))], True
