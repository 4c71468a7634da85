"""Read the columns of a table from one or more files, using a `TableFormat`."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from sluice_components.errors import SourceError
from sluice_components.table.cells import clean_text
from sluice_components.table.declared import (
    INVALID_TEXT,
    TEXT,
    declare_field,
    find_declared,
    read_input,
    simplify_type,
    to_text,
)
from sluice_components.table.delimited import iter_delimited, read_delimited
from sluice_components.table.duplicates import refuse_duplicate
from sluice_components.table.file import TableFile, find_type
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.lake_file import number_rows
from sluice_components.table.layout import (
    Layout,
    find_layout,
    require_separate_fields,
    respell_header,
)
from sluice_components.table.parquet import (
    count_rows,
    is_unnamed_index,
    iter_parquet,
    read_header,
    read_parquet,
)
from sluice_components.table.partition import FolderFile, add_partition, find_partition, find_stored
from sluice_components.table.records import read_avro, read_json
from sluice_components.table.workbook import read_workbook

CHUNK_ROWS: Final = 250_000
_SHOWN: Final = 60
NOT_IN_TABLE: Final = (
    "move unrelated files out of the folder, or select the data files with a pattern such as *.csv"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedTable:
    """A table's columns, as text or in the file's own types, and the origin of each row."""

    table: pa.Table
    names: tuple[str, ...]
    """The file names used in messages."""
    file: NDArray[np.int64]
    """For each row, the position of its file among those that were read."""
    line: NDArray[np.int64]
    """For each row, its line in the file, or its number where the file has no lines."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenedFile:
    """One file whose columns are known."""

    file: TableFile
    names: tuple[str, ...]
    layout: Layout | None = None
    """The layout, for a text file."""
    table: pa.Table | None = None
    """The content, for formats that must be read in full to find the columns."""
    lines: Sequence[int] = ()
    categories: frozenset[str] = frozenset()
    """The columns that the file declares as categorical."""


def find_columns(
    file: TableFile, stated: TableFormat, expected: Sequence[str] = ()
) -> tuple[str, ...]:
    """Return the names of all columns. `expected` helps to locate the header.

    Raises:
        SourceError: The file holds no table.
    """
    return _list_columns(open_table(file, stated, expected))


def _list_columns(opened: OpenedFile) -> tuple[str, ...]:
    return (*opened.names, *find_partition(opened.file, opened.names))


def read_table(
    files: Sequence[TableFile], stated: TableFormat, columns: Sequence[str]
) -> LoadedTable:
    """Read the given columns in order, ignoring whitespace around names and values.

    Raises:
        SourceError: A file is empty or corrupt, or a column is missing or duplicated.
    """
    parts = [_read(open_table(file, stated, columns), stated, columns) for file in files]
    tables = [table for table, _ in parts]
    return LoadedTable(
        table=pa.concat_tables(_unify(files, tables)),
        names=tuple(file.name for file in files),
        file=np.repeat(np.arange(len(parts)), [table.num_rows for table in tables]),
        line=np.concatenate([lines for _, lines in parts]),
    )


def iter_table(
    files: Sequence[TableFile], stated: TableFormat
) -> Iterator[tuple[TableFile, pa.Table]]:
    """Yield each file with chunks of all its uniquely named columns.

    Raises:
        SourceError: A file is empty or corrupt, or has no column of the first file.
    """
    first: list[str] = []
    for file in files:
        opened = open_table(file, stated, first)
        columns = _choose_columns(opened, first, files[0])
        first = first or columns
        if opened.layout is None:
            yield from ((file, piece) for piece in _iter_typed(opened, stated, columns))
            continue
        stored = find_stored(file, columns, opened.names)
        places = find_places(opened, stored)
        for piece in iter_delimited(file, opened.layout, places):
            cleaned = clean_table(piece.rename_columns(stored), stated)
            is_filled = find_filled_rows(cleaned)
            filled = cleaned if is_filled.all() else cleaned.filter(pa.array(is_filled))
            yield file, add_partition(file, filled, stated).select(columns)


def _iter_typed(
    opened: OpenedFile, stated: TableFormat, columns: Sequence[str]
) -> Iterator[pa.Table]:
    """Yield the rows of a file that is not text. Only a large Parquet file has several chunks."""
    file, stored = opened.file, find_stored(opened.file, columns, opened.names)
    if opened.table is not None or count_rows(file, len(stored)) <= CHUNK_ROWS:
        yield _read(opened, stated, columns)[0]
        return
    for piece in iter_parquet(file, opened.names, find_places(opened, stored), CHUNK_ROWS):
        cleaned = clean_table(piece, stated).rename_columns(stored)
        yield add_partition(file, cleaned, stated).select(columns)


def _choose_columns(opened: OpenedFile, first: Sequence[str], first_file: TableFile) -> list[str]:
    """Return a file's usable columns, spelled as in the first file, whose columns are given."""
    names = respell_header(_list_columns(opened), first)
    if first and set(first).isdisjoint(names[: len(opened.names)]):
        raise SourceError(
            f"{opened.file.name}: the file has none of the columns of {first_file.name}; "
            + (_find_cause(opened, first[0]) or NOT_IN_TABLE),
            code="UnknownColumn",
        )
    counts = Counter(names)
    return [name for name in names if name and counts[name] == 1 and not is_unnamed_index(name)]


def choose_type(file: TableFile, stated: TableFormat) -> FileType:
    """Return the type to read a file as. A renamed workbook is still read as a workbook."""
    kind = find_type(file)
    if kind is FileType.CSV or (kind is FileType.JSON and stated.format is not FileType.CSV):
        return stated.format or kind
    return kind


def open_table(file: TableFile, stated: TableFormat, expected: Sequence[str]) -> OpenedFile:
    """Open a file and find its columns. `expected` helps to locate the header.

    Raises:
        SourceError: The file holds no table.
    """
    kind, expected = choose_type(file, stated), find_stored(file, expected)
    if kind is FileType.CSV:
        layout = find_layout(file, stated, expected)
        require_separate_fields(file, layout, expected)
        return OpenedFile(file=file, names=layout.names, layout=layout)
    if kind is FileType.PARQUET:
        header, categories = read_header(file)
        return OpenedFile(file=file, names=header, categories=categories)
    if kind is FileType.EXCEL:
        records = read_workbook(file, stated, expected)
    else:
        records = read_json(file, stated.encoding) if kind is FileType.JSON else read_avro(file)
    names = tuple(records.table.column_names)
    return OpenedFile(file=file, names=names, table=records.table, lines=records.lines)


def _read(
    opened: OpenedFile, stated: TableFormat, columns: Sequence[str]
) -> tuple[pa.Table, NDArray[np.int64]]:
    stored = find_stored(opened.file, columns, opened.names)
    table, lines = read_places(opened, stated, find_places(opened, stored))
    if table.num_rows == 0:
        raise refuse_no_rows(opened.file)
    table = table.rename_columns(stored)
    if stored != list(columns):
        table = add_partition(opened.file, table, stated).select(list(columns))
    return table, lines


def refuse_no_rows(file: TableFile) -> SourceError:
    """Return the error for a file that has only a header."""
    return SourceError(
        f"{file.name}: the file has columns but no rows",
        hint="export the data again, or set `path` to another file",
        code="NoRows",
    )


def read_places(
    opened: OpenedFile, stated: TableFormat, places: list[int]
) -> tuple[pa.Table, NDArray[np.int64]]:
    """Return the columns at these positions, and each row's line or number.

    Raises:
        SourceError: The file is corrupt.
    """
    if opened.layout is not None:
        return _read_text(opened, stated, places)
    if opened.table is not None:
        return clean_table(opened.table.select(places), stated), np.asarray(opened.lines, np.int64)
    table = clean_table(read_parquet(opened.file, opened.names, places), stated)
    return table, number_rows(opened.file, 0, table.num_rows)


def _read_text(
    opened: OpenedFile, stated: TableFormat, places: list[int]
) -> tuple[pa.Table, NDArray[np.int64]]:
    """Read the columns and drop entirely empty rows, which old programs append to files."""
    assert opened.layout is not None
    read = read_delimited(opened.file, opened.layout, places)
    columns, lines = list(read[0].columns), read[1]
    names = read[0].column_names
    del read  # free each column once it is cleaned, because text takes the most memory
    cleaned = [clean_text(columns.pop(0), stated.missing) for _ in names]
    table = pa.Table.from_arrays(cleaned, names=names)
    filled = find_filled_rows(table)
    others = [place for place in range(len(opened.names)) if place not in places]
    if others and not filled.all():
        rest, _ = read_delimited(opened.file, opened.layout, others)
        filled |= find_filled_rows(clean_table(rest, stated))
    return (table, lines) if filled.all() else (table.filter(pa.array(filled)), lines[filled])


def find_places(opened: OpenedFile, columns: Sequence[str]) -> list[int]:
    """Return the position of each column in the file.

    Raises:
        SourceError: A column is missing or duplicated.
    """
    tidy = [" ".join(name.split()) for name in columns]
    names = respell_header([" ".join(name.split()) for name in opened.names], tidy)
    places = []
    for column, wanted in zip(columns, tidy, strict=True):
        if _differ(opened, [place for place, name in enumerate(names) if name == wanted]):
            raise refuse_duplicate(opened.file.name, column, can_nest=opened.layout is None)
        if wanted not in names:
            fault = f"{opened.file.name}: there is no column {column!r}"
            hint = _find_cause(opened, wanted)
            if isinstance(opened.file, FolderFile) and set(columns).isdisjoint(opened.names):
                hint = f"{hint or 'the file has none of the needed columns'}; {NOT_IN_TABLE}"
            listed = ", ".join(opened.names)
            shown = listed if len(listed) < 20 * _SHOWN else f"{listed[: 20 * _SHOWN]}…"
            # In a table without a header, these names are the cells of the first row.
            raise SourceError(
                f"{fault}; {hint or f'its columns are {shown}'}",
                without_data=f"{fault}; {hint or 'correct its name in the schema or in the file'}",
                code="UnknownColumn",
            )
        places.append(names.index(wanted))
    return places


def _differ(opened: OpenedFile, places: list[int]) -> bool:
    """Return whether columns with one name differ. Joins and concatenation often repeat one."""
    if len(places) <= 1 or (opened.layout is None and opened.table is None):
        return len(places) > 1
    parts = (
        iter_delimited(opened.file, opened.layout, places)
        if opened.layout
        else [read_places(opened, TableFormat(missing=()), places)[0]]
    )
    return not all(one.equals(part.column(0)) for part in parts for one in part.columns[1:])


def _find_cause(opened: OpenedFile, column: str) -> str:
    """Return a hint on why a column was not found, or empty if no mistake is apparent."""
    layout = opened.layout
    if layout is not None and not layout.has_header:
        return (
            "its first line looks like data; if it has no header, list all column names in order "
            "with `header: [first, second]` under the source"
        )
    near = get_close_matches(column, opened.names, n=1)
    return f"did you mean {near[0]!r}?" if near else ""


def clean_table(table: pa.Table, stated: TableFormat) -> pa.Table:
    """Trim whitespace and replace missing-value markers with null in every column.

    A text column without markers is declared as text. With them, it may be a column of numbers.
    """
    fields, columns = list[pa.Field](), list[pa.ChunkedArray]()
    for field, column in zip(table.schema, table.columns, strict=True):
        cells = clean_text(
            read_input(simplify_type(column), field, stated.timezone), stated.missing
        )
        is_text = pa.types.is_string(cells.type) and cells.null_count == column.null_count
        declared = INVALID_TEXT if find_declared(field) == INVALID_TEXT else TEXT if is_text else ""
        fields.append(declare_field(field.name, cells.type, declared))
        columns.append(cells)
    return pa.Table.from_arrays(columns, schema=pa.schema(fields))


def find_filled_rows(table: pa.Table) -> NDArray[np.bool_]:
    """Return whether each row has at least one value."""
    filled = np.zeros(table.num_rows, dtype=bool)
    for column in table.columns:
        if column.null_count == 0:
            return np.ones(table.num_rows, dtype=bool)
        filled |= column.is_valid().to_numpy()
    return filled


def format_mixed(file: TableFile, name: str, column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format a column as text, because it has another type in another file.

    Raises:
        SourceError: The column holds lists, or bytes that are not text.
    """
    try:
        return to_text(column)
    except (pa.ArrowInvalid, pa.ArrowNotImplementedError):
        raise SourceError(
            f"{file.name}: the column {name!r} has the type {column.type} here, but another type"
            " in other files of the table",
            hint="export all files with the same types",
            code="TableSchemaMismatch",
        ) from None


def _unify(files: Sequence[TableFile], tables: Sequence[pa.Table]) -> Iterator[pa.Table]:
    """Yield the tables with matching types. A column that differs between files becomes text.

    A column that has invalid text in one file becomes bytes in all, so that it is rejected.
    """
    fields = list(zip(*(table.schema for table in tables), strict=True))
    are_mixed = [len({field.type for field in same}) > 1 for same in fields]
    are_invalid = [INVALID_TEXT in map(find_declared, same) for same in fields]
    for file, table in zip(files, tables, strict=True):
        columns = table.columns
        for place in np.flatnonzero(are_mixed).tolist():
            cells = format_mixed(file, table.column_names[place], columns[place])
            columns[place] = cells.cast(pa.binary()) if are_invalid[place] else cells
        yield pa.Table.from_arrays(columns, names=table.column_names)
