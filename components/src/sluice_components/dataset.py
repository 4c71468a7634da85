"""Reads and writes the Parquet tables that stages exchange, and computes their content digest.

A table is one file, or a folder of parts with a manifest. The digest covers only names, order,
types and cells. It does not depend on the engine, the division into parts, the writer's version or
compression. `NaN` equals a missing value, and `0.0` equals `-0.0`.
"""

import hashlib
import json
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final, Self

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_package.schema import Column, ColumnType

from sluice_components.errors import SourceError

ROW_ID: Final = "sluice:row"
"""The column of a part with each row's position in the source. It is not in the digest."""
DIGEST_VERSION: Final = 1
"""The version of the digest algorithm. Lineages store digests, so a change needs a new version."""
MANIFEST: Final = "_dataset.json"
_BATCH_ROWS: Final = 2**17
_DTYPES = {
    ColumnType.INTEGER: ("int64", "Int64"),
    ColumnType.FLOAT: ("float64", "float64"),
    ColumnType.STRING: ("str", "str"),
    ColumnType.BOOLEAN: ("bool", "boolean"),
    ColumnType.TIMESTAMP: ("datetime64[us]", "datetime64[us]"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class TableSummary:
    """The row count, columns and digest of a table."""

    rows: int
    columns: tuple[str, ...]
    digest: str
    """sha256 of the content, as `sha256:<hex>`."""

    def as_dict(self) -> dict[str, Any]:
        """Return the summary as plain values, for JSON and artifact metadata."""
        return {**asdict(self), "columns": list(self.columns)}


@dataclass(frozen=True, kw_only=True)
class Dataset:
    """A table on disk that can be read in batches, whatever its size."""

    parts: tuple[Path, ...]
    """The Parquet files in row order. There is at least one, and some may have no rows."""
    engine: Mapping[str, Any] | None = None
    """The settings of the engine that wrote the parts, or None if the table is a single file."""

    @classmethod
    def open(cls, path: Path | str) -> Self:
        """Open a file or a folder of parts.

        Raises:
            SourceError: The folder is incomplete, or was written by a later release.
        """
        path = Path(path).absolute()
        if not path.is_dir():
            return cls(parts=(path,))
        manifest = json.loads((path / MANIFEST).read_bytes()) if (path / MANIFEST).exists() else {}
        parts = tuple(path / name for name in manifest.get("parts", ()))
        if manifest.get("digest_version") != DIGEST_VERSION or not all(map(Path.exists, parts)):
            raise SourceError(
                f"{path}: the table is incomplete, or a later release of Sluice wrote it",
                hint="delete it, and train again",
                code="DamagedDataset",
            )
        return cls(parts=parts, engine=manifest["engine"])

    @classmethod
    def create(cls, path: Path, parts: Sequence[str], engine: Mapping[str, Any]) -> Self:
        """Move the parts into a folder that replaces `path`, and write the manifest last."""
        remove_table(path)
        path.mkdir(parents=True)
        names = [f"part-{number:06}.parquet" for number in range(len(parts))]
        for part, name in zip(parts, names, strict=True):
            shutil.move(part, path / name)
        manifest = {"digest_version": DIGEST_VERSION, "engine": engine, "parts": names}
        (path / MANIFEST).write_text(json.dumps(manifest), encoding="utf-8")
        return cls.open(path)

    @cached_property
    def rows(self) -> int:
        """The number of rows in all parts."""
        return sum(pq.read_metadata(part).num_rows for part in self.parts)

    @cached_property
    def schema(self) -> pa.Schema:
        """The columns without the row id, and the metadata for pandas."""
        stored = pq.read_schema(self.parts[0])
        return pa.schema([one for one in stored if one.name != ROW_ID], stored.metadata)

    def iter_tables(self, columns: Sequence[str] | None = None) -> Iterator[pa.Table]:
        """Yield the rows in order. By default, they have all columns except the row id."""
        names = self.schema.names if columns is None else list(columns)
        for part in self.parts:
            with pq.ParquetFile(part) as file:
                for batch in file.iter_batches(_BATCH_ROWS, columns=names):
                    # A name with a dot also selects the columns that begin with it.
                    yield pa.table(batch).select(names)

    def iter_frames(self, columns: Sequence[str] | None = None) -> Iterator[pd.DataFrame]:
        """Yield the rows like `iter_tables`, with the types and `attrs` that they had."""
        return map(self._to_frame, self.iter_tables(columns))

    def read(self, columns: Sequence[str] | None = None, rows: Any = None) -> pd.DataFrame:
        """Read the rows at the sorted positions `rows`, or all of them, into memory."""
        names = self.schema.names if columns is None else list(columns)
        tables, first = [self.schema.empty_table().select(names)], 0
        for table in self.iter_tables(names):
            if rows is None:
                tables.append(table)
                continue
            start, end = np.searchsorted(rows, [first, first + len(table)])
            tables.append(table.take(rows[start:end] - first))
            first += len(table)
        return self._to_frame(pa.concat_tables(tables))

    def summarize(self) -> TableSummary:
        """Return the summary, reading one batch of one column at a time."""

        def read_column(place: int) -> Iterator[pa.ChunkedArray]:
            return (table.column(0) for table in self.iter_tables([self.schema.names[place]]))

        digest = _digest_columns(self.rows, self.schema, read_column)
        return TableSummary(rows=self.rows, columns=tuple(self.schema.names), digest=digest)

    def _to_frame(self, table: pa.Table) -> pd.DataFrame:
        frame: pd.DataFrame = table.replace_schema_metadata(self.schema.metadata).to_pandas()
        frame.attrs = (self.schema.pandas_metadata or {}).get("attributes", {})
        return frame


def find_dtype(column: Column, *, nullable: bool) -> str:
    """Return the pandas dtype for a contract column."""
    plain, missing = _DTYPES[column.type]
    return missing if nullable else plain


def read_frame(path: Path | str) -> pd.DataFrame:
    """Read a table that a stage wrote, preserving its types."""
    return Dataset.open(path).read() if Path(path).is_dir() else pd.read_parquet(path)


def remove_table(path: Path) -> None:
    """Delete what an earlier attempt of a step has left at the path."""
    if path.is_dir():
        shutil.rmtree(path)
    path.unlink(missing_ok=True)


def write_frame(frame: pd.DataFrame, path: Path | str) -> TableSummary:
    """Write a table as Parquet; the same frame gives the same digest anywhere."""
    table = pa.Table.from_pandas(frame, preserve_index=False)
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    remove_table(Path(path))
    pq.write_table(table, path)
    return summarize_table(table)


def summarize_table(table: pa.Table) -> TableSummary:
    """Return the summary of an in-memory table."""
    return TableSummary(
        rows=table.num_rows, columns=tuple(table.column_names), digest=content_digest(table)
    )


def content_digest(table: pa.Table) -> str:
    """Return the SHA-256 digest of the table's canonical content, as `sha256:<hex>`."""
    return _digest_columns(table.num_rows, table.schema, lambda place: [table.column(place)])


def _digest_columns(
    rows: int, schema: pa.Schema, read_column: Callable[[int], Iterable[pa.ChunkedArray]]
) -> str:
    total = hashlib.sha256(f"{rows}\n".encode())
    for place, field in enumerate(schema):
        kind = _canonical_type(field.type)
        total.update(f"{field.name}\n{kind}\n".encode())
        total.update(_column_digest(partial(read_column, place), kind))
    return f"sha256:{total.hexdigest()}"


def _canonical_type(given: pa.DataType) -> pa.DataType:
    kind = given.value_type if pa.types.is_dictionary(given) else given
    if pa.types.is_integer(kind):
        return pa.int64()
    if pa.types.is_floating(kind):
        return pa.float64()
    if pa.types.is_boolean(kind):
        return pa.bool_()
    return pa.timestamp("us") if pa.types.is_timestamp(kind) else pa.large_string()


def _column_digest(read: Callable[[], Iterable[pa.ChunkedArray]], kind: pa.DataType) -> bytes:
    """Hash the validity bits and then the values. Texts are preceded by all of their lengths."""
    total, bits = hashlib.sha256(), np.empty(0, dtype=bool)
    for chunk in read():
        valid = pc.is_valid(_to_canonical(chunk, kind)).to_numpy(zero_copy_only=False)
        bits = np.concatenate([bits, valid])
        whole = len(bits) // 8 * 8
        total.update(np.packbits(bits[:whole]).tobytes())
        bits = bits[whole:]
    total.update(np.packbits(bits).tobytes())
    is_text = pa.types.is_large_string(kind)
    for to_bytes in (_length_bytes, _text_bytes) if is_text else (_number_bytes,):
        for chunk in read():
            total.update(to_bytes(_to_canonical(chunk, kind)))
    return total.digest()


def _to_canonical(column: pa.ChunkedArray, kind: pa.DataType) -> pa.Array:
    cast = column.cast(kind)
    array = cast.chunk(0) if cast.num_chunks == 1 else cast.combine_chunks()
    return pc.if_else(pc.is_nan(array), None, array) if pa.types.is_floating(kind) else array


def _number_bytes(array: pa.Array) -> bytes:
    if pa.types.is_boolean(array.type) or pa.types.is_timestamp(array.type):
        array = array.cast(pa.int64())
    values = array.fill_null(0).to_numpy(zero_copy_only=False)
    return bytes((values + 0).tobytes())  # adding zero turns -0.0 into 0.0


def _length_bytes(array: pa.LargeStringArray) -> bytes:
    return bytes(pc.binary_length(array).fill_null(0).to_numpy(zero_copy_only=False).tobytes())


def _text_bytes(array: pa.LargeStringArray) -> bytes:
    filled = array.fill_null("")
    _, offsets, data = filled.buffers()
    bounds = np.frombuffer(offsets, dtype=np.int64)[filled.offset : filled.offset + len(filled) + 1]
    return b"" if data is None else bytes(data[bounds[0] : bounds[-1]])
