"""Estimate whether a table fits in memory before reading it."""

import contextlib
from collections.abc import Sequence
from typing import Final, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
from sluice_base.text import format_size
from sluice_core.text import format_count

from sluice_components.errors import SourceError
from sluice_components.memory import find_free_memory, measure_fitting_share
from sluice_components.table.file import TableFile, find_type, read_head
from sluice_components.table.format import FileType
from sluice_components.table.parquet import count_rows

_LEAST_CELL_BYTES: Final = 40
"""A lower bound on the bytes per cell in the most memory-intensive step. Validation takes 56 for
small integers and 78 with dates, measured on 0.8 and 1.5 million rows."""
_HEAD_BYTES: Final = 2**16
_COMPRESSION: Final = 5
"""The assumed compression ratio of a file that does not state its uncompressed size."""
_RECORD_COPIES: Final = 3
"""JSON, Avro and workbooks pass through Python objects, which are larger than their text."""


class _Size(NamedTuple):
    rows: int
    """Zero if the format allows no estimate."""
    text_bytes: int


def fits_in_memory(tables: Sequence[tuple[Sequence[TableFile], int]]) -> bool:
    """Return whether tables, given as their files and number of needed columns, fit together."""
    sizes = [
        (_estimate_size(file, columns), columns) for files, columns in tables for file in files
    ]
    cells = sum(size.rows * columns for size, columns in sizes)
    return measure_fitting_share(cells, sum(size.text_bytes for size, _ in sizes)) >= 1


def require_size_limit(files: Sequence[TableFile], columns: int) -> None:
    """Apply `max_unpacked` to Parquet files, which can hold billions of rows in a few bytes.

    Raises:
        SourceError: A file is corrupt, or exceeds the limit.
    """
    for file in files:
        if find_type(file) is FileType.PARQUET:
            count_rows(file, columns)


def require_memory(files: Sequence[TableFile], columns: int) -> None:
    """Reject a table that is too large for this machine, whatever its columns contain.

    Args:
        files: The files of the table.
        columns: The number of columns to read.

    Raises:
        SourceError: The table needs more memory than is free.
    """
    free = find_free_memory()
    rows = sum(_estimate_size(file, columns, compression=1).rows for file in files)
    needed = rows * columns * _LEAST_CELL_BYTES
    if needed > free:
        raise SourceError(
            f"{files[0].name}: not enough memory: about {rows:,} rows of"
            f" {format_count(columns, 'column')} need at least {format_size(needed)}, but only"
            f" {format_size(free)} is free",
            hint="remove unneeded columns from `schema`, read fewer rows, or use a machine with"
            " more memory",
            code="InsufficientMemory",
        )


def _estimate_size(file: TableFile, columns: int, compression: int = _COMPRESSION) -> _Size:
    kind = find_type(file)
    if kind is FileType.PARQUET:
        with contextlib.suppress(pa.ArrowException, OSError), file.open() as stream:
            stored = pq.read_metadata(stream)
            size = sum(stored.row_group(n).total_byte_size for n in range(stored.num_row_groups))
            share = min(1, columns / max(1, stored.num_columns))
            return _Size(stored.num_rows, int(size * share))
    head = read_head(file, _HEAD_BYTES)
    with file.open() as stream:
        is_plain = head.startswith(stream.read(4)) and kind in {FileType.CSV, FileType.JSON}
    size = file.size if is_plain else file.size * compression
    if kind is not FileType.CSV:
        return _Size(0, size * _RECORD_COPIES)
    lines = head.count(b"\n")
    fields = 1 + max(map(head.count, b",;\t|")) // max(1, lines)
    return _Size(lines * size // max(1, len(head)), int(size * min(1, columns / fields)))
