"""Reads a sheet of a workbook: .xlsx, .xlsm, .xlsb, .xls and .ods."""

import io
import os
import pickle
import re
import subprocess
import sys
import zipfile
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final, Self

import pyarrow as pa
from sluice_base.processes import Child
from sluice_base.text import format_size
from sluice_core.text import format_count

from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.layout import find_header
from sluice_components.table.records import Records, build_column, format_cell
from sluice_components.table.totals import LAST_ROWS, count_totals

_HEADER_ROWS = 500
_ERROR_CELL = re.compile(rb'<(?:\w+:)?c [^<>]*\bt="e"')
_SCAN_BYTES = 2**20
Cells = Sequence[Any]

_WORKER: Final = Path(__file__).with_name("workbook_worker.py")
_LEAST_SIZE: Final = 192 * 2**20
"""The lower bound of the limit on a sheet's cells, in bytes."""
_GROWTH: Final = 25
"""The default limit on a sheet's cells, as a multiple of the file size."""
_MEMORY_FACTOR: Final = 4
_BYTES_PER_SECOND: Final = _LEAST_SIZE // 10
"""The child's memory and CPU time grow with the limit, from 768 MiB and 10 seconds."""
_LARGE_FILE_BYTES_PER_SECOND: Final = 2**17
"""Additional CPU time for the content of the file itself, which is ample on a slow machine."""
_ENCRYPTED: Final = "EncryptedPackage".encode("utf-16-le")
"""Excel wraps an encrypted workbook in a container with this stream. Source: [MS-OFFCRYPTO]"""
_STRAY_CELLS: Final = "delete stray cells far outside the table, or save the sheet as CSV"

Row = tuple[int, list[Any]]
"""A row's number and its cells. Text is trimmed, and an empty cell is None."""


class WorkbookProcess:
    """A workbook that is opened on first use, and again after a sheet ended the child process.

    The cells are read in a child process with limited memory and CPU time.

    calamine allocates the whole rectangle around a sheet's cells and copies a shared string into
    every cell that uses it, so a file of a few kilobytes can take gigabytes. It aborts the process
    when an allocation fails. Limits on a child process cover every workbook format without parsing
    any.
    """

    def __init__(self, file: TableFile) -> None:
        self._file = file
        self._largest = max(_LEAST_SIZE, _GROWTH * file.size, file.limit or 0)
        self._child: Child | None = None
        self._names = list[str]()

    def __enter__(self) -> Self:
        """Return the workbook."""
        return self

    def __exit__(self, *_: object) -> None:
        """End the child process."""
        self._stop()

    def list_sheets(self) -> list[str]:
        """Return the names of the sheets.

        Raises:
            SourceError: The workbook is corrupt, password-protected or too large.
        """
        if self._child is None:
            self._start()
        return self._names

    def read_sheet(self, name: str, most_rows: int | None = None) -> list[Row]:
        """Return the rows of a sheet that have a value. All have the same length.

        Raises:
            SourceError: The sheet is corrupt or too large.
        """
        if self._child is None:
            self._start()
        status, value = self._request((name, most_rows))
        if status == "ok":
            return list(value)
        subject = f"{self._file.name}: the sheet {name!r}"
        if status == "large":
            raise SourceError(
                f"{subject} expands to {format_size(value)}, above the limit of"
                f" {format_size(self._largest)}",
                hint="delete stray cells and long repeated texts, or set `max_unpacked:"
                f" {format_size(2 * value, space='')}` for this source",
                code="SizeLimitExceeded",
            )
        if status != "unreadable":
            self._stop()
        if status == "ended":
            raise self._refuse_effort(subject)
        raise SourceError(
            f"{subject} cannot be read: {value}; {_STRAY_CELLS}", code="UnreadableSheet"
        )

    def _start(self) -> None:
        with self._file.open() as stream:
            content = bytes(stream.read())
        self._child = Child(
            [sys.executable, "-P", _WORKER],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env=os.environ | {"RUST_BACKTRACE": "0"},
        )
        seconds = self._largest // _BYTES_PER_SECOND + len(content) // _LARGE_FILE_BYTES_PER_SECOND
        limits = (_MEMORY_FACTOR * self._largest, seconds, self._largest)
        status, value = self._request(limits, content)
        if status == "ok":
            self._names = value
            return
        self._stop()
        if status == "password" or _ENCRYPTED in content:
            raise SourceError(
                f"{self._file.name}: the workbook is password-protected",
                hint="save it without a password",
                code="PasswordProtected",
            )
        if status == "ended":
            raise self._refuse_effort(f"{self._file.name}: the workbook")
        raise SourceError(
            f"{self._file.name}: the workbook is corrupt or truncated: {value}",
            hint="save it again",
            code="CorruptFile",
        )

    def _request(self, *messages: object) -> tuple[str, Any]:
        """Send the messages and return the reply, whose status is `ended` if there is none."""
        assert self._child is not None
        requests, replies = self._child.stdin, self._child.stdout
        assert requests is not None
        assert replies is not None
        try:
            for message in messages:
                pickle.dump(message, requests)
            requests.flush()
            status, value = pickle.load(replies)  # noqa: S301 - from this package's own script
        except (BrokenPipeError, EOFError, pickle.UnpicklingError):
            return "ended", None
        return status, value

    def _stop(self) -> None:
        if self._child is not None:
            self._child.stop()
            self._child = None

    def _refuse_effort(self, subject: str) -> SourceError:
        memory = _MEMORY_FACTOR * self._largest
        return SourceError(
            f"{subject} needs more than {format_size(memory)} of memory, or too much time, for a"
            f" file of {format_size(self._file.size)}",
            hint="delete stray cells far outside the table and long repeated texts, or set"
            f" `max_unpacked: {format_size(memory, space='')}` for this source",
            code="SizeLimitExceeded",
        )


def read_workbook(file: TableFile, stated: TableFormat, expected: Collection[str] = ()) -> Records:
    """Read the table in one sheet of a workbook.

    Raises:
        SourceError: The workbook is corrupt, password-protected or too large, or has no table.
    """
    rows = [row for row in _read_rows(file, stated.sheet) if row[0] > (stated.skip or 0)]
    if not rows:
        raise SourceError(f"{file.name}: the workbook contains no table", code="EmptyWorkbook")
    texts = [_format_row(row) for _, row in rows[:_HEADER_ROWS]]
    first, has_header = find_header(texts, expected) if stated.skip is None else (0, True)
    if stated.header is not None:
        if len(stated.header) > len(texts[first]):
            raise SourceError(
                f"{file.name}: `header` lists {len(stated.header)} columns, but the sheet has"
                f" {len(texts[first])}",
                hint="correct `header`",
                code="HeaderMismatch",
            )
        names, has_header = list(stated.header), False
    else:
        numbered = [f"column_{place}" for place in range(1, len(texts[first]) + 1)]
        names = texts[first] if has_header else numbered
    body = rows[first + has_header :]
    del body[len(body) - count_totals([_format_row(row) for _, row in body[-LAST_ROWS:]]) :]
    columns = [build_column([row[place] for _, row in body]) for place in range(len(names))]
    return Records(
        table=pa.Table.from_arrays(columns, names=names), lines=[number for number, _ in body]
    )


def find_further_sheets(file: TableFile, columns: Collection[str]) -> list[str]:
    """Return all but the first of the sheets with these columns in a readable workbook."""
    wanted = set(_format_row(list(columns)))
    with WorkbookProcess(file) as book:
        names = book.list_sheets()
        return [name for name in names if len(names) > 1 and _has_header(book, name, wanted)][1:]


def _has_header(book: WorkbookProcess, sheet: str, wanted: set[str]) -> bool:
    try:
        rows = book.read_sheet(sheet, _HEADER_ROWS)
    except SourceError:  # such as a sheet that is a chart
        return False
    return any(wanted.issubset(_format_row(row)) for _, row in rows)


def check_error_cells(file: TableFile) -> Iterator[str]:
    """Yield a warning if the workbook has cells with errors."""
    if errors := _count_error_cells(file):
        yield (
            f"{file.name}: the workbook has {format_count(errors, 'cell')} with an error such as "
            "#REF!, read as missing; correct any that are model inputs"
        )


def _count_error_cells(file: TableFile) -> int:
    """Count cells such as #REF! in a whole .xlsx or .xlsm. calamine reads them as empty."""
    with file.open() as stream:
        content = io.BytesIO(stream.read())
    with suppress(zipfile.BadZipFile, zlib.error), zipfile.ZipFile(content) as book:
        sheets = (name for name in book.namelist() if name.startswith("xl/worksheets/"))
        return sum(_count_errors(book, name) for name in sheets)
    return 0


def _count_errors(book: zipfile.ZipFile, sheet: str) -> int:
    count, rest = 0, b""
    with book.open(sheet) as stream:
        while block := stream.read(_SCAN_BYTES):
            whole, _, rest = (rest[-_SCAN_BYTES:] + block).rpartition(b">")
            count += len(_ERROR_CELL.findall(whole))
    return count


def _format_row(row: Cells) -> list[str]:
    return [" ".join((format_cell(cell) or "").split()) for cell in row]


def _read_rows(file: TableFile, sheet: str | None) -> list[Row]:
    with WorkbookProcess(file) as book:
        names = book.list_sheets()
        if sheet is not None and sheet not in names:
            raise SourceError(
                f"{file.name}: there is no sheet {sheet!r}; its sheets are {', '.join(names)}",
                code="UnknownSheet",
            )
        narrow = list[Row]()
        for name in [sheet] if sheet is not None else names:
            rows = book.read_sheet(name)
            if _has_columns(rows):
                return rows
            narrow = narrow or (rows if rows and rows[-1][0] > 1 else [])
    return narrow


def _has_columns(rows: Sequence[Row]) -> bool:
    """Return whether several rows have more than one cell, unlike a sheet of notes."""
    widths = (sum(cell is not None for cell in row) for _, row in rows)
    return len(list(islice((width for width in widths if width > 1), 2))) > 1
