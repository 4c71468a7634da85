"""Write the chunks of a table from a database or an API to one Parquet file."""

from collections.abc import Iterable
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from sluice_base.text import format_size

from sluice_components.errors import SourceError
from sluice_components.table.batches import exceeds_floats
from sluice_components.table.declared import declare_field, find_declared, join_types, to_text
from sluice_components.table.duplicates import remove_marks
from sluice_components.table.file import LEAST_LIMIT
from sluice_components.table.width import require_width


def write_pieces(
    pieces: Iterable[pa.Table],
    to: Path,
    name: str,
    limit: int | None,
    *,
    mixes_numbers: bool = False,
) -> None:
    """Write table chunks to a Parquet file, holding one chunk in memory at a time.

    Args:
        pieces: The chunks. A column that a chunk lacks is filled with nulls. Marked duplicates get
            their original names, as in a CSV header.
        to: The file to write.
        name: The source's name for messages.
        limit: The maximum total size in bytes, or None for the default limit.
        mixes_numbers: Whether a column with integer chunks and float chunks has floats, not text.

    Raises:
        SourceError: There are no rows, or they exceed the size limit.
    """
    parts, types = list[Path](), dict[str, set[pa.DataType]]()
    declared, inexact = dict[str, pa.Field](), set[str]()
    size, largest = 0, limit or LEAST_LIMIT
    for piece in pieces:
        size += piece.nbytes
        if size > largest:
            raise SourceError(
                f"{name}: the result is at least {format_size(size)}, above the limit of"
                f" {format_size(largest)}",
                hint="select fewer rows or columns, or set `max_unpacked:"
                f" {format_size(2 * size, space='')}` for this source",
                code="SizeLimitExceeded",
            )
        for field, column in zip(piece.schema, piece.columns, strict=True):
            found = types.setdefault(field.name, set())
            found.update([field.type] if column.null_count < len(column) else [])
            if find_declared(field):
                declared.setdefault(field.name, field)
        inexact.update(_list_inexact(piece) if mixes_numbers else ())
        require_width(name, types)
        parts.append(to.with_name(f"{to.name}-{len(parts)}"))
        pq.write_table(piece, parts[-1])
    if not parts:
        raise SourceError(
            f"{name}: the source returned no rows", hint="check the query or the URL", code="NoRows"
        )
    if mixes_numbers:
        mixed = (key for key, found in types.items() if found == {pa.int64(), pa.float64()})
        types |= {key: {pa.float64()} for key in mixed if key not in inexact}
    schema = pa.schema(
        [
            _build_field(name, found, declared.get(name))
            for name, found in types.items()
            if found or _is_leaf(name, types)
        ]
    )
    written = pa.schema(field.with_name(remove_marks(field.name)) for field in schema)
    with pq.ParquetWriter(to, written) as writer:
        for part in parts:
            writer.write_table(_fit(pq.read_table(part), schema).rename_columns(written.names))
            part.unlink()


def _list_inexact(piece: pa.Table) -> list[str]:
    """Return the integer columns that floats cannot hold."""
    pairs = zip(piece.column_names, piece.columns, strict=True)
    return [name for name, column in pairs if column.type == pa.int64() and exceeds_floats(column)]


def _is_leaf(name: str, names: Iterable[str]) -> bool:
    """Return whether a column has no nested JSON fields that are columns of their own."""
    return not any(other.startswith(f"{name}.") for other in names)


def _build_field(name: str, found: set[pa.DataType], declared: pa.Field | None) -> pa.Field:
    """Return a field for all chunks. A column without values keeps its declared type."""
    if declared is None:
        return pa.field(name, join_types(found))
    return declare_field(name, join_types(found or {declared.type}), find_declared(declared))


def _fit(piece: pa.Table, schema: pa.Schema) -> pa.Table:
    has = set(piece.column_names)
    columns = [
        _cast(piece[field.name], field.type)
        if field.name in has and piece[field.name].null_count < piece.num_rows
        else pa.nulls(piece.num_rows, field.type)
        for field in schema
    ]
    return pa.Table.from_arrays(columns, schema=schema)


def _cast(column: pa.ChunkedArray, kind: pa.DataType) -> pa.ChunkedArray:
    return to_text(column) if pa.types.is_string(kind) else column.cast(kind)
