"""Read the columns of a Parquet file, after checking their uncompressed size."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib import import_module
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from sluice_components.errors import SourceError
from sluice_components.table.declared import (
    CATEGORY,
    INVALID_TEXT,
    declare_field,
    find_declared,
    simplify_type,
    to_text,
)
from sluice_components.table.file import TableFile
from sluice_components.table.lake_file import LakeFile
from sluice_components.table.times import format_durations

_CELL_BYTES: Final = 8
_BUFFER_BYTES: Final = 2**20
_MEASURED_ROWS: Final = 2**16
_LARGEST_BATCH: Final = 2**26
"""A file whose batches are smaller than this many bytes can be streamed at any size."""
_TEXTS: Final = (pa.string(), pa.large_string(), pa.string_view())
_INT96_UNIT: Final = "us"
"""The unit for Spark's timestamps. Arrow's default, nanoseconds, wraps around after 2262."""

IsWanted = Callable[[pa.DataType], bool]
Convert = Callable[[pa.ChunkedArray], pa.ChunkedArray]


def read_header(file: TableFile) -> tuple[tuple[str, ...], frozenset[str]]:
    """Return the names of all columns, and of those that the file declares as categorical.

    Raises:
        SourceError: The file is corrupt.
    """
    if isinstance(file, LakeFile):
        return tuple(name for name, _ in _iter_leaves(file.schema)), frozenset()
    with _open(file) as stream:
        reader = pq.ParquetFile(stream)
        schema = reader.schema_arrow
        names = (*(name for name, _ in _iter_leaves(schema)), *_find_index(reader))
        return names, frozenset(_iter_categories(schema))


def count_rows(file: TableFile, columns: int) -> int:
    """Return the number of rows, without reading them.

    Raises:
        SourceError: The file is corrupt, or that many columns of it exceed the size limit.
    """
    if isinstance(file, LakeFile):
        rows = file.rows
    else:
        with _open(file) as stream:
            rows = int(pq.read_metadata(stream).num_rows)
    file.require_size(rows * columns * _CELL_BYTES)
    return rows


def read_parquet(file: TableFile, header: Sequence[str], places: Sequence[int]) -> pa.Table:
    """Read the columns at the given positions of the header.

    Raises:
        SourceError: The file is corrupt, or the columns exceed the size limit.
    """
    if isinstance(file, LakeFile):
        file.require_size(file.rows * len(places) * _CELL_BYTES)
        parts = _iter_lake_file(file, places, _MEASURED_ROWS, file.largest)
        return pa.concat_tables(_match_invalid_text(list(parts)))
    with _open(file) as stream:
        reader = pq.ParquetFile(stream, coerce_int96_timestamp_unit=_INT96_UNIT)
        names = _list_stored(reader.schema_arrow, places)
        file.require_size(reader.metadata.num_rows * len(places) * _CELL_BYTES)
        _require_room(file, stream, names, file.largest)
        table = _add_index(reader.read(columns=names), _find_index(reader), 0)
        return _select_leaves(table, header, places)


def iter_parquet(
    file: TableFile, header: Sequence[str], places: Sequence[int], rows: int
) -> Iterator[pa.Table]:
    """Yield the columns in batches of `rows`, regardless of the row group size."""
    if isinstance(file, LakeFile):
        streamed = file.rows * _LARGEST_BATCH // rows
        yield from _iter_lake_file(file, places, rows, max(file.largest, streamed))
        return
    with _open(file) as stream:
        reader = _open_buffered(stream)
        names = _list_stored(reader.schema_arrow, places)
        streamed = reader.metadata.num_rows * _LARGEST_BATCH // rows
        _require_room(file, stream, names, max(file.largest, streamed))
        index, start = _find_index(reader), 0
        for batch in reader.iter_batches(rows, columns=names, use_threads=False):
            yield _select_leaves(_add_index(pa.table(batch), index, start), header, places)
            start += batch.num_rows


def _iter_lake_file(
    file: LakeFile, places: Sequence[int], rows: int, largest: int
) -> Iterator[pa.Table]:
    leaves = [(name, field) for field in file.schema for name, _ in _iter_leaves([field])]
    fields = list({leaves[place][1].name: leaves[place][1] for place in places}.values())
    header, start = [name for name, _ in leaves], 0
    with _open(file) as stream:
        reader = _open_buffered(stream)
        names = file.list_stored(fields, reader.schema_arrow)
        _require_room(file, stream, names, largest)
        for batch in reader.iter_batches(rows, columns=names, use_threads=False):
            yield _select_leaves(file.project(batch, fields, start), header, places)
            start += batch.num_rows
    file.require_rows(start)


def _match_invalid_text(parts: list[pa.Table]) -> list[pa.Table]:
    """Put first a part that marks invalid text, without rows, so that the mark is kept."""
    marked = (part for part in parts if INVALID_TEXT in map(find_declared, part.schema))
    return [next(marked, parts[0]).slice(0, 0), *parts]


def _find_index(reader: pq.ParquetFile) -> dict[str, range]:
    schema = reader.schema_arrow
    return _find_range_index(schema, reader.metadata.num_rows) if schema.names else {}


def _add_index(table: pa.Table, index: dict[str, range], start: int) -> pa.Table:
    for name, values in index.items():
        part = values[start : start + table.num_rows]
        table = table.append_column(name, pa.array(np.arange(part.start, part.stop, part.step)))
    return table


@contextmanager
def _open(file: TableFile) -> Iterator[Any]:
    try:
        with file.open() as stream:
            yield stream
    except UnicodeDecodeError as error:
        raise SourceError(
            f"{file.name}: a column name is not valid UTF-8, which Parquet requires",
            hint="export the file again with UTF-8 names",
            code="CorruptFile",
        ) from error
    except (pa.ArrowException, OSError) as error:
        what = str(error).partition("\n")[0]
        raise SourceError(
            f"{file.name}: cannot be read as a Parquet file: {what}",
            hint="export the file again",
            code="CorruptFile",
        ) from error


def _open_buffered(stream: Any, **options: Any) -> pq.ParquetFile:
    return pq.ParquetFile(
        stream,
        buffer_size=_BUFFER_BYTES,
        pre_buffer=False,
        coerce_int96_timestamp_unit=_INT96_UNIT,
        **options,
    )


def _iter_categories(schema: pa.Schema) -> Iterator[str]:
    for field in schema:
        if pa.types.is_dictionary(field.type) or find_declared(field) == CATEGORY:
            yield field.name
    # Only the metadata of pandas shows that a column of numbers is categorical.
    with suppress(ValueError, TypeError, KeyError, RecursionError):
        for column in schema.pandas_metadata["columns"]:
            if column["pandas_type"] == "categorical":
                yield str(column["field_name"])


def _iter_leaves(fields: Any, prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the name of each column, and the name to read it by. An interval is read whole."""
    for field in fields:
        name = f"{prefix}{field.name}"
        if pa.types.is_struct(field.type):
            yield from _iter_leaves(field.type, f"{name}.")
            continue
        yield name, name
        for bound in field.type.storage_type if _is_interval(field.type) else ():
            yield f"{name}.{bound.name}", name


def _list_stored(schema: pa.Schema, places: Sequence[int]) -> list[str]:
    """Return the names to read. For the index alone, the first column provides the row count."""
    stored = [name for _, name in _iter_leaves(schema)]
    names = list(dict.fromkeys(stored[place] for place in places if place < len(stored)))
    return stored[:1] if places and not names else names


def _select_leaves(table: pa.Table, header: Sequence[str], places: Sequence[int]) -> pa.Table:
    """Select columns by position. Arrow reads all columns that share a name, in file order."""
    if not places:
        return table.select([])
    leaves = list(_flatten(table))
    found = dict(zip(_number_names([field.name for field, _ in leaves]), leaves, strict=True))
    keys = list(_number_names(header))
    fields, columns = zip(*(_decode(*found[keys[place]]) for place in places), strict=True)
    return pa.Table.from_arrays(list(columns), schema=pa.schema(fields))


def _flatten(table: pa.Table) -> Iterator[tuple[pa.Field, pa.ChunkedArray]]:
    while any(pa.types.is_struct(field.type) for field in table.schema):
        table = table.flatten()
    for field, column in zip(table.schema, table.columns, strict=True):
        yield field, column
        if _is_interval(field.type):
            yield from _flatten(pa.table({field.name: _read_storage(column)}))


def _decode(field: pa.Field, column: pa.ChunkedArray) -> tuple[pa.Field, pa.ChunkedArray]:
    """Format the types of pandas, and replace invalid text, which Arrow reads unchecked."""
    if _has_leaf(column.type, _is_text):
        try:
            column.validate(full=True)
        except pa.ArrowInvalid:
            column = convert_leaves(column, _is_text, _replace_invalid)
            field = declare_field(field.name, column.type, INVALID_TEXT)
    column = convert_leaves(column, _is_pandas_type, _format_pandas_type)
    return field.with_type(column.type), column


def _is_text(kind: pa.DataType) -> bool:
    stored = kind.value_type if pa.types.is_dictionary(kind) else kind
    return getattr(stored, "storage_type", stored) in _TEXTS


def _replace_invalid(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    cells = simplify_type(texts).cast(pa.binary()).to_pylist()
    valid = [None if cell is None else cell.decode(errors="replace") for cell in cells]
    return pa.chunked_array([valid], pa.string())


def _number_names(names: Sequence[str]) -> Iterator[tuple[str, int]]:
    seen = Counter[str]()
    for name in names:
        seen[name] += 1
        yield name, seen[name]


def _require_room(file: TableFile, stream: Any, names: Sequence[str], largest: int) -> None:
    """Check the size of the columns once each reference to a dictionary becomes its text."""
    metadata = pq.read_metadata(stream)
    chunks = list(_iter_chunks(metadata, set(names)))
    stored = sum(max(chunk.total_uncompressed_size, chunk.num_values) for _, _, chunk in chunks)
    if stored > largest:
        file.require_size(stored)
    texts = [one for one in chunks if _has_text_dictionary(one[2])]
    if sum(chunk.num_values * chunk.total_uncompressed_size for _, _, chunk in texts) <= largest:
        return
    places = sorted({place for _, place, _ in texts})
    reader = _open_buffered(stream, metadata=metadata, read_dictionary=places).reader
    upper = 0
    for group, place, chunk in texts:  # the first row comes with the whole dictionary
        first = next(_iter_dictionaries(reader, group, place, 1), None)
        longest = pc.max(pc.binary_length(first.dictionary)).as_py() if first is not None else 0
        upper += chunk.num_values * (longest or 0)
    size = 0
    for group, place, _ in texts if upper > largest else ():
        for cells in _iter_dictionaries(reader, group, place, _MEASURED_ROWS):
            size += pc.sum(pc.binary_length(cells.dictionary).take(cells.indices)).as_py() or 0
            if size > largest:
                file.require_size(size)


def _iter_chunks(metadata: Any, names: set[str]) -> Iterator[tuple[int, int, Any]]:
    """Yield the row group, position and metadata of each stored part of the named columns."""
    for place in range(metadata.num_columns):
        path = metadata.schema.column(place).path.split(".")
        if any(".".join(path[: end + 1]) in names for end in range(len(path))):
            for group in range(metadata.num_row_groups):
                yield group, place, metadata.row_group(group).column(place)


def _has_text_dictionary(chunk: Any) -> bool:
    is_coded = any(name.endswith("DICTIONARY") for name in chunk.encodings)
    return is_coded and chunk.physical_type == "BYTE_ARRAY"


def _iter_dictionaries(reader: Any, group: int, place: int, rows: int) -> Iterator[Any]:
    """Yield the dictionary arrays of one stored column, without its enclosing lists and structs."""
    with suppress(pa.ArrowException):  # reading the column reports a corrupt file
        for batch in reader.iter_batches(rows, [group], [place], use_threads=False):
            cells = batch.column(0)
            while pa.types.is_nested(cells.type):
                cells = cells.field(0) if pa.types.is_struct(cells.type) else cells.values  # noqa: PD011 - Arrow
            if not pa.types.is_dictionary(cells.type):
                return
            yield cells


# pandas registers its types with Arrow on first use. Until then, a period is read as an integer.
import_module("pandas.core.arrays.arrow.extension_types")

_PERIOD, _INTERVAL = "pandas.period", "pandas.interval"
_BRACKETS: Final = {"left": "[)", "right": "(]", "both": "[]", "neither": "()"}
_RENAMED: Final = {"A": "Y", "H": "h", "T": "min", "S": "s", "L": "ms", "U": "us", "N": "ns"}
"""The frequencies that pandas 2.2 renamed. Older files have the old names."""


def is_unnamed_index(name: str) -> bool:
    """Return whether pandas gave a column this name because it is an index without one."""
    return re.fullmatch(r"__index_level_[0-9]+__", name) is not None


def _find_range_index(schema: pa.Schema, rows: int) -> dict[str, range]:
    """Return the named index of evenly spaced integers, which pandas stores only as metadata.

    As in pandas, it is ignored if its length is not that of the file.
    """
    with suppress(ValueError, TypeError, KeyError, OverflowError, RecursionError):
        (index,) = schema.pandas_metadata["index_columns"]
        name, values = index["name"], range(index["start"], index["stop"], index["step"])
        pa.array([values.start, values.stop], pa.int64())  # rejects other sizes
        if isinstance(name, str) and name not in schema.names and len(values) == rows:
            return {name: values}
    return {}


def _is_pandas_type(kind: pa.DataType) -> bool:
    """Return whether the type is a period or an interval."""
    return getattr(kind, "extension_name", "") in {_PERIOD, _INTERVAL}


def _is_interval(kind: pa.DataType) -> bool:
    """Return whether the type is an interval, whose storage has the fields `left` and `right`."""
    return getattr(kind, "extension_name", "") == _INTERVAL


def _read_storage(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return the integers of periods, or the structs of intervals."""
    return pa.chunked_array([chunk.storage for chunk in column.chunks], column.type.storage_type)


def _format_pandas_type(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format periods and intervals as in a CSV file, such as `2024Q1` and `(0, 10]`."""
    stored = _read_storage(column)
    if not _is_interval(column.type):
        distinct = stored.drop_null().unique()
        texts = pa.array(_format_periods(distinct.to_pylist(), column.type.freq), pa.string())
        return pc.take(texts, pc.index_in(stored, value_set=distinct))
    left, right = (
        format_durations(bound) if pa.types.is_duration(bound.type) else to_text(bound)
        for bound in stored.flatten()
    )
    start, end = tuple(_BRACKETS[column.type.closed])
    return pc.binary_join_element_wise(start, left, ", ", right, end, "")


def _format_periods(ordinals: list[int], frequency: str) -> list[str]:
    current = re.sub(r"^[0-9]*([A-Z])\b", lambda old: _RENAMED.get(old[1], old[1]), frequency)
    try:
        return [str(pd.Period(ordinal=ordinal, freq=current)) for ordinal in ordinals]
    except (ValueError, OverflowError):
        return [f"period {ordinal} of {frequency}" for ordinal in ordinals]


def _has_leaf(kind: pa.DataType, is_wanted: IsWanted) -> bool:
    """Return whether a type is a wanted one, or contains one at any depth."""
    if not pa.types.is_nested(kind):
        return is_wanted(kind)
    return any(_has_leaf(kind.field(place).type, is_wanted) for place in range(kind.num_fields))


def convert_leaves(
    column: pa.ChunkedArray, is_wanted: IsWanted, convert: Convert
) -> pa.ChunkedArray:
    """Convert the values of the wanted types at any depth, and keep the structure around them."""
    kind = column.type
    if not _has_leaf(kind, is_wanted):
        return column
    if not pa.types.is_nested(kind):
        return convert(column)

    def descend(inner: pa.Array) -> pa.Array:
        return convert_leaves(pa.chunked_array([inner]), is_wanted, convert).combine_chunks()

    return pa.chunked_array([_rebuild(column.combine_chunks(), descend)])


def _rebuild(cells: pa.Array, descend: Callable[[pa.Array], pa.Array]) -> pa.Array:
    kind, mask = cells.type, cells.is_null()
    if pa.types.is_struct(kind):
        names = [field.name for field in kind]
        return pa.StructArray.from_arrays(list(map(descend, cells.flatten())), names, mask=mask)
    lists = cells.cast(pa.list_(kind.field(0))) if pa.types.is_map(kind) else cells
    ends = np.cumsum(pc.list_value_length(lists).fill_null(0).to_numpy())
    offsets, items = pa.array(np.append(0, ends), pa.int32()), descend(lists.flatten())
    if pa.types.is_map(kind):
        return pa.MapArray.from_arrays(offsets, *items.flatten(), mask=mask)
    return pa.ListArray.from_arrays(offsets, items, mask=mask)
