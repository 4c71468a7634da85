"""Profile a whole table in chunks to infer its column types and format.

Memory use is independent of the row count. Each column keeps counts, extremes, some examples and a
hash-based sample of its distinct values.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.labels import FALSE, TRUE
from sluice_package.portable.number_text import PLAIN
from sluice_package.schema import ColumnType
from typing_extensions import override

from sluice_components.errors import SourceError
from sluice_components.table.cells import (
    EXACT_FLOAT,
    DateEvidence,
    NumberEvidence,
    clean_text,
    is_date_like,
    strip_notation,
    to_moments,
    to_plain_numbers,
)
from sluice_components.table.declared import (
    INVALID_TEXT,
    TEXT,
    find_declared,
    has_text,
    to_input,
    to_text,
)
from sluice_components.table.file import TableFile, find_type
from sluice_components.table.format import MISSING_WORDS, FileType, NumberStyle, TableFormat
from sluice_components.table.layout import find_layout
from sluice_components.table.read import iter_table, open_table
from sluice_components.table.times import format_times, is_time, to_ticks
from sluice_components.table.width import require_width

SAMPLE_ROWS: Final = 50_000
_NEIGHBOURS: Final = 250
"""The length of each run of consecutive rows in the sample."""
_DISTINCT: Final = 2**15
_MOST_WAITING: Final = 2**13
"""The number of cells of a column above which their evaluation is no longer postponed."""
_NO_VALUES: Final = pa.schema({"value": pa.string(), "count": pa.int64()}).empty_table()
_EXAMPLES: Final = 50
_MOSTLY: Final = 0.95
_MAYBE_MISSING: Final = frozenset(
    {"?", "-", "--", "---", ".", "n/a", "n.a.", "N.A.", "#N/A", "#NV", "<NA>", "<null>", "\\N"}
)
"""Markers that mean a missing value in columns of any type."""
_NAMIBIA: Final = "NA"
"""The only missing-value marker that is also a country, continent or region code."""
_OTHER_WORDS: Final = tuple(word for word in MISSING_WORDS if word != _NAMIBIA)
_LEAST_CODES: Final = 3
"""The number of other two-letter codes that a column needs for `NA` to look like a code."""
_SHORTEST_CODE: Final = 4
_MISSING_NUMBERS: Final = frozenset({"none", "missing", "unknown", "null", "nil", "na", "k.a."})
"""Words that mean a missing value in number and date columns, but may be categories elsewhere."""
_BOOLEANS: Final = (sorted(TRUE - {"1"}), sorted(FALSE - {"0"}))


@dataclass(frozen=True, slots=True, kw_only=True)
class Doubt:
    """An ambiguous cell, and the setting that resolves it."""

    column: str
    cell: str
    reading: str
    """The current interpretation."""
    other: str
    """The alternative interpretation."""
    key: str
    """The source setting that selects the alternative."""
    value: str
    """The value of that setting, as YAML."""

    @override
    def __str__(self) -> str:
        """Describe the ambiguity in one sentence."""
        return (
            f"{self.column}: {self.cell!r} is read as {self.reading}; if it is {self.other}, set "
            f"`{self.key}: {self.value}` under `source`"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnProfile:
    """The statistics of one column over the whole table."""

    name: str
    type: ColumnType
    rows: int
    missing: int
    distinct: int
    """The number of distinct values, which is an estimate above 32,768."""
    is_unique: bool
    """No value occurs twice."""
    counts: pa.Table = field(hash=False)
    """The source of `values`. For a wide table, Python objects would take ten times the memory."""
    minimum: float | None
    maximum: float | None
    length: float
    """Mean length of the texts."""
    example: str
    """One text value from the column, or empty if it has none."""
    odd: tuple[tuple[str, int], ...]
    """Cells that are not of the type, with their counts."""
    flaw: str = ""
    """Why some or all cells cannot be read, if so. They then count as missing."""
    is_category: bool = False
    """Whether the source declares the column as categorical, whatever the type of its values."""
    is_row_time: bool = False
    """Whether the column has been chosen as the time of each row."""
    ambiguous: str = ""
    """A cell such as `1.400` among whole numbers, unless the decimal separator is settled."""

    @property
    def values(self) -> tuple[tuple[str, int], ...]:
        """The values with their counts, most frequent first, or empty if there are too many."""
        ordered = self.counts.sort_by([("count", "descending")])
        return tuple(zip(*ordered.to_pydict().values(), strict=True))


@dataclass(frozen=True, slots=True, kw_only=True)
class TableProfile:
    """The detected format and statistics of a table."""

    format: TableFormat
    """The format that reads the table as it was profiled."""
    columns: tuple[ColumnProfile, ...]
    repeated: tuple[str, ...]
    """Duplicate column names. Columns that share a name cannot be distinguished."""
    incomplete: Mapping[str, str]
    """The columns that only some files have, each with a file that lacks it. Training cannot read
    them, so they are not in `columns`."""
    unnamed: int
    """The number of unnamed columns."""
    rows: int
    doubts: tuple[Doubt, ...]
    sample: pa.Table
    """Rows sampled from the whole table, as text or in the file's own types."""


def profile_table(files: Sequence[TableFile], stated: TableFormat) -> TableProfile:
    """Profile a table by reading every cell.

    Raises:
        SourceError: The table cannot be read, or has no rows.
    """
    found = _state_layout(files[0], stated)
    names, categories = _find_names(files[0], found)
    require_width(files[0].name, list(filter(None, names)))
    columns, sample, headers = _look_at_cells(files, found)
    incomplete = {
        name: file for file, has in reversed(headers.items()) for name in columns if name not in has
    }
    columns = {name: column for name, column in columns.items() if name not in incomplete}
    for name in categories & columns.keys():
        columns[name].is_category = True
    _keep_digit_texts(list(columns.values()), found.format)
    if sample.rows == 0:
        raise SourceError(f"{files[0].name}: the file has columns but no rows", code="NoRows")
    style, number_doubts = _settle_numbers(list(columns.values()), found)
    order, date_doubts = _settle_dates(list(columns.values()), found)
    types = {name: column.find_type(order) for name, column in columns.items()}
    words = {word for name in columns for word in columns[name].missing_words(types[name])}
    words |= {_NAMIBIA} & {*found.missing}
    written = _complete(found, columns.values(), style, order, words)
    code_doubts = _find_code_doubts(list(columns.values()), found)
    is_settled = found.number_style or (style is NumberStyle.COMMA and not number_doubts)
    profiles = (
        replace(
            one.profile(types[name], style, words),
            ambiguous=one.examples.get(NumberStyle.POINT, "")
            if one.numbers.hides_thousands and not is_settled
            else "",
        )
        for name, one in columns.items()
    )
    return TableProfile(
        format=written,
        columns=tuple(profiles),
        repeated=tuple(sorted({name for name in names if name and names.count(name) > 1})),
        incomplete=dict(sorted(incomplete.items())),
        unnamed=names.count(""),
        rows=sample.rows,
        doubts=(*number_doubts, *date_doubts, *code_doubts),
        sample=_clean(sample.join().select(list(columns)), written),
    )


def _find_names(file: TableFile, found: TableFormat) -> tuple[tuple[str, ...], frozenset[str]]:
    opened = open_table(file, found, ())
    return opened.names, opened.categories


def _keep_digit_texts(columns: Sequence["_Column"], kind: FileType | None) -> None:
    """Keep text of digits as text if the table has a different type for its numbers.

    Some programs quote all integers in JSON, and workbooks often have numbers stored as text.
    There, only cells of equal length indicate a code.
    """
    typed = {column.typed for column in columns}
    if not typed & {ColumnType.INTEGER, ColumnType.FLOAT}:
        return
    is_lax = kind is FileType.EXCEL or (kind is FileType.JSON and ColumnType.INTEGER not in typed)
    for column in columns:
        lengths = column.digit_lengths
        if lengths and (not is_lax or (len(lengths) == 1 and min(lengths) >= _SHORTEST_CODE)):
            column.is_category = True


def _look_at_cells(
    files: Sequence[TableFile], found: TableFormat, texts: frozenset[str] = frozenset()
) -> tuple[dict[str, "_Column"], "_Sample", dict[str, frozenset[str]]]:
    """Collect column statistics, a row sample, and the first file with each set of columns.

    A column whose type changes in a later file becomes text, as in `read_table`. `texts` names
    these columns.
    """
    columns, sample = dict[str, _Column](), _Sample()
    headers = dict[frozenset[str], str]()
    if found.missing == MISSING_WORDS:  # so that `NA` is counted
        found = found.model_copy(update={"missing": _OTHER_WORDS})
    for file, piece in iter_table(files, found):
        headers.setdefault(frozenset(piece.column_names), file.name)
        require_width(file.name, {*columns, *filter(None, piece.column_names)})
        cells = {
            name: to_text(values) if name in texts else _without_decimals(values)
            for name, values in zip(piece.column_names, piece.columns, strict=True)
        }
        differing = {
            name
            for name, values in cells.items()
            if not columns.setdefault(name, _Column(name)).is_alike(values)
        }
        if differing:
            return _look_at_cells(files, found, texts | differing)
        for name, values in cells.items():
            columns[name].add(values, find_declared(piece.field(name)))
        sample.add(pa.table({name: _without_odd_type(cells[name]) for name in cells}))
    return columns, sample, {file: names for names, file in headers.items()}


def _without_decimals(values: pa.ChunkedArray) -> pa.ChunkedArray:
    return to_input(values, "numeric") if pa.types.is_decimal(values.type) else values


def _without_odd_type(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """Give list, binary and empty columns the null type, which merges with any other type."""
    if has_text(values.type) and values.null_count < len(values):
        return values
    return pa.chunked_array([pa.nulls(len(values))])


class _Sample:
    """Runs of a few hundred rows, sampled evenly from the whole table.

    Files may be sorted by target or by group. This sampling covers all classes and keeps most
    related rows together.
    """

    def __init__(self) -> None:
        self._tables = list[pa.Table]()
        self.rows = 0
        """The number of table rows seen so far."""
        self._step = 1

    def add(self, piece: pa.Table) -> None:
        """Sample from the next chunk of rows."""
        for start in range(0, piece.num_rows, SAMPLE_ROWS):
            part = piece.slice(start, SAMPLE_ROWS)
            self._tables.append(_thin_out(part, self.rows, self._step))
            self.rows += part.num_rows
            if sum(table.num_rows for table in self._tables) > SAMPLE_ROWS:
                self._step *= 2
                self._tables = [_thin_out(self.join(), 0, 2)]

    def join(self) -> pa.Table:
        """Return the sampled rows in their original order."""
        return pa.concat_tables(self._tables, promote_options="permissive")


def _thin_out(table: pa.Table, first: int, step: int) -> pa.Table:
    """Keep every `step`-th run of consecutive rows. `first` is the index of the first row."""
    groups = np.arange(first, first + table.num_rows) // _NEIGHBOURS
    return table if step == 1 else table.take(np.flatnonzero(groups % step == 0))


class _Column:
    """Accumulates the statistics of one column as the table is read."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.numbers = NumberEvidence()
        self.dates = DateEvidence()
        self.examples = dict[str, str]()
        """One example cell for each kind of ambiguity."""
        self.is_category = False
        """Whether the source declares the column as categorical, so that digits are not numbers."""
        self.digit_lengths: set[int] | None = set()
        """The lengths of the cells, or None unless all are declared as text and are digits."""
        self._rows = self._missing = self._length = 0
        self._codes = 0
        self.typed: ColumnType | None = None
        self._words = Counter[str]()
        self._booleans = [0, 0]
        self._odd_numbers = Counter[str]()
        self._odd_dates = Counter[str]()
        self._extremes = dict.fromkeys(NumberStyle, (np.inf, -np.inf))
        self._are_whole = dict.fromkeys(NumberStyle, True)
        self._unparsed = list[pa.Array]()
        """Cells that look like numbers. Usually, only the final style has to parse them."""
        self._undated = list[tuple[pa.ChunkedArray, pa.ChunkedArray]]()
        """Cells and counts that `_odd_dates` lacks. Usually, only date columns need them."""
        self._is_plain = True
        self._distinct = _DistinctValues()
        self._texts: pa.ChunkedArray | None = None
        self._type = ""
        self._flaw = ""

    def is_alike(self, values: pa.ChunkedArray) -> bool:
        """Return whether the cells' type is compatible with earlier cells. Nulls always are."""
        kind = values.type
        if values.null_count == len(values) or not has_text(kind):
            return True
        is_number = pa.types.is_integer(kind) or pa.types.is_floating(kind)
        found = "number" if is_number else str(kind)
        self._type = self._type or found
        return self._type == found

    def add(self, values: pa.ChunkedArray, declared: str) -> None:
        """Add the next chunk of cells, which have the given declared type."""
        self._rows += len(values)
        if not has_text(values.type):
            self._missing += len(values)
            self._flaw = (
                "some of its cells are not valid UTF-8"
                if declared == INVALID_TEXT
                else f"its values have the unsupported type {values.type}"
            )
            return
        self._missing += values.null_count
        if values.null_count == len(values):
            return
        counted = values.drop_null().value_counts()
        cells, counts = pa.chunked_array([counted.field(0)]), pa.chunked_array([counted.field(1)])
        if (
            declared == TEXT
            and self.digit_lengths is not None
            and pc.all(pc.ascii_is_decimal(cells)).as_py()
        ):
            self.digit_lengths.update(pc.utf8_length(cells).unique().to_pylist())
        else:
            self.digit_lengths = None
        if pa.types.is_string(values.type):
            self._add_text(cells, counts)
        else:
            self._add_typed(cells)
        self._distinct.add(cells, counts)

    def _add_typed(self, cells: pa.ChunkedArray) -> None:
        types = pa.types
        if types.is_boolean(cells.type):
            found = ColumnType.BOOLEAN
        elif types.is_timestamp(cells.type) or types.is_date(cells.type):
            found = ColumnType.TIMESTAMP
        elif types.is_integer(cells.type) or types.is_floating(cells.type):
            floats = cells.cast(pa.float64(), safe=False)
            self._stretch(NumberStyle.POINT, floats)
            whole = types.is_integer(cells.type) or _are_whole(floats)
            found = ColumnType.INTEGER if whole else ColumnType.FLOAT
        else:
            found = ColumnType.STRING
        kept = {self.typed, found} - {None}
        self.typed = ColumnType.FLOAT if len(kept) > 1 else found

    def _add_text(self, cells: pa.ChunkedArray, counts: pa.ChunkedArray) -> None:
        written = cells
        if not pc.all(_matches(cells, PLAIN)).as_py():  # such numbers are nothing else
            cells, counts = self._remove_words(cells, counts)
            written, self._is_plain = self._add_non_numbers(cells, counts), False
        if self._texts is None:
            self._texts = cells.slice(0, _DISTINCT)
        self._length += int(pc.sum(pc.multiply(pc.utf8_length(cells), counts)).as_py() or 0)
        self.numbers += NumberEvidence.count(cells, counts, is_plain=written is cells)
        self._codes += _count_codes(cells, counts)
        self._keep_example(".", r"^[-+]?[1-9][0-9]{0,2}\.[0-9]{3}$", cells)
        self._unparsed += written.chunks
        self._undated.append((cells, counts))
        if sum(len(one) for one, _ in self._undated) > _MOST_WAITING:
            self._add_numbers(*NumberStyle)
            self._add_odd_dates()

    def _add_odd_dates(self) -> None:
        for cells, counts in self._undated:
            if len(self._odd_dates) < _EXAMPLES:
                _add_some(self._odd_dates, cells, counts, pc.invert(is_date_like(cells)))
        self._undated.clear()

    def _remove_words(
        self, cells: pa.ChunkedArray, counts: pa.ChunkedArray
    ) -> tuple[pa.ChunkedArray, pa.ChunkedArray]:
        """Count the words that may mean a missing value, and return the other cells."""
        lower = pc.utf8_lower(cells)
        known = pa.array(_MAYBE_MISSING | _MISSING_NUMBERS)
        is_word = pc.or_(pc.is_in(cells, value_set=known), pc.is_in(lower, value_set=known))
        for word, count in zip(cells.filter(is_word), counts.filter(is_word), strict=True):
            self._words[word.as_py()] += count.as_py()
        return cells.filter(pc.invert(is_word)), counts.filter(pc.invert(is_word))

    def _add_non_numbers(self, cells: pa.ChunkedArray, counts: pa.ChunkedArray) -> pa.ChunkedArray:
        """Count dates, booleans and other texts, and return the cells that look like numbers."""
        self.dates += DateEvidence.count(cells, counts)
        for place, words in enumerate(_BOOLEANS):
            among = pc.is_in(pc.utf8_lower(cells), value_set=pa.array(words))
            self._booleans[place] += int(pc.sum(pc.if_else(among, counts, 0)).as_py() or 0)
        self._keep_example(",", r"^[-+]?[1-9][0-9]{0,2},[0-9]{3}$", cells)
        self._keep_example("/", r"^[0-9]{1,2}[-/][0-9]{1,2}[-/][0-9]{2,4}", cells)
        plain = strip_notation(cells)
        numeric = _matches(plain, r"^[-+]?[0-9.,]*[0-9][0-9.,]*(?:[eE][-+]?[0-9]+)?$")
        _add_some(self._odd_numbers, cells, counts, pc.invert(numeric))
        return cells.filter(numeric)

    def _keep_example(self, kind: str, pattern: str, cells: pa.ChunkedArray) -> None:
        if kind not in self.examples and len(fit := cells.filter(_matches(cells, pattern))):
            self.examples[kind] = fit[0].as_py()

    def _add_numbers(self, *styles: NumberStyle) -> None:
        cells = pa.chunked_array(self._unparsed, pa.string())
        for style in styles:
            is_ready = self._is_plain and style is NumberStyle.POINT
            self._parse(style, cells if is_ready else to_plain_numbers(cells, style))
        self._unparsed.clear()

    def _parse(self, style: NumberStyle, texts: pa.ChunkedArray) -> None:
        try:
            numbers = texts.cast(pa.float64())
        except pa.ArrowInvalid:
            numbers = pc.if_else(_matches(texts, PLAIN), texts, None).cast(pa.float64())
        self._stretch(style, numbers)
        if self._are_whole[style]:
            are_digits = pc.ascii_is_decimal(pc.ascii_ltrim(texts, "-+"))
            self._are_whole[style] = _are_whole(numbers.filter(pc.invert(are_digits)))

    def _stretch(self, style: NumberStyle, numbers: pa.ChunkedArray) -> None:
        if pa.types.is_floating(numbers.type):
            numbers = numbers.filter(pc.is_finite(numbers))
        least, most = (bound.as_py() for bound in pc.min_max(numbers).values())
        if least is not None:
            low, high = self._extremes[style]
            self._extremes[style] = (min(low, least), max(high, most))

    def find_type(self, order: str | None) -> ColumnType:
        """Return the type that nearly all cells have."""
        if self.typed is not None:
            return self.typed
        cells = self._rows - self._missing - self._words.total()
        is_code = self._codes or self.is_category
        if cells and min(self._booleans) and sum(self._booleans) == cells:
            return ColumnType.BOOLEAN
        if cells and self._follows_pattern(order):
            return ColumnType.TIMESTAMP
        if cells and self.numbers.numbers >= _MOSTLY * cells and not is_code:
            return ColumnType.FLOAT
        if cells and self.dates.dates >= _MOSTLY * cells and self._reads_as_dates(order):
            return ColumnType.TIMESTAMP
        return ColumnType.STRING

    def _follows_pattern(self, pattern: str | None) -> bool:
        """Return whether the cells are dates in a stated pattern, even one that has only digits."""
        if not pattern or "%d" not in pattern or not self._texts:
            return False
        # Parsing alone is too lenient: `%y%m%d` also accepts the number 5314.
        texts: pd.Series[str] = self._texts.to_pandas()
        moments = pd.to_datetime(texts, format=pattern, utc=True, errors="coerce")
        is_same = moments.dt.strftime(pattern) == texts
        if is_same.mean() < _MOSTLY:
            return False
        self._add_odd_dates()
        for text in texts[is_same]:
            self._odd_dates.pop(text, None)
        return True

    def _reads_as_dates(self, order: str | None) -> bool:
        assert self._texts is not None
        moments = to_moments(self._texts, self.dates.order or order)
        return bool(len(moments) - moments.null_count >= _MOSTLY * len(moments))

    def missing_words(self, kind: ColumnType) -> list[str]:
        """Return the missing-value markers found in the column."""
        if kind is ColumnType.STRING:
            return [word for word in self._words if word in _MAYBE_MISSING]
        return list(self._words)

    @property
    def has_code(self) -> bool:
        """Whether `NA` is among the cells."""
        return _NAMIBIA in self._words

    @property
    def holds_codes(self) -> bool:
        """Whether the cells other than `NA` are all codes of two capital letters."""
        others = set(self._distinct.texts["value"].to_pylist()) - {_NAMIBIA}
        return len(others) >= _LEAST_CODES and all(
            re.fullmatch("[A-Z]{2}", value) for value in others
        )

    def profile(self, kind: ColumnType, style: NumberStyle, missing: set[str]) -> ColumnProfile:
        """Build the column's profile for the final type, style and missing-value markers."""
        style = self.numbers.style or style
        if kind is ColumnType.TIMESTAMP:
            self._add_odd_dates()
        elif kind is ColumnType.FLOAT and self._unparsed:
            self._add_numbers(style)
        self._undated, self._unparsed = [], []
        low, high = self._extremes[style]
        odd = {
            ColumnType.INTEGER: self._odd_numbers,
            ColumnType.FLOAT: self._odd_numbers,
            ColumnType.TIMESTAMP: self._odd_dates,
        }.get(kind, Counter[str]())
        if kind is ColumnType.FLOAT and self.typed is None and self._are_whole[style]:
            kind = ColumnType.INTEGER
        words = {word: count for word, count in self._words.items() if word in missing}
        is_number = kind in {ColumnType.INTEGER, ColumnType.FLOAT} and low <= high
        cells = self._rows - self._missing - sum(words.values())
        counts = self._distinct.texts
        if words:
            counts = counts.filter(pc.invert(pc.is_in(counts["value"], pa.array(list(words)))))
        return ColumnProfile(
            name=self.name,
            type=kind,
            rows=self._rows,
            missing=self._missing + sum(words.values()),
            distinct=self._distinct.estimate - len(words),
            is_unique=self._distinct.is_unique,
            counts=counts,
            minimum=float(low) if is_number else None,
            maximum=float(high) if is_number else None,
            length=self._length / max(1, cells),
            example=self._texts[0].as_py() if self._texts else "",
            odd=tuple(odd.most_common(5)) if self.typed is None else (),
            flaw=self._flaw,
            is_category=self.is_category,
        )


class _DistinctValues:
    """A column's distinct values, or a sample of those whose hashes end in enough zero bits."""

    def __init__(self) -> None:
        self._bits = 0
        self._counts = _NO_VALUES
        """The hashes with their counts, or the same as `texts` if the values are texts."""
        self.texts = _NO_VALUES
        """All values with their counts, or nothing if there were too many."""

    def add(self, cells: pa.ChunkedArray, counts: pa.ChunkedArray) -> None:
        """Add distinct values with their counts."""
        if pa.types.is_string(cells.type) and self._bits == 0:  # a few texts need no hashes
            added = pa.table([cells, counts], schema=_NO_VALUES.schema)
            self._counts = self.texts = _add_counts(self.texts, added)
            if len(self.texts) <= _DISTINCT:
                return
            (cells, counts), self._counts = self.texts.columns, _NO_VALUES
        # Python's types cannot hold every date
        plain = to_ticks(cells) if pa.types.is_temporal(cells.type) else cells
        hashes = pd.util.hash_array(np.asarray(plain.to_pandas()), categorize=False)
        added = self._sample(pa.table({"value": hashes, "count": counts}))
        self._counts = _add_counts(self._counts, added)
        while len(self._counts) > _DISTINCT:
            self._bits += 1
            self._counts, self.texts = self._sample(self._counts), _NO_VALUES
        if self._bits == 0:
            texts = format_times(cells) if is_time(cells.type) else cells.cast(pa.string())
            self.texts = _add_counts(
                self.texts, pa.table([texts, counts], schema=self.texts.schema)
            )

    def _sample(self, hashes: pa.Table) -> pa.Table:
        return hashes.filter(hashes["value"].to_numpy() & np.uint64((1 << self._bits) - 1) == 0)

    @property
    def estimate(self) -> int:
        """The estimated number of distinct values, which is exact up to `_DISTINCT`."""
        return len(self._counts) << self._bits

    @property
    def is_unique(self) -> bool:
        """Whether no value of the sample occurs twice."""
        return bool((self._counts["count"].to_numpy() == 1).all())


def _add_counts(known: pa.Table, added: pa.Table) -> pa.Table:
    """Add the counts of distinct values, and keep the order of their first occurrence."""
    if not len(known):
        return added
    both = pa.concat_tables([known, added])
    codes = both["value"].combine_chunks().dictionary_encode(null_encoding="encode")
    counts = np.bincount(codes.indices.to_numpy(), both["count"].to_numpy()).astype(np.int64)
    return pa.table({"value": codes.dictionary, "count": counts})


def _state_layout(file: TableFile, stated: TableFormat) -> TableFormat:
    """Return the format, completed with the relevant settings detected in the first file."""
    kind = stated.format if stated.format not in {None, FileType.CSV} else find_type(file)
    if kind is not FileType.CSV:
        return stated.model_copy(update={"format": kind})
    layout = find_layout(file, stated)
    return stated.model_copy(
        update={
            "format": FileType.CSV,
            "encoding": layout.encoding,
            "separator": layout.separator,
            "skip": layout.skip,
            "header": None if layout.has_header else layout.names,
        }
    )


def _settle_numbers(
    columns: Sequence[_Column], found: TableFormat
) -> tuple[NumberStyle, list[Doubt]]:
    """Choose the number style: as specified, as most columns indicate, or the usual one."""
    if found.number_style is not None:
        return found.number_style, []
    numeric = [
        column
        for column in columns
        if column.find_type(None) in {ColumnType.INTEGER, ColumnType.FLOAT}
    ]
    proven = Counter(column.numbers.style for column in numeric if column.numbers.style)
    if proven:
        return proven.most_common(1)[0][0], []
    style = NumberStyle.COMMA if found.separator == ";" else NumberStyle.POINT
    return style, list(_number_doubts(numeric, style))


def _number_doubts(columns: Sequence[_Column], style: NumberStyle) -> Iterator[Doubt]:
    for column in columns:
        for sign in NumberStyle:
            cell = column.examples.get(sign) if column.numbers.is_open else None
            if cell is not None:
                whole, decimal = cell.replace(sign, ""), f"{float(cell.replace(sign, '.')):g}"
                is_thousand = sign != style
                yield Doubt(
                    column=column.name,
                    cell=cell,
                    reading=whole if is_thousand else decimal,
                    other=decimal if is_thousand else whole,
                    key="decimal",
                    value=f'"{style.other}"',
                )


def _settle_dates(columns: Sequence[_Column], found: TableFormat) -> tuple[str | None, list[Doubt]]:
    """Choose the date order: as specified, as most columns indicate, or day-first."""
    if found.dates is not None:
        return found.dates, []
    proven = Counter(column.dates.order for column in columns if column.dates.order)
    if proven:
        return proven.most_common(1)[0][0], []
    doubts = [
        Doubt(
            column=column.name,
            cell=column.examples["/"],
            reading="day first",
            other="month first",
            key="dates",
            value="month-first",
        )
        for column in columns
        if column.dates.is_open and column.find_type("day-first") is ColumnType.TIMESTAMP
    ]
    return ("day-first" if doubts else None), doubts


def _find_code_doubts(columns: Sequence[_Column], found: TableFormat) -> Iterator[Doubt]:
    """Yield a doubt if `NA` may mean Namibia: only one column has it, among similar codes."""
    having = [column for column in columns if column.has_code]
    if found.missing == MISSING_WORDS and len(having) == 1 and having[0].holds_codes:
        yield Doubt(
            column=having[0].name,
            cell=_NAMIBIA,
            reading="a missing value",
            other="a code like the others",
            key="missing",
            value=json.dumps(_OTHER_WORDS),
        )


def _complete(
    found: TableFormat, columns: Any, style: NumberStyle, order: str | None, words: set[str]
) -> TableFormat:
    """Return the format with the settings that this table needs."""
    evidence = [column.numbers for column in columns]
    has_comma = style is NumberStyle.COMMA and any(one.comma for one in evidence)
    needs_style = has_comma or any(one.is_open for one in evidence)
    missing = (*found.missing, *sorted(words - set(found.missing)))
    return found.model_copy(
        update={
            "decimal": found.decimal or (str(style) if needs_style else None),
            "dates": found.dates or order,
            "missing": missing,
        }
    )


def _clean(sample: pa.Table, written: TableFormat) -> pa.Table:
    """Return the sample as the format reads it, with missing-value markers replaced by null."""
    columns = [
        clean_text(
            column.cast(pa.string()) if pa.types.is_null(column.type) else column, written.missing
        )
        for column in sample.columns
    ]
    return pa.Table.from_arrays(columns, names=sample.column_names)


def _are_whole(numbers: pa.ChunkedArray) -> bool:
    """Return whether all non-missing values are integers that floats represent exactly."""
    cells = numbers.to_numpy()
    known = cells[~np.isnan(cells)]
    return bool(((np.floor(known) == known) & (np.abs(known) < EXACT_FLOAT)).all())


def _count_codes(cells: pa.ChunkedArray, counts: pa.ChunkedArray) -> int:
    """Count digit strings that a number cannot preserve: leading zeros or too many digits."""
    if not pc.any(pc.ascii_is_decimal(cells)).as_py():
        return 0
    is_long = pc.and_(_matches(cells, "^[0-9]{19}$"), pc.greater(cells, str(2**63 - 1)))
    is_code = pc.or_(is_long, _matches(cells, "^0[0-9]+$|^[0-9]{20,}$"))
    return int(pc.sum(pc.if_else(is_code, counts, 0)).as_py() or 0)


def _matches(cells: pa.ChunkedArray, pattern: str) -> pa.ChunkedArray:
    return pc.match_substring_regex(cells, pattern)


def _add_some(
    to: Counter[str], cells: pa.ChunkedArray, counts: pa.ChunkedArray, mask: pa.ChunkedArray
) -> None:
    if len(to) < _EXAMPLES:
        some = cells.filter(mask).slice(0, _EXAMPLES).to_pylist()
        to.update(dict(zip(some, counts.filter(mask).slice(0, _EXAMPLES).to_pylist(), strict=True)))
