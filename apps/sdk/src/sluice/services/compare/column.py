"""One column of a comparison, read as numbers, times or categories."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from itertools import count
from typing import Final, NamedTuple
from unicodedata import normalize

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_base.text import Text
from sluice_components.table.cells import NumberEvidence
from sluice_components.table.convert import SettledFormat, convert_column, find_deciding_key
from sluice_components.table.format import TableFormat
from sluice_components.table.outcomes import OutcomeNumbers
from sluice_components.table.settle import count_evidence
from sluice_components.table.units import ANY_UNIT
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_package.portable.output_rule import round_threshold
from sluice_package.schema import ColumnType

from sluice.errors import InvalidInputError

_SAMPLE_ROWS, _PIECE_ROWS = 2**12, 2**18
_MOSTLY: Final = 0.9
_MICROSECONDS: Final = 1e6
_POWERS: Final = np.array([float(10**one) for one in range(23)])
"""The powers of ten that are exact floats."""


class Categories(NamedTuple):
    """A column as positions in the list of its values, which is "" first for missing cells."""

    codes: NDArray[np.int32]
    texts: list[str]
    counts: list[int]


@dataclass(frozen=True, kw_only=True, eq=False)
class Column:
    """The cells of a column, with nulls for the missing ones."""

    name: str
    cells: pa.ChunkedArray
    format: TableFormat
    locate: Callable[[int], str]
    """Returns where a row is, such as its file and line."""
    table_numbers: NumberEvidence = field(default_factory=NumberEvidence)
    """The decimal separators in all numeric columns of the same text file."""
    holds_shares: bool = False
    """Whether the cells are percentages that are read as fractions, such as 85% as 0.85."""

    @cached_property
    def sample(self) -> pa.ChunkedArray:
        """Evenly spaced cells that are not missing."""
        step = max((len(self.cells) - self.cells.null_count) // _SAMPLE_ROWS, 1)
        chunks = (one.drop_null()[::step] for one in self.cells.chunks if len(one) > one.null_count)
        return pa.chunked_array(list(chunks), self.cells.type)

    @property
    def holds_text(self) -> bool:
        """Whether the cells are stored as text, which may still be numbers."""
        return bool(pa.types.is_string(self.cells.type))

    @cached_property
    def is_numeric(self) -> bool:
        """Whether nearly all cells are numbers."""
        kind = self.cells.type
        if not pa.types.is_string(kind):
            return bool(
                pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind)
            )
        with suppress(pa.ArrowInvalid):
            return bool(len(self.sample.cast(pa.float64())))
        return NumberEvidence.count(self.sample).numbers >= _MOSTLY * len(self.sample)

    @cached_property
    def has_fractions(self) -> bool:
        """Whether the column has numbers, not all of which are whole."""
        if not self.is_numeric or pa.types.is_integer(self.cells.type):
            return False
        parts = np.split(self.numbers, [_SAMPLE_ROWS])  # the first rows usually decide
        return any((one > np.floor(one)).any() for one in parts)

    @cached_property
    def numbers(self) -> FloatArray:
        """Each cell as a number, or NaN if it is missing."""
        values = self._convert(ColumnType.FLOAT, self._number_format, "a finite number")
        return _from_percent(values) if self.holds_shares else self._widen(values)

    @cached_property
    def unit(self) -> str:
        """The currency or percent sign of a column of numbers, or ""."""
        has_units = (
            self.holds_text and pc.any(pc.match_substring_regex(self.cells, ANY_UNIT)).as_py()
        )
        return (self._number_format.unit or "") if has_units and self.is_numeric else ""

    def reaches(self, threshold: float) -> BoolArray:
        """Return which cells are at least the threshold, also if they were once less precise."""
        exact, *rounded = map(self._round_like_cells, (threshold, *round_threshold(threshold)))
        return (self.numbers >= exact) | np.isin(self.numbers, rounded)

    def _round_like_cells(self, number: float) -> float:
        """Return what `numbers` has for a cell with this value, such as a threshold."""
        if self.holds_shares and number > 1:
            return float(_from_percent(np.array(number)))
        if not pa.types.is_floating(self.cells.type):
            return number
        with np.errstate(over="ignore"):
            stored = np.array([number], dtype=self.cells.type.to_pandas_dtype())
        return float(self._widen(stored.astype(np.float64))[0])

    def _widen(self, values: FloatArray) -> FloatArray:
        """Give short decimals in single precision their exact value: 0.7 instead of 0.69999999."""
        if self.cells.type not in (pa.float16(), pa.float32()):
            return values
        stored = np.finfo(self.cells.type.to_pandas_dtype())
        with np.errstate(all="ignore"):
            places = stored.precision - 1 - np.floor(np.log10(np.abs(values), dtype=np.float32))
            scale = _POWERS[np.nan_to_num(places).clip(0, len(_POWERS) - 1).astype(np.intp)]
            short = np.rint(values * scale) / scale
            return np.where(short.astype(stored.dtype) == values, short, values)

    def read_times(self) -> FloatArray:
        """Return each cell in seconds since 1970, or NaN if it is missing."""
        if pa.types.is_string(self.cells.type) and not (self.format.dates or self.format.timezone):
            for zone in (None, "UTC"):  # Arrow reads plain ISO 8601 many times faster
                with suppress(pa.ArrowInvalid):
                    self.sample.cast(pa.timestamp("us", zone))
                    return _to_floats(self.cells.cast(pa.timestamp("us", zone)))
        pieces, types = [pa.table({"": one}) for one in self._split()], {"": ColumnType.TIMESTAMP}
        written = count_evidence(pieces, types, self.format)[""].settle(self.format)
        return self._convert(ColumnType.TIMESTAMP, written, "an unambiguous date or time")

    @cached_property
    def categories(self) -> Categories:
        """The distinct values as text."""
        codes, values = encode(self.cells)
        texts = convert_column(values, ColumnType.STRING, f"column {self.name!r}").values
        return Categories(codes, ["", *texts.to_pylist()], np.bincount(codes).tolist())

    def refuse_cell(
        self, row: int, expected: str, hint: str = "", code: str = "InvalidValue"
    ) -> InvalidInputError:
        """Return the error for a cell that is not what it should be."""
        cell = str(self.cells[row].as_py())[:40]
        problem = f"{self.locate(row)}: {cell!r} in column {self.name!r} is not {expected}"
        return InvalidInputError(problem, hint=hint or "correct it, or leave it empty", code=code)

    def _convert(self, wanted: ColumnType, written: TableFormat, expected: str) -> FloatArray:
        is_repetitive = wanted is ColumnType.TIMESTAMP and not pa.types.is_temporal(self.cells.type)
        values = np.empty(len(self.cells))
        for start, piece in zip(count(0, _PIECE_ROWS), self._split(), strict=False):
            codes, cells = encode(piece) if is_repetitive else (None, piece)
            found = convert_column(cells, wanted, f"column {self.name!r}", written)
            part = _to_floats(found.values)
            part = part if codes is None else np.append(np.nan, part)[codes]
            if found.unreadable.null_count < len(cells):
                row = start + int((np.isnan(part) & np.asarray(piece.is_valid())).argmax())
                raise self.refuse_cell(row, expected, _advise(str(self.cells[row].as_py()), wanted))
            values[start : start + _PIECE_ROWS] = part
        return values

    @cached_property
    def _number_format(self) -> SettledFormat:
        """The format that the column, or else its file, shows.

        Raises:
            InvalidInputError: A cell is ambiguous, or in another unit than the others.
        """
        numbers = OutcomeNumbers(
            self._split,
            self.format,
            others=self.table_numbers,
            has_decimal_point=self.holds_text and NumberEvidence.count(self.sample).point > 0,
        )
        if doubt := numbers.find_doubt(self.cells):
            hint = doubt.hint or _advise(self.cells[doubt.row].as_py(), ColumnType.FLOAT)
            raise self.refuse_cell(doubt.row, doubt.expected, hint, doubt.code)
        return numbers.format

    def _split(self) -> list[pa.ChunkedArray]:
        return [
            self.cells.slice(one, _PIECE_ROWS) for one in range(0, len(self.cells), _PIECE_ROWS)
        ]


def count_separators(columns: Iterable[Column]) -> NumberEvidence:
    """Return the decimal separators in a text file. Its floats were written with a point."""
    found = (
        NumberEvidence.count(one.sample)
        if pa.types.is_string(one.cells.type)
        else NumberEvidence(point=1)
        for one in columns
    )
    return sum(found, NumberEvidence())


def encode(cells: pa.ChunkedArray) -> tuple[NDArray[np.int32], pa.ChunkedArray]:
    """Return each cell's code, which is 0 for null, and the values of the codes from 1."""
    chunks = cells.dictionary_encode().chunks
    codes = np.concatenate([one.indices.fill_null(-1).to_numpy() for one in chunks])
    codes, values = codes + 1, pa.chunked_array([chunks[-1].dictionary])
    if (
        pa.types.is_string(values.type)
        and not pc.all(pc.string_is_ascii(values), min_count=0).as_py()
    ):
        merged = pa.array([normalize("NFC", one) for one in values.to_pylist()]).dictionary_encode()
        codes = np.insert(merged.indices.to_numpy() + 1, 0, 0)[codes]
        values = pa.chunked_array([merged.dictionary])
    return codes, values


def _from_percent(values: FloatArray) -> FloatArray:
    return np.round(values / 100, 15)  # 12.3% must equal 0.123


def _to_floats(values: pa.ChunkedArray) -> FloatArray:
    if pa.types.is_timestamp(values.type):
        return np.asarray(values.cast(pa.int64())) / _MICROSECONDS
    return np.asarray(values)


def _advise(cell: str, wanted: ColumnType) -> str:
    if not find_deciding_key(cell, wanted):
        return ""
    if wanted is ColumnType.FLOAT:
        return Text(
            "state what the comma means, with {--source decimal=,} or {--source thousands=,}"
            if "," in cell
            else "state what the point means, with {--source decimal=.} or {--source thousands=.}"
        )
    return Text(
        "correct it, or state the format with {--source dates=day-first}; the other formats are"
        " month-first, unix-s, unix-ms and patterns such as %d.%m.%Y"
    )
