"""Reads a sheet of a workbook: .xlsx, .xlsm, .xlsb, .xls and .ods."""

import io
import re
import zipfile
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

import pyarrow as pa
from sluice_core.text import format_count

from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.layout import find_header
from sluice_components.table.records import Records, build_column, format_cell
from sluice_components.table.totals import LAST_ROWS, count_totals
from sluice_components.table.workbook_process import Row, WorkbookProcess

_HEADER_ROWS = 500
_ERROR_CELL = re.compile(rb'<(?:\w+:)?c [^<>]*\bt="e"')
_SCAN_BYTES = 2**20
Cells = Sequence[Any]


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
