"""Recognize a file that a spreadsheet opened as one column and saved with its lines in quotes."""

import csv
import io
from collections.abc import Collection
from contextlib import suppress
from itertools import islice
from typing import Final

from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile, read_head
from sluice_components.table.layout import BLANKS, Layout

_ROWS: Final = 20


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
    lines = list(islice(io.StringIO(text, newline=""), layout.skip, layout.skip + _ROWS))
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
