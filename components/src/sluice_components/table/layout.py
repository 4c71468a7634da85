"""Detect the layout of a text file: separator, title lines and header.

Detection uses the start of the file. A line that contains the project's expected column names is
always taken as the header.
"""

import csv
import io
import re
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain, islice
from typing import Final

from sluice_base.text import format_size
from sluice_package.portable.fields import fold_name

from sluice_components.errors import SourceError
from sluice_components.table.file import HEAD_BYTES, TableFile, decode_text, read_head
from sluice_components.table.format import TableFormat

BLANKS: Final = " "
"""The separator value that matches any number of spaces."""
_SEPARATORS: Final = (",", ";", "\t", "|")
_ROWS: Final = 500
_TITLE_ROWS: Final = 10
_LONGEST_HEADER: Final = 2**21
_CUT_BYTES: Final = 8
"""The most bytes that decoding drops: a byte order mark and an incomplete last character."""
_MOSTLY: Final = 0.5
_SELDOM: Final = 0.1
"""The share of rows up to which a column counts as empty. Spreadsheets also save empty columns, and
some have a stray cell."""
_SENTENCE_WORDS: Final = 4

Row = Sequence[str]

_QUOTED_ROWS: Final = 20


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """The position and format of the table in a text file."""

    encoding: str
    separator: str
    names: tuple[str, ...]
    """The names of all columns. A column without a header has an empty name."""
    first_line: int
    """The number of lines before the first row, including the header."""
    skip: int
    """The number of lines before the header."""
    has_header: bool
    has_late_quotes: bool = False
    """Whether some fields have spaces before their opening quote."""


def find_layout(file: TableFile, stated: TableFormat, expected: Collection[str] = ()) -> Layout:
    """Detect the layout of a text file. The settings in `stated` take precedence.

    Raises:
        SourceError: The file is not text, or contains nothing that looks like a table.
    """
    encoding = stated.encoding or "utf-8"
    beginning = decode_text(file, _read_lines(file), encoding, is_whole=False)
    if "\0" in beginning and not _has_sound_columns(beginning, expected):
        raise SourceError(
            f"{file.name}: not a table: the file is binary, or contains NUL characters",
            hint="save it again as CSV",
            code="NotATable",
        )
    lines = io.StringIO(beginning, newline="").readlines()
    if (
        len(lines) == 1
        and len(beginning.encode(encoding, "replace")) >= _LONGEST_HEADER - _CUT_BYTES
    ):
        raise SourceError(
            f"{file.name}: the first line is longer than the limit of"
            f" {format_size(_LONGEST_HEADER)}",
            hint="save fewer columns, or check the line endings",
            code="RowTooLong",
        )
    sep_line = lines[0].strip().strip('"') if lines else ""
    separator = stated.separator
    if sep_line.lower().startswith("sep=") and len(sep_line) == len("sep=,"):
        separator = separator or sep_line[-1]
        lines[0] = "\n"
    elif sep_line.lower() == "sep=":  # the separator was a tab
        separator, lines[0] = separator or "\t", "\n"
    skip = stated.skip or 0
    text = "\n" * min(skip, len(lines)) + "".join(lines[skip:])
    separator = separator or _find_separator(text, expected)
    rows = split_rows(text, separator)
    if not rows and skip:
        raise SourceError(
            f"{file.name}: no table found after line {skip}",
            hint="correct `skip`",
            code="SkipBeyondTable",
        )
    if not rows:
        raise SourceError(f"{file.name}: the file contains only blank lines", code="EmptyFile")
    layout = _place_table(rows, encoding, separator, stated, expected)
    late_quote = rf'(?:^|{re.escape(separator)}) +"'
    has_late_quotes = separator != BLANKS and re.search(late_quote, text, re.MULTILINE) is not None
    return replace(layout, has_late_quotes=has_late_quotes)


def _read_lines(file: TableFile) -> bytes:
    """Return the start of a file, with more of it if one line takes up most of that."""
    size = HEAD_BYTES
    while True:
        head = read_head(file, size)
        last_break = max(head.rfind(b"\n"), head.rfind(b"\r"))
        if len(head) < size or last_break >= size // 2 or size >= _LONGEST_HEADER:
            return head
        size *= 2


def _has_sound_columns(text: str, expected: Collection[str]) -> bool:
    """Return whether the first row names expected columns whose cells have no NUL characters."""
    rows = [row for _, row in split_rows(text, _find_separator(text, expected))]
    places = [place for place, name in enumerate(rows[0] if rows else ()) if name in expected]
    cells = "".join(row[place] for row in rows for place in places if place < len(row))
    return bool(places) and "\0" not in cells


def split_rows(text: str, separator: str) -> list[tuple[int, list[str]]]:
    """Return the first non-blank rows, each with the zero-based index of the next line."""
    if separator == BLANKS:
        text = "\n".join(line.strip() for line in text.splitlines())
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, skipinitialspace=True)
    rows = list[tuple[int, list[str]]]()
    try:
        for row in reader:
            if any(cell.strip() for cell in row):
                rows.append((reader.line_num, [" ".join(cell.split()) for cell in row]))
            if len(rows) >= _ROWS:
                break
    except csv.Error:
        pass  # a field longer than any header; what was read so far is enough
    return rows


def find_header(rows: Sequence[Row], expected: Collection[str] = ()) -> tuple[int, bool]:
    """Return the index of the table's first row, and whether that row is a header."""
    if (position := _find_named_row(rows, expected)) is not None:
        return position, True
    width = Counter(len(row) for row in rows).most_common(1)[0][0]
    places = _find_used_places(rows, width)
    # A header may omit the name of an index column, or a trailing separator.
    full = (sum(map(bool, row)) > _MOSTLY * len(places) and len(row) >= width - 1 for row in rows)
    first = next((position for position, is_full in enumerate(full) if is_full), 0)
    return first, not _looks_like_data(rows[first], rows[first + 1 :], places)


def respell_header(header: Sequence[str], wanted: Collection[str]) -> list[str]:
    """Return a header with the wanted spelling of names such as `UNIT PRICE` for `unit_price`.

    An exact match takes precedence, and a name that matches several columns matches none.
    """
    if not (lacking := {fold_name(one): one for one in sorted({*wanted}.difference(header))}):
        return list(header)
    exact = set(wanted)
    keys = [None if one in exact else fold_name(one) for one in header]
    counts = Counter(keys)
    return [
        lacking.get(key, one) if key and counts[key] == 1 else one
        for one, key in zip(header, keys, strict=True)
    ]


def _find_named_row(rows: Sequence[Row], expected: Collection[str]) -> int | None:
    """Return the first row with all expected names, preferring one that spells them the same."""
    if not expected:
        return None
    exact, folded = {" ".join(name.split()) for name in expected}, set(map(fold_name, expected))
    same = (at for at, row in enumerate(rows) if exact <= set(row))
    similar = (at for at, row in enumerate(rows[:_TITLE_ROWS]) if folded <= {*map(fold_name, row)})
    return next(chain(same, similar), None)


def _find_used_places(rows: Sequence[Row], width: int) -> list[int]:
    """Return the positions of the columns that have a value in more than a few rows."""
    whole = [row for row in rows if len(row) == width]
    counts = [sum(bool(row[place]) for row in whole) for place in range(width)]
    used = [place for place, count in enumerate(counts) if count > _SELDOM * len(whole)]
    return used or list(range(width))


def _find_separator(text: str, expected: Collection[str]) -> str:
    """Return the separator that splits the most rows into the same number of fields."""
    text = text[: text.rfind("\n") + 1] or text
    scores = dict[str, tuple[bool, float, float, int]]()
    for sign in filter(text.__contains__, _SEPARATORS):
        rows = [row for _, row in split_rows(text, sign)]
        width, count = Counter(len(row) for row in rows).most_common(1)[0] if rows else (1, 0)
        if width > 1:
            named = _find_named_row(rows[:50], expected) is not None
            others = set(_SEPARATORS) - {sign, ","}
            clean = sum(others.isdisjoint(cell) for row in rows for cell in row)
            cells = sum(map(len, rows))
            scores[sign] = (named, round(count / len(rows), 1), clean / cells, width)
    if not scores:
        return _find_blanks(text)
    return max(scores, key=lambda sign: scores[sign])


def _find_blanks(text: str) -> str:
    """Detect space-aligned columns, as instruments and old programs write, or return a comma."""
    widths = Counter(len(row) for _, row in split_rows(text, BLANKS))
    width, count = widths.most_common(1)[0] if widths else (1, 0)
    return BLANKS if width > 1 and count == widths.total() and count > 1 else ","


def _place_table(
    rows: list[tuple[int, list[str]]],
    encoding: str,
    separator: str,
    stated: TableFormat,
    expected: Collection[str],
) -> Layout:
    starts = [stated.skip or 0, *(line for line, _ in rows)]
    cells = [row for _, row in rows]
    first, has_header = (0, True) if stated.skip is not None else find_header(cells, expected)
    if stated.header is not None:
        names: tuple[str, ...] = stated.header
        has_header = False
    elif has_header:
        names = _with_unnamed(cells[first], cells[first + 1 :])
    else:
        names = tuple(f"column_{place}" for place in range(1, len(cells[first]) + 1))
    return Layout(
        encoding=encoding,
        separator=separator,
        names=names,
        first_line=rows[first][0] if has_header else starts[first],
        skip=starts[first],
        has_header=has_header,
    )


def _with_unnamed(header: Row, others: Sequence[Row]) -> tuple[str, ...]:
    """Return the header, padded with an empty name if every row has one more field."""
    if not others or any(len(row) != len(header) + 1 for row in others):
        return tuple(header)
    is_tail = all(not row[-1] for row in others)
    return (*header, "") if is_tail else ("", *header)  # R omits the row name header


def _looks_like_data(first: Row, others: Sequence[Row], places: Sequence[int]) -> bool:
    """Return whether a row looks like data: its cells recur below or fit the numeric range.

    A header rarely does: its words are not among the values, and a year above a column of counts is
    outside their range. A sentence above other sentences is not counted either way.
    """
    others = [row for row in others if len(row) == len(first) and list(row) != list(first)]
    if not others:
        return False
    columns = [(first[at], [row[at] for row in others]) for at in places if at < len(first)]
    votes = [_fits(*column) for column in columns if not _is_new_sentence(*column)]
    return sum(votes) > _MOSTLY * len(votes)


def _is_new_sentence(cell: str, others: Sequence[str]) -> bool:
    first, *rest = (len(text.split()) >= _SENTENCE_WORDS for text in (cell, *others))
    return first and sum(rest) > _MOSTLY * len(rest) and cell not in others


def _fits(cell: str, others: Sequence[str]) -> bool:
    if cell in others:
        return True
    number = _to_number(cell)
    numbers = [value for value in map(_to_number, others) if value is not None]
    if number is None or not numbers:
        return False
    room = max(numbers) - min(numbers)
    return min(numbers) - room <= number <= max(numbers) + room


def _to_number(cell: str) -> float | None:
    try:
        return float(cell.replace(",", "."))
    except ValueError:
        return None


def require_separate_fields(file: TableFile, layout: Layout, expected: Collection[str]) -> None:
    """Check that a table's fields are not all inside one quoted cell per line.

    Raises:
        SourceError: Each line is one cell that contains the fields.
    """
    has_columns = sum(map(bool, layout.names)) > 1 and layout.has_header
    is_as_expected = bool(expected) and set(expected) <= set(layout.names)
    if is_as_expected or (has_columns and layout.separator != BLANKS):
        return
    text = read_head(file).decode(layout.encoding, errors="replace").removeprefix("\ufeff")
    lines = list(islice(io.StringIO(text, newline=""), layout.skip, layout.skip + _QUOTED_ROWS))
    if not any(line.startswith('"') for line in lines):
        return
    with suppress(csv.Error):
        rows = [row for row in csv.reader(lines) if any(row)]
        if any(cell for row in rows for cell in row[1:]):
            return
        for separator in ";\t|,":
            if len(rows) > 1 and all(separator in row[0] for row in rows):
                raise refuse_quoted_lines(file.name, separator)


def refuse_quoted_lines(where: str, separator: str) -> SourceError:
    """Build the error for lines that are quoted as a whole."""
    return SourceError(
        f"{where}: whole lines are in quotes, so their fields are read as one cell; Excel saves a"
        " file this way after opening it with the wrong separator",
        hint=f"use the original file, or split the column at {separator!r} with Data > Text to"
        " Columns and save it again",
        code="QuotedLines",
    )
