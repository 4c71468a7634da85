"""Reads small CSV files saved by spreadsheets, by pandas or by hand.

The byte order mark, the delimiter and any title above the header are detected from the file.
Ambiguous input is rejected with an error that gives the line and the cause.
"""

import codecs
import contextlib
import csv
import io
import os
import re
import stat
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from sluice_ledger.errors import LedgerError

from sluice.services.notices import warn

MAX_BYTES: Final = 256 << 20
"""About five million labels."""
_SEPARATORS = (",", ";", "\t", "|")
_MAX_HEADER_CHARACTERS = 1 << 16
_MAX_SHOWN = 5
"""The number of repeated header lines that a warning lists individually."""
_MAX_HEADER_LINES = 10
"""The header must be within this many lines of the start."""
_FRESH_SECONDS = 2.0
"""A file modified more recently than this may still be being written."""
_END_MARK = "\x1a"
"""A sentinel appended to the text. An unclosed quote absorbs it, which reveals the error."""
_JOINTS = re.compile(f"^[\ufeff{_END_MARK}]+", re.MULTILINE)
"""Matches the byte order marks and end-of-file marks left inside concatenated files."""
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # starts with the UTF-16 LE mark
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_BINARY_FORMATS = (
    (b"PK\x03\x04", "an Excel workbook or another archive; save it as CSV in UTF-8"),
    (b"\xd0\xcf\x11\xe0", "a legacy Excel workbook; save it as CSV in UTF-8"),
    (b"\x1f\x8b", "compressed; decompress it with gunzip"),
    (b"PAR1", "a Parquet file; convert it to CSV, for example with pandas' to_csv(index=False)"),
)
Row = tuple[int, list[str]]
_UNREADABLE = re.compile("[\udc80-\udcff]")
"""Matches the surrogates by which Python represents invalid UTF-8 bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TableRow:
    """One data row of a table."""

    location: str
    """The file name and line number."""
    values: Mapping[str, str]
    """The stripped value of each column. It is empty if the column is absent."""

    def require_values(self, columns: Iterable[str]) -> None:
        """Check that these columns have values.

        Raises:
            LedgerError: A value is empty.
        """
        for name in (name for name in columns if not self.values[name]):
            raise LedgerError(
                f"{self.location}: {name} is empty; fill it in, or remove the line",
                code="EmptyValue",
            )


def read_csv_table(
    file: Path, columns: Sequence[str], encoding: str | None, optional: Sequence[str] = ("row",)
) -> list[TableRow]:
    """Read all non-blank rows of a CSV file.

    Args:
        file: A file or a pipe.
        columns: The required columns, with the ID column first.
        encoding: A Python codec name, or None to detect the encoding (UTF-8 by default).
        optional: Columns that may be empty. They may also be absent, unless they are in `columns`.

    Raises:
        LedgerError: The file is not a table with these columns, or a row is invalid.
    """
    content, state = _read_content(file)
    text = _JOINTS.sub("", _decode(file, content, encoding))
    if not text.strip():
        raise LedgerError(
            f"{file}: the file is empty; export it again, or specify another file", code="EmptyFile"
        )
    if state.st_size > len(content) or not text.endswith(("\n", "\r")):
        last = text.count("\n") + 1
        _check_is_complete(f"{file}:{last}", len(content), state)
    separator, head = _find_header(file, text, columns)
    return list(_parse_rows(file, _read_rows(file, text, separator), columns, head, optional))


def _read_content(file: Path) -> tuple[bytes, os.stat_result]:
    """Return the file's bytes and its status after reading."""
    with file.open("rb") as opened:
        content = opened.read(MAX_BYTES + 1)
        state = os.fstat(opened.fileno())
    if len(content) > MAX_BYTES:
        raise LedgerError(
            f"{file}: the file is larger than {MAX_BYTES >> 20} MiB; split it into several files",
            code="FileTooLarge",
        )
    return content, state


def _check_is_complete(last_line: str, size: int, state: os.stat_result) -> None:
    """Check whether a file is still being written. Many complete files also lack a last newline."""
    if not stat.S_ISREG(state.st_mode):
        return
    if state.st_size > size:
        raise LedgerError(
            f"{last_line}: the file is still being written; submit it once it is complete (nothing"
            " was submitted)",
            code="FileStillWritten",
        )
    if time.time() - state.st_mtime < _FRESH_SECONDS:
        warn(
            f"{last_line}: the file may be incomplete, because it was just modified and does not"
            " end with a newline; if so, submit it again"
        )


def _decode(file: Path, content: bytes, encoding: str | None) -> str:
    for mark, what in _BINARY_FORMATS:
        if content.startswith(mark):
            raise LedgerError(f"{file}: the file is {what}", code="UnsupportedFileFormat")
    marked = next((found for mark, found in _BYTE_ORDER_MARKS if content.startswith(mark)), None)
    name = marked or encoding or _guess_encoding(content)
    # Tolerate invalid UTF-8 here, because it may be in an unused column.
    errors = "surrogateescape" if name == "utf-8" else "strict"
    try:
        return content.decode(name, errors).removeprefix("\ufeff")
    except LookupError:
        raise LedgerError(
            f"--encoding {name}: unknown encoding; use a name such as cp1252",
            code="UnknownEncoding",
        ) from None
    except UnicodeError as error:
        raise LedgerError(
            f"{file}: cannot be read as {name} ({error}); save it as UTF-8", code="InvalidEncoding"
        ) from None


def _guess_encoding(content: bytes) -> str:
    """Guess the encoding. UTF-16 without a BOM has a NUL next to every letter of the header."""
    head = content[:40]
    if len(head) > 1 and not any(head[1::2]):
        return "utf-16-le"
    return "utf-16-be" if len(head) > 1 and not any(head[::2]) else "utf-8"


def _read_rows(file: Path, text: str, separator: str) -> Iterator[Row]:
    """Yield the line number and cells of each row."""
    lines = io.StringIO(f"{text}\n{_END_MARK}", newline=None)
    reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
    number = 1
    try:
        for cells in reader:
            if cells == [_END_MARK]:
                return
            yield number, cells
            number = reader.line_num + 1
    except csv.Error as error:
        raise LedgerError(
            f"{file}:{number}: cannot be read ({error}); save it as CSV in UTF-8",
            code="InvalidCsv",
        ) from error


def _find_header(file: Path, text: str, columns: Sequence[str]) -> tuple[str, int]:
    """Return the delimiter and the line number of the header."""
    wanted = set(map(_normalize_name, columns))
    for separator in _SEPARATORS:
        for number, cells in _first_rows(file, text, separator):
            if wanted <= set(map(_normalize_name, cells)):
                return separator, number
    separator, first = _split_first_line(file, text)
    there = set(map(_normalize_name, first))
    missing = ", ".join(sorted(name for name in columns if _normalize_name(name) not in there))
    shown = f" (found {', '.join(first)[:80]!r})" if first else ""
    names = separator.join(columns)
    has_names = there & wanted or not any(map(str.isdigit, "".join(first)))
    advice = (
        f"rename the columns so that they include: {names}"
        if first and has_names
        else f"add a header line with these column names: {names}"
    )
    raise LedgerError(
        f"{file}: the header has no column {missing}{shown}; {advice}", code="MissingColumn"
    )


def _split_first_line(file: Path, text: str) -> tuple[str, list[str]]:
    """Return the delimiter that splits the first line into most cells, and the non-empty cells."""
    found = []
    for separator in _SEPARATORS:
        rows = (
            [cell for cell in cells if cell.strip()]
            for _, cells in _first_rows(file, text, separator)
        )
        found.append((separator, next(filter(None, rows), [])))
    return max(found, key=lambda one: len(one[1]))


def _first_rows(file: Path, text: str, separator: str) -> Iterator[Row]:
    """Yield the first rows, stopping at one that is invalid CSV with this delimiter."""
    with contextlib.suppress(LedgerError):
        for number, cells in _read_rows(file, text[:_MAX_HEADER_CHARACTERS], separator):
            if number > _MAX_HEADER_LINES:
                return
            yield number, cells


def _normalize_name(name: str) -> str:
    """Normalize a column name, so that `Request ID`, `request-id` and `request_id` are equal."""
    return re.sub(r"[\s_-]", "", name).casefold()


def _parse_rows(
    file: Path, rows: Iterator[Row], columns: Sequence[str], head: int, optional: Sequence[str]
) -> Iterator[TableRow]:
    header = next(cells for number, cells in rows if number == head)
    names = [_normalize_name(cell) for cell in header]
    twice = [name for name in (*columns, *optional) if names.count(_normalize_name(name)) > 1]
    repeated = []
    for number, cells in rows:
        if cells == header:
            repeated.append(number)
        elif any(cell.strip() for cell in cells):
            location = f"{file}:{number}"
            _check_cells(location, cells, len(names))
            for name in twice:
                _check_agreement(location, name, zip(names, cells, strict=False))
            values = _parse_values(location, names, cells, (*columns, *optional))
            line = TableRow(location=location, values=values)
            line.require_values(name for name in columns if name not in optional)
            _check_is_no_header(location, values, columns)
            yield line
    if repeated:
        lines = ", ".join(map(str, repeated[:_MAX_SHOWN]))
        more = f" and {len(repeated) - _MAX_SHOWN} more" if len(repeated) > _MAX_SHOWN else ""
        warn(f"{file}:{lines}{more}: skipped a repeat of the header line")


def _check_cells(location: str, cells: Sequence[str], width: int) -> None:
    if any(_END_MARK in cell for cell in cells):
        raise LedgerError(
            f"{location}: a quote is never closed; close it, or escape it by doubling it",
            code="UnclosedQuote",
        )
    if any(cell.strip() for cell in cells[width:]):
        raise LedgerError(
            f"{location}: the row has more values than the header has columns; quote any value that"
            " contains a comma",
            code="TooManyValues",
        )


def _check_agreement(location: str, name: str, cells: Iterator[tuple[str, str]]) -> None:
    """Check that the copies of a duplicate column, such as from a join, have the same value."""
    if len({cell.strip() for column, cell in cells if column == _normalize_name(name)}) > 1:
        raise LedgerError(
            f"{location}: the column {name} appears twice with different values; rename or remove"
            " one",
            code="DuplicateColumn",
        )


def _check_is_no_header(location: str, values: Mapping[str, str], columns: Sequence[str]) -> None:
    """Reject a row that looks like another header, because the columns below it may differ."""
    text = values[columns[0]]
    if _normalize_name(text) in {"id", *map(_normalize_name, columns)}:
        raise LedgerError(
            f"{location}: {columns[0]} is {text!r}, which is a column name, not an ID; remove the"
            " line, or submit concatenated files separately (nothing was submitted)",
            code="RepeatedHeader",
        )


def _parse_values(
    location: str, names: Sequence[str], cells: Sequence[str], columns: Sequence[str]
) -> Mapping[str, str]:
    found = {name: cell.strip() for name, cell in zip(names, cells, strict=False)}
    values = {name: found.get(_normalize_name(name), "") for name in columns}
    for name, value in values.items():
        if _UNREADABLE.search(value):
            raise LedgerError(
                f"{location}: {name} cannot be read as UTF-8; save the file as UTF-8, or specify"
                " its encoding, for example --encoding cp1252",
                code="InvalidEncoding",
            )
    return values
