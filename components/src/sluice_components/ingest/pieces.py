"""A table that comes piece by piece, as databases and APIs give it, as one Parquet file."""

from collections.abc import Iterable
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from sluice_components.errors import SourceError
from sluice_components.table.arrow_types import to_text
from sluice_components.table.file import LEAST_LIMIT, format_size


def write_pieces(pieces: Iterable[pa.Table], to: Path, name: str, limit: int | None) -> None:
    """Write a table that comes piece by piece, one of which is in memory at a time, as Parquet.

    Args:
        pieces: Their columns may differ: one that a piece lacks is missing there.
        to: The file.
        name: The source as messages name it.
        limit: Bytes that all of them may have; None for the usual limit.

    Raises:
        SourceError: There are no rows, or they are larger than allowed.
    """
    parts, types = list[Path](), dict[str, set[pa.DataType]]()
    size, largest = 0, limit or LEAST_LIMIT
    for piece in pieces:
        size += piece.nbytes
        if size > largest:
            raise SourceError(
                f"{name}: the rows take {format_size(size)} or more, and {format_size(largest)} "
                "are allowed; ask for fewer rows or columns, or state `max_unpacked: "
                f"{format_size(2 * size, space='')}` for this source",
                code="SizeLimitExceeded",
            )
        for field, column in zip(piece.schema, piece.columns, strict=True):
            found = types.setdefault(field.name, set())
            found.update([field.type] if column.null_count < len(column) else [])
        parts.append(to.with_name(f"{to.name}-{len(parts)}"))
        pq.write_table(piece, parts[-1])
    if not parts:
        raise SourceError(f"{name}: there are no rows; correct what is asked for", code="NoRows")
    schema = pa.schema(
        [
            (name, _join_types(found))
            for name, found in types.items()
            if found or _is_leaf(name, types)
        ]
    )
    with pq.ParquetWriter(to, schema) as writer:
        for part in parts:
            writer.write_table(_fit(pq.read_table(part), schema))
            part.unlink()


def _is_leaf(name: str, names: Iterable[str]) -> bool:
    """Whether a column is no field of JSON whose parts are columns of their own elsewhere."""
    return not any(other.startswith(f"{name}.") for other in names)


def _join_types(found: set[pa.DataType]) -> pa.DataType:
    """The type of a column; one that differs between pieces becomes text, as between files."""
    return found.pop() if len(found) == 1 else pa.string()


def _fit(piece: pa.Table, schema: pa.Schema) -> pa.Table:
    has = set(piece.column_names)
    columns = [
        _cast(piece[field.name], field.type)
        if field.name in has
        else pa.nulls(piece.num_rows, field.type)
        for field in schema
    ]
    return pa.Table.from_arrays(columns, schema=schema)


def _cast(column: pa.ChunkedArray, kind: pa.DataType) -> pa.ChunkedArray:
    return to_text(column) if pa.types.is_string(kind) else column.cast(kind)
