"""Reads some columns of a table's files, with little memory and without their line numbers."""

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from glob import iglob
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from sluice_components.errors import SourceError
from sluice_components.ingest.source_file import find_files
from sluice_components.table.batches import iter_batches
from sluice_components.table.cells import NumberEvidence, clean_text
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.read import choose_type, find_filled_rows
from sluice_components.table.stream import iter_pieces

_EVIDENCE_ROWS: Final = 256
_FIRST_ROWS: Final = 2**12


def list_files(address: str) -> list[TableFile]:
    """Return a file, the files of a folder, or the matches of a pattern."""
    try:
        return find_files(os.path.expanduser(address))  # noqa: PTH111 - it may be a URL
    except pa.ArrowInvalid:  # Arrow takes a relative path such as 2026-03-01T10:00.csv for a URL
        if not (Path(address).exists() or any(iglob(address))):  # noqa: PTH207 - any pattern
            raise SourceError(f"{address}: file not found", code="FileNotFound") from None
        return find_files(str(Path(address).absolute()))
    except SourceError as error:
        if error.code != "FileNotFound":
            raise
        raise SourceError(error.problem, code=error.code) from None  # its hint is for projects


def are_text(files: Sequence[TableFile], stated: TableFormat) -> bool:
    """Return whether the files store their numbers as text."""
    return all(choose_type(one, stated) is FileType.CSV for one in files)


def read_files(
    files: Sequence[TableFile], stated: TableFormat, names: Sequence[str], texts: Collection[str]
) -> pa.Table:
    """Return the rows that have a value in any of the columns. `texts` never become numbers.

    The first of the names is that of the labels.
    """
    if stated == TableFormat() and are_text(files, stated):
        with suppress(pa.ArrowInvalid):  # the general reader handles or reports all other cases
            return pa.concat_tables(map(_drop_empty, _iter_plain(files, stated, names, texts)))
    return pa.concat_tables(_drop_empty(one.table) for one in iter_batches(files, stated, names))


def locate_line(
    files: Sequence[TableFile], stated: TableFormat, names: Sequence[str], row: int
) -> str:
    """Return the file and line of a row, by reading the files again."""
    for batch in iter_batches(files, stated, names):
        lines = batch.line[find_filled_rows(batch.table)]
        if row < len(lines):
            return f"{batch.names[batch.file[0]]}:{lines[row]}"
        row -= len(lines)
    return files[-1].name


def _drop_empty(table: pa.Table) -> pa.Table:
    return (
        table.filter(find_filled_rows(table))
        if all(one.null_count for one in table.columns)
        else table
    )


def _iter_plain(
    files: Sequence[TableFile], stated: TableFormat, names: Sequence[str], texts: Collection[str]
) -> Iterator[pa.Table]:
    """Convert the columns that begin with plain fractions at once, because their text is large."""
    numbers = None
    for piece in (one for file in files for one in iter_pieces(file, stated, names, ())):
        if numbers is None:
            numbers = {
                one for one in names if one not in texts and _has_fractions(piece[one], stated)
            }
            if names[0] in numbers and _may_be_codes(piece[names[0]]):
                numbers.clear()
        yield pa.table(
            {
                one: _parse(piece[one], stated)
                if one in numbers
                else clean_text(piece[one], stated.missing)
                for one in names
            }
        )


def _may_be_codes(labels: pa.ChunkedArray) -> bool:
    """Codes such as `1.1` and `1.10` repeat often, and only their text tells them apart."""
    first = labels[:_FIRST_ROWS]
    return 2 * len(first.unique()) <= len(first)


def _parse(text: pa.ChunkedArray, stated: TableFormat) -> pa.ChunkedArray:
    with suppress(pa.ArrowInvalid):
        return text.cast(pa.float64())
    return clean_text(text, stated.missing).cast(pa.float64())


def _has_fractions(text: pa.ChunkedArray, stated: TableFormat) -> bool:
    """Return whether the first cells have fractions whose point cannot separate thousands."""
    text = text[:_FIRST_ROWS]
    with suppress(pa.ArrowInvalid):
        numbers = _parse(text, stated)
        fractions = text.filter(pc.greater(numbers, pc.floor(numbers)))
        return NumberEvidence.count(fractions[:_EVIDENCE_ROWS]).point > 0
    return False
