"""Read the columns of a table of any size in batches, with the result of `read_table`."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import closing
from itertools import islice
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from sluice_components.errors import SourceError
from sluice_components.table.cells import EXACT_FLOAT
from sluice_components.table.declared import INVALID_TEXT, find_declared, has_varying_type, to_text
from sluice_components.table.delimited import iter_delimited, iter_line_numbers
from sluice_components.table.duplicates import remove_marks
from sluice_components.table.fields import FieldCollector
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.lake_file import LakeFile, number_rows
from sluice_components.table.parquet import iter_parquet
from sluice_components.table.partition import add_partition, find_stored
from sluice_components.table.read import (
    LoadedTable,
    OpenedFile,
    choose_type,
    clean_table,
    find_filled_rows,
    find_places,
    format_mixed,
    open_table,
    read_places,
    refuse_no_rows,
)
from sluice_components.table.records import build_table, iter_avro, iter_numbered_json

BATCH_ROWS: Final = 2**16
_RECORD_ROWS: Final = 2**14
_TEXT_BYTES: Final = 2**22
"""The block size for text files, which limits row length. Arrow reads up to 32 blocks ahead."""

_Chunk = tuple[pa.Table, NDArray[np.int64]]
"""Rows, and the line or number of each."""


def iter_batches(
    files: Sequence[TableFile],
    stated: TableFormat,
    columns: Sequence[str],
    mixed: Collection[str] | None = None,
) -> Iterator[LoadedTable]:
    """Yield the given columns in batches that have the same schema and at least one row.

    If these are only some of a table's files, pass the table's result of `find_mixed` as `mixed`.

    Raises:
        SourceError: A file is empty or corrupt, or a column is missing or duplicated.
    """
    names = tuple(file.name for file in files)
    if mixed is None:
        has_one_schema = len(files) == 1 or isinstance(files[0], LakeFile)
        mixed = () if has_one_schema else find_mixed(read_schemas(files, stated, columns))
    for place, file in enumerate(files):
        for table, lines in _iter_file(file, stated, columns):
            _require_valid_text(file, table)
            cells = [
                format_mixed(file, name, table[name]) if name in mixed else table[name]
                for name in columns
            ]
            yield LoadedTable(
                table=pa.Table.from_arrays(cells, names=list(columns)),
                names=names,
                file=np.full(len(lines), place),
                line=lines,
            )


def read_schemas(
    files: Sequence[TableFile], stated: TableFormat, columns: Sequence[str]
) -> list[pa.Schema]:
    """Return the types that each file has for the columns. A lake table's files have the same."""
    return [
        pa.schema([(name, pa.string()) for name in columns])
        if choose_type(file, stated) is FileType.CSV
        else next(_iter_file(file, stated, columns, rows=1))[0].schema
        for file in (files[:1] if isinstance(files[0], LakeFile) else files)
    ]


def find_mixed(schemas: Iterable[pa.Schema]) -> set[str]:
    """Return the columns whose type differs between files. They are read as text."""
    types = dict[str, set[pa.DataType]]()
    for schema in schemas:
        for field in schema:
            types.setdefault(field.name, set()).add(field.type)
    return {name for name, found in types.items() if len(found) > 1}


def _iter_file(
    file: TableFile, stated: TableFormat, columns: Sequence[str], rows: int = BATCH_ROWS
) -> Iterator[_Chunk]:
    if choose_type(file, stated) in {FileType.JSON, FileType.AVRO}:
        opened, types = _scan_records(file, stated)
    else:
        opened, types = open_table(file, stated, columns), None
    stored = find_stored(file, columns, opened.names)
    places = find_places(opened, stored)
    if types is not None:
        chunks = _iter_records(file, stated, [types[place] for place in places])
    elif opened.layout is not None:
        chunks = _iter_text(opened, stated, places)
    elif opened.table is not None:
        chunks = iter([read_places(opened, stated, places)])
    else:
        chunks = _iter_parquet(opened, stated, places, rows)
    is_empty = True
    for table, lines in chunks:
        if len(lines):
            is_empty = False
            whole = add_partition(file, table.rename_columns(stored), stated)
            yield whole.select(list(columns)), lines
    if is_empty:
        raise refuse_no_rows(file)


def _iter_parquet(
    opened: OpenedFile, stated: TableFormat, places: list[int], rows: int
) -> Iterator[_Chunk]:
    start, fields = 0, list[pa.Field]()
    for raw in iter_parquet(opened.file, opened.names, places, rows):
        table = clean_table(raw, stated)
        if any(map(has_varying_type, raw.schema)):
            whole = iter_parquet(opened.file, opened.names, places, BATCH_ROWS)
            fields = fields or _find_fields(clean_table(part, stated) for part in whole)
            table = _fit_fields(table, fields, len(table))
        yield table, number_rows(opened.file, start, len(table))
        start += len(table)


def _iter_text(opened: OpenedFile, stated: TableFormat, places: list[int]) -> Iterator[_Chunk]:
    """Omit entirely empty rows. The other columns are read only if a row may be one."""
    file, layout = opened.file, opened.layout
    assert layout is not None
    others = [place for place in range(len(opened.names)) if place not in places]
    rest = enumerate(iter_delimited(file, layout, others, _TEXT_BYTES))
    held = np.empty(0, np.int64)
    with closing(iter_line_numbers(file, layout)) as numbers:
        for count, piece in enumerate(iter_delimited(file, layout, places, _TEXT_BYTES)):
            while len(held) < len(piece):
                held = np.concatenate([held, next(numbers)])
            table = clean_table(piece, stated)
            lines, held = held[: len(table)], held[len(table) :]
            filled = find_filled_rows(table)
            if others and not filled.all():
                same = next(other for place, other in rest if place == count)
                filled |= find_filled_rows(clean_table(same, stated))
            yield (table, lines) if filled.all() else (table.filter(filled), lines[filled])


def _iter_raw_records(file: TableFile, stated: TableFormat) -> Iterator[_Chunk]:
    numbered: Iterator[tuple[int, Any]] = (
        enumerate(iter_avro(file), 1)
        if choose_type(file, stated) is FileType.AVRO
        else iter_numbered_json(file, stated.encoding)
    )
    collector = FieldCollector()
    while some := list(islice(numbered, _RECORD_ROWS)):
        table = build_table([record for _, record in some], file.name, collector)
        yield clean_table(table, stated), np.array([line for line, _ in some], np.int64)


def _scan_records(file: TableFile, stated: TableFormat) -> tuple[OpenedFile, list[pa.Field]]:
    fields = _find_fields(table for table, _ in _iter_raw_records(file, stated))
    if not fields:
        raise refuse_no_rows(file)
    return OpenedFile(file=file, names=tuple(remove_marks(one.name) for one in fields)), fields


def _find_fields(tables: Iterable[pa.Table]) -> list[pa.Field]:
    """Return the columns of all tables, each with a type that holds all of its values."""
    types, inexact = dict[str, set[pa.DataType]](), set[str]()
    for table in tables:
        for name, column in zip(table.column_names, table.columns, strict=True):
            found = types.setdefault(name, set())
            if column.null_count < len(column):
                found.add(column.type)
            if column.type == pa.int64() and exceeds_floats(column):
                inexact.add(name)
    return [
        pa.field(name, _join_types(found, is_exact=name not in inexact))
        for name, found in types.items()
    ]


def exceeds_floats(integers: pa.ChunkedArray) -> bool:
    """Return whether a float cannot hold one of the integers exactly."""
    return any(abs(bound or 0) > EXACT_FLOAT for bound in pc.min_max(integers).as_py().values())


def _join_types(found: set[pa.DataType], *, is_exact: bool) -> pa.DataType:
    if len(found) == 1:
        return next(iter(found))
    return pa.float64() if is_exact and found == {pa.int64(), pa.float64()} else pa.string()


def _iter_records(
    file: TableFile, stated: TableFormat, fields: Sequence[pa.Field]
) -> Iterator[_Chunk]:
    for table, lines in _iter_raw_records(file, stated):
        yield _fit_fields(table, fields, len(lines)), lines


def _fit_fields(table: pa.Table, fields: Sequence[pa.Field], rows: int) -> pa.Table:
    cells = [_fit_field(table, field, rows) for field in fields]
    return pa.Table.from_arrays(cells, names=[field.name for field in fields])


def _fit_field(table: pa.Table, field: pa.Field, rows: int) -> pa.ChunkedArray:
    if field.name not in table.column_names or table[field.name].null_count == rows:
        return pa.chunked_array([pa.nulls(rows, field.type)])
    column = table[field.name]
    return to_text(column) if field.type == pa.string() else column.cast(field.type)


def _require_valid_text(file: TableFile, table: pa.Table) -> None:
    for field in table.schema:
        if find_declared(field) == INVALID_TEXT:
            raise SourceError(
                f"{file.name}: the column {field.name!r} has text that is not valid UTF-8",
                hint="export the file again as UTF-8",
                code="MixedEncoding",
            )
