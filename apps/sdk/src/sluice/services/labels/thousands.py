"""Removes thousands separators: 1.234 is 1234 next to 1000,50, but not next to 0.5."""

from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from sluice_components.table.cells import NumberEvidence, to_plain_numbers
from sluice_components.table.format import NumberStyle
from sluice_ledger.errors import LedgerError

_GROUPED: Final = r"^[-+]?[1-9][0-9]{0,2}(?:[.,][0-9]{3})+(?:[.,][0-9]*)?$"
_OPEN_POINT: Final = r"^[-+]?[1-9][0-9]{0,2}\.[0-9]{3}$"
"""Matches a number whose point could be a decimal point or a thousands separator."""


class ThousandsReader:
    """Reads the numbers of one column, in one or several batches."""

    def __init__(
        self,
        read_column: Callable[[], Iterable[pa.ChunkedArray]],
        *,
        is_text: bool,
        stated: NumberStyle | None = None,
    ) -> None:
        """Prepare the reader.

        Args:
            read_column: Returns all cells. It is called once, and only if a cell is in doubt.
            is_text: Whether the table is a text file. In any other, 1.234 may have been stored as a
                number, so a decimal comma elsewhere proves nothing.
            stated: The decimal separator that the user has specified.
        """
        self._read_column, self._is_text, self._stated = read_column, is_text, stated

    def convert(self, cells: pa.ChunkedArray, locate: Callable[[int], str]) -> pa.ChunkedArray:
        """Return the cells without thousands separators. `locate` names the cell at an index.

        Raises:
            LedgerError: A number is ambiguous.
        """
        is_grouped = pc.match_substring_regex(cells, _GROUPED)
        if not pc.any(is_grouped).as_py():
            return cells
        signs = self._evidence
        style = None if signs.comma and signs.point else signs.style
        if (signs.comma and not (style and self._is_text)) or (signs.open_comma and not style):
            _refuse_open_point(cells, locate)
        return pc.if_else(is_grouped, to_plain_numbers(cells, style), cells) if style else cells

    @cached_property
    def _evidence(self) -> NumberEvidence:
        if self._stated:
            is_comma = self._stated is NumberStyle.COMMA
            return NumberEvidence(comma=1) if is_comma else NumberEvidence(point=1)
        return sum(map(NumberEvidence.count, self._read_column()), NumberEvidence())


def _refuse_open_point(cells: pa.ChunkedArray, locate: Callable[[int], str]) -> None:
    if (index := pc.index(pc.match_substring_regex(cells, _OPEN_POINT), value=True).as_py()) >= 0:
        text = cells[index].as_py()
        raise LedgerError(
            f"{locate(index)} {text!r} is ambiguous, because it could mean"
            f" {text.replace('.', '')} or {text}",
            hint="use one decimal separator throughout the file and no thousands separators"
            " (nothing was submitted)",
            code="AmbiguousNumber",
        )
