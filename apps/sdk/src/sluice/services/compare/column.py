"""One column of a comparison, read as numbers, times or classes."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cached_property
from itertools import count
from typing import Final, NamedTuple
from unicodedata import normalize

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_base.labels import denote_truths, fold_class, is_missing_marker
from sluice_base.text import Text
from sluice_components.table.cells import NumberEvidence
from sluice_components.table.convert import (
    ANY_UNIT,
    SettledFormat,
    convert_column,
    find_deciding_key,
)
from sluice_components.table.format import TableFormat
from sluice_components.table.outcomes import OutcomeNumbers
from sluice_components.table.settle import count_evidence
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_ledger.label_parser import LabelParser, describe_renamed
from sluice_package.portable.output_rule import round_threshold
from sluice_package.portable.problems import format_names
from sluice_package.schema import ColumnType

from sluice.errors import InvalidInputError

_SAMPLE_ROWS, _PIECE_ROWS = 2**12, 2**18
_MOSTLY: Final = 0.9
_MICROSECONDS: Final = 1e6
_POWERS: Final = np.array([float(10**one) for one in range(23)])
"""The powers of ten that are exact floats."""

BINARY: Final = 2
_MAX_UNKNOWN_SHARE: Final = 0.01
"""A model can predict a rare class that no row of the table has."""
_CLEAR_SCORE: Final = 3.0
Codes = NDArray[np.int32]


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


class Classes:
    """The classes of the labels. A code is a position in `names`, and 0 is missing."""

    def __init__(self, label: Column, models: Sequence[Column] = ()) -> None:
        """`models` are the columns that may show which spellings are distinct classes."""
        self._label = label
        _, texts, counts = label.categories
        self.markers = [one for one in texts[1:] if _is_marker(one, models)]
        """The labels that stand for a missing value."""
        rows = dict(zip(texts[1:], counts[1:], strict=True))
        spellings = sorted(rows.keys() - self.markers, key=lambda one: (-rows[one], one))
        has_fractions = any(_is_fraction(fold_class(one)) for one in spellings)
        are_texts = has_fractions and any(map(has_dotted_codes, (label, *models)))
        are_truths, groups = denote_truths(spellings), defaultdict(list)
        for text in spellings:
            groups[fold_class(text, are_texts=are_texts, are_truths=are_truths)].append(text)
        self.is_ordered = all(isinstance(key, Decimal) for key in groups)
        """Whether the classes are numbers or truth values."""
        keys = sorted(groups, key=None if self.is_ordered else lambda key: groups[key][0])
        names = [name for key in keys for name in _split_group(groups[key], label, models)]
        self._parser = LabelParser(tuple(names), are_texts=are_texts)
        self.is_binary = len(names) <= BINARY
        self.names = ["", *names]
        self._codes = {
            text: self.names.index(one[0]) for one in groups.values() for text in one[1:]
        }
        self._codes |= {name: code for code, name in enumerate(self.names)}
        self.rows = dict.fromkeys(names, 0)
        for text in spellings:
            self.rows[self.names[self.find(text)]] += rows[text]

    def describe(self) -> str:
        """List the classes of the labels."""
        return f"{self._label.name!r} has the classes {format_names(list(self.rows))}"

    def find(self, text: str) -> int:
        """Return the code of a spelling, or 0 if it is unknown."""
        return self._codes.get(text) or self._codes.get(self._parser.find_class(text) or "", 0)

    def find_positive(self, given: object) -> str:
        """Return the class that a user means."""
        if code := self.find(str(given)):
            return self.names[code]
        raise InvalidInputError(
            Text("{--positive} is {}, but {}", repr(given), self.describe()),
            code="InvalidPositiveClass",
        )

    def holds_scores(self, column: Column) -> bool:
        """Return whether a column has numbers that are not just the classes."""
        if not column.is_numeric:
            return False
        if len(column.sample.unique()) > 4 * BINARY:  # more than a few spellings of each class
            return True
        return not all(map(self.find, column.categories.texts[1:])) and column.has_fractions

    def read_labels(self, notes: list[str]) -> Codes:
        """Return the code of each row's label."""
        if self.markers:
            notes.append(f"{format_names(self.markers)} in {self._label.name!r} counts as missing.")
        return self._encode(self._label)

    def read(self, column: Column, notes: list[str], *, is_stated: bool) -> Codes:
        """Return the code of each row's prediction. A class without labels gets a new code.

        Args:
            column: One model's predictions.
            notes: Receives the classes without labels.
            is_stated: Whether the user has stated the objective.

        Raises:
            InvalidInputError: The column seems to name the classes differently, or to hold counts.
        """
        codes, texts, counts = column.categories
        found = {self.names[self.find(one)] for one in texts}
        unknown = [
            at
            for at, text in enumerate(texts)
            if self.names[self.find(text)] not in self.rows and not is_missing_marker(text)
        ]
        if not (extra := [texts[at] for at in unknown]):
            return self._encode(column)
        self.names += [one for one in extra if not self.find(one)]
        self._codes |= {name: code for code, name in enumerate(self.names)}
        predictions = self._encode(column)
        is_rare = sum(counts[at] for at in unknown) <= max(_MAX_UNKNOWN_SHARE * len(codes), 1)
        may_differ = self.is_binary or self.is_ordered or not found >= self.rows.keys()
        is_renamed = describe_renamed(self.count(self._encode(self._label), predictions), extra)
        if is_renamed or (may_differ and not (is_rare or is_stated)):
            hint = Text("{}, so use these spellings in all columns", self.describe())
            if not is_renamed:
                hint += Text(", or use {--objective classify} if it is a class without labels")
            if not self.is_binary and extra[0].isdigit():
                hint += Text(", or {--objective amount} for counts")
            row = int((codes == max(unknown, key=counts.__getitem__)).argmax())
            raise column.refuse_cell(row, "a class of the labels", hint, code="UnmatchedClass")
        notes.append(
            f"No label matches {format_names(extra)} in {column.name!r}, so these"
            " predictions count as incorrect."
        )
        return predictions

    def count(self, first: Codes, second: Codes) -> dict[tuple[str, str], int]:
        """Return the number of rows for each pair of classes in two columns."""
        size, is_complete = len(self.names), (first != 0) & (second != 0)
        pairs = np.unique_counts((first.astype(np.intp) * size + second)[is_complete])
        return {
            (self.names[pair // size], self.names[pair % size]): rows
            for pair, rows in zip(pairs.values.tolist(), pairs.counts.tolist(), strict=True)
        }

    def _encode(self, column: Column) -> Codes:
        codes, texts, _ = column.categories
        return np.array(list(map(self.find, texts)), dtype=np.int32)[codes]


def _is_marker(text: str, models: Sequence[Column]) -> bool:
    """A word such as `None` is a class if a model predicts it."""
    named = (one.categories.texts for one in models if not one.is_numeric)
    return is_missing_marker(text) and not any(text in one for one in named)


def has_dotted_codes(column: Column) -> bool:
    """Return whether a column writes a fraction in two ways, such as `1.1` and `1.10`."""
    keys = Counter(map(fold_class, column.categories.texts if column.holds_text else ()))
    return any(count > 1 and _is_fraction(key) for key, count in keys.items())


def _is_fraction(key: Decimal | str) -> bool:
    return isinstance(key, Decimal) and key != key.to_integral_value()


def _split_group(group: Sequence[str], label: Column, models: Sequence[Column]) -> Iterator[str]:
    """Yield the most frequent spelling, and those that are classes of their own, such as `A`.

    A model must tell them apart better than chance. If no model ever confuses them, only the
    spelling of some rows differs, and merging them changes no error.
    """
    yield (usual := group[0])
    for text in group[1:]:
        tables = [
            [
                [(_select(label, a) & _select(one, b)).sum() for b in (usual, text)]
                for a in (usual, text)
            ]
            for one in models
            if one.holds_text
        ]
        is_confused = any(one[0][1] or one[1][0] for one in tables)
        if is_confused and any(_score_association(np.array(one)) > _CLEAR_SCORE for one in tables):
            yield text


def _select(column: Column, text: str) -> NDArray[np.bool_]:
    codes, texts, _ = column.categories
    return np.asarray(codes == (texts.index(text) if text in texts else -1))


def _score_association(table: NDArray[np.intp]) -> float:
    """Return the signed root of Pearson's statistic for a table of two by two counts."""
    margins = float(np.prod([*table.sum(axis=0), *table.sum(axis=1)], dtype=float))
    return float(np.linalg.det(table) * (table.sum() / margins) ** 0.5) if margins else 0.0
