"""Read the numbers in a column of labels or predictions.

A misread outcome becomes wrong evidence, so a cell with two reasonable readings is an error here.
"""

from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Final, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.portable.number_text import AMBIGUOUS
from sluice_package.schema import ColumnType

from sluice_components.table.cells import (
    ANY_NOTATION,
    NumberEvidence,
    strip_notation,
    to_plain_numbers,
)
from sluice_components.table.convert import PERCENT, SettledFormat, find_other_units
from sluice_components.table.format import NumberStyle, TableFormat
from sluice_components.table.settle import ColumnEvidence, collect_evidence

_GROUPED: Final = r"^[-+]?[1-9][0-9]{0,2}(?:[.,][0-9]{3})+(?:[.,][0-9]*)?$"
_OPEN_POINT: Final = r"^[-+]?[1-9][0-9]{0,2}\.[0-9]{3}$"
"""Matches a number whose point could be a decimal point or a thousands separator."""
_MOSTLY: Final = 0.9


class Doubt(NamedTuple):
    """A cell that cannot be read safely."""

    row: int
    expected: str
    hint: str
    code: str


class OutcomeNumbers:
    """Reads one column of text, in one or several batches."""

    def __init__(
        self,
        read_column: Callable[[], Iterable[pa.ChunkedArray]],
        stated: TableFormat,
        *,
        is_text: bool = True,
        others: NumberEvidence | None = None,
        has_decimal_point: bool = False,
    ) -> None:
        """Prepare the reader.

        Args:
            read_column: Returns all cells. It is called only when they are needed.
            stated: The settings of the source.
            is_text: Whether the table is a text file. In any other, 1.234 may have been stored as a
                number, so a decimal comma elsewhere proves nothing.
            others: The separators in the other numeric columns of the same text file.
            has_decimal_point: Whether some cells are known to have one, which saves a count.
        """
        self._read_column, self._stated, self._is_text = read_column, stated, is_text
        self._others = others or NumberEvidence()
        self._type = ColumnType.FLOAT if has_decimal_point else ColumnType.INTEGER

    @cached_property
    def format(self) -> SettledFormat:
        """The format that the column shows, or else its settings or its file."""
        others = None if self._others.comma and self._others.point else self._others.style
        style = self._stated.number_style or others
        fallback = {"decimal": style and style.value, "thousands": None}
        return self._evidence.settle(self._stated.model_copy(update=fallback))

    def find_doubt(self, cells: pa.ChunkedArray) -> Doubt | None:
        """Return the first cell that is in another unit than its column, or is ambiguous."""
        unit = self.format.unit
        if unit is not None and (row := _find_first(find_other_units(cells, unit))) >= 0:
            expected = f"in {unit} like most others" if unit else "a plain number like most others"
            return Doubt(row, expected, "convert all cells to one unit", code="MixedUnits")
        if self._stated.number_style or not (pattern := self._find_open_pattern()):
            return None
        if (row := _find_first(pc.match_substring_regex(strip_notation(cells), pattern))) < 0:
            return None
        return Doubt(row, "an unambiguous number", "", code="AmbiguousNumber")

    def to_plain(
        self, cells: pa.ChunkedArray, refuse: Callable[[Doubt], Exception]
    ) -> pa.ChunkedArray:
        """Remove currencies and thousands separators from cells that may also be classes.

        A percentage stays as it is, because only the model knows whether 12% is 12 or 0.12.
        """
        is_changed = pc.match_substring_regex(cells, _GROUPED)
        has_notation = pc.match_substring_regex(cells, ANY_NOTATION)
        if pc.any(has_notation).as_py() and _are_mostly_numbers(cells):
            is_changed = pc.or_(is_changed, has_notation)
        if not pc.any(is_changed).as_py():
            return cells
        if doubt := self.find_doubt(cells):
            raise refuse(doubt)
        is_changed = pc.and_not(is_changed, pc.match_substring(cells, PERCENT))
        style = self.format.number_style
        plain = to_plain_numbers(cells, style) if style else strip_notation(cells)
        return pc.if_else(is_changed, plain, cells)

    @cached_property
    def _evidence(self) -> ColumnEvidence:
        return collect_evidence(
            lambda count: (count(pa.table({"": one})) for one in self._read_column()),
            {"": self._type},
            self._stated,
        )[""]

    def _find_open_pattern(self) -> str:
        """Return the pattern of the cells whose separator stays in doubt, or ""."""
        own = self._evidence.numbers
        if own.comma and own.point:
            return f"^{AMBIGUOUS.pattern}"
        if self.format.number_style is NumberStyle.COMMA:
            return "" if self._is_text else _OPEN_POINT
        return _OPEN_POINT if own.hides_thousands or (own.is_open and self._others.comma) else ""


def _are_mostly_numbers(cells: pa.ChunkedArray) -> bool:
    filled = pc.sum(pc.not_equal(cells, "")).as_py()
    return bool(NumberEvidence.count(cells).numbers >= _MOSTLY * filled)


def _find_first(mask: pa.ChunkedArray) -> int:
    return int(pc.index(mask, value=True).as_py())
