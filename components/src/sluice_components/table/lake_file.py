"""A data file of a table with a log, such as Delta Lake or Iceberg.

The file alone is not its part of the table. Columns may since have been renamed, added or widened,
partition values are stored in the log, and some rows may be deleted.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from typing_extensions import override

from sluice_components.environment import digest_json
from sluice_components.errors import SourceError
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType
from sluice_components.table.partition import FolderFile
from sluice_components.table.topic_file import TopicFile

FIELD_ID: Final = b"PARQUET:field_id"
_NAMES: Final = b"sluice.names"


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class LakeFile(FolderFile):
    """A Parquet file, and what the table's log records about it."""

    known_type: ClassVar[FileType | None] = FileType.PARQUET
    partition: tuple[tuple[str, str | None], ...] = ()
    schema: pa.Schema
    """The columns of the table, from `map_field`."""
    rows: int
    """The number of rows that are not deleted."""
    deleted: NDArray[np.int64]
    """The positions of the deleted rows in ascending order, starting at 0."""
    defaults: Mapping[str, Any]
    """The values of columns that the file lacks, by dotted name. Other such columns are null."""

    @override
    def digest(self) -> str:
        """Return a digest of the log's record. The file is not read, because it never changes."""
        columns = self.schema.to_string(truncate_metadata=False, element_size_limit=2**30)
        deleted = hashlib.sha256(self.deleted.tobytes()).hexdigest()
        defaults = {name: str(value) for name, value in self.defaults.items()}
        return digest_json([self.relative, self.size, columns, deleted, defaults])

    def list_stored(self, fields: Iterable[pa.Field], stored: pa.Schema) -> list[str]:
        """Return the file's names for those of the table's columns that it has.

        Raises:
            SourceError: The file has neither field IDs nor names that the table knows.
        """
        has_ids = any(FIELD_ID in (field.metadata or {}) for field in stored)
        if not has_ids and all(_find_place(field, list(stored)) is None for field in self.schema):
            raise SourceError(
                f"{self.name}: the file has no field IDs and none of the table's columns",
                hint="rewrite the file or, for Iceberg, set the table property"
                " `schema.name-mapping.default`",
                code="TableSchemaMismatch",
            )
        places = (_find_place(field, list(stored)) for field in fields)
        return [stored.names[place] for place in places if place is not None]

    def require_rows(self, stored: int) -> None:
        """Check the number of stored rows against the log.

        Raises:
            SourceError: The file was replaced.
        """
        if stored != (logged := self.rows + len(self.deleted)):
            raise SourceError(
                f"{self.name}: the file has {stored:,} rows, but the table's log records"
                f" {logged:,}",
                hint="restore the file, or read another `version`",
                code="CorruptFile",
            )

    def project(self, batch: pa.RecordBatch, fields: Sequence[pa.Field], start: int) -> pa.Table:
        """Convert stored rows, starting at a position of the file, to columns of the table.

        Raises:
            SourceError: A stored column cannot have the table's type.
        """
        stored = list(zip(batch.schema, batch.columns, strict=True))
        columns = {field.name: self._read(field, stored, len(batch), "") for field in fields}
        first, end = np.searchsorted(self.deleted, [start, start + len(batch)])
        if first == end:
            return pa.table(columns)
        kept = np.ones(len(batch), dtype=bool)
        kept[self.deleted[first:end] - start] = False
        return pa.table(columns).filter(kept)

    def _read(
        self, field: pa.Field, stored: Sequence[tuple[pa.Field, pa.Array]], rows: int, prefix: str
    ) -> pa.Array:
        name = prefix + field.name
        if (place := _find_place(field, [one for one, _ in stored])) is None:
            return pa.repeat(pa.scalar(self.defaults.get(name), field.type), rows)
        try:
            return self._convert(stored[place][1], field.type, name)
        except (pa.ArrowInvalid, pa.ArrowNotImplementedError, pa.ArrowTypeError):
            raise SourceError(
                f"{self.name}: the column {name!r} is stored as {stored[place][0].type}, but the"
                f" table declares {field.type}",
                hint="rewrite the file, or read another `version`",
                code="TableSchemaMismatch",
            ) from None

    def _convert(self, cells: pa.Array, kind: pa.DataType, name: str) -> pa.Array:
        types = pa.types
        if types.is_struct(kind) and types.is_struct(cells.type):
            stored = list(zip(cells.type, cells.flatten(), strict=True))
            parts = [self._read(field, stored, len(cells), f"{name}.") for field in kind]
            return pa.StructArray.from_arrays(parts, [f.name for f in kind], mask=cells.is_null())
        if types.is_map(kind) and types.is_map(cells.type):
            keys = self._convert(cells.keys, kind.key_type, name)
            items = self._convert(cells.items, kind.item_type, name)
            return pa.MapArray.from_arrays(_mask_offsets(cells), keys, items)
        if types.is_list(kind) and (types.is_list(cells.type) or types.is_large_list(cells.type)):
            values = self._convert(cells.values, kind.value_type, name)
            return pa.ListArray.from_arrays(_mask_offsets(cells), values)
        return cells.cast(kind, safe=not (types.is_timestamp(kind) and _is_nanoseconds(cells)))


def map_field(field: pa.Field, names: Sequence[str], field_id: int | None = None) -> pa.Field:
    """Record how to find a column in a file: by its ID if the file has IDs, or else by a name."""
    metadata = {_NAMES: json.dumps(list(names))}
    if field_id is not None:
        metadata[FIELD_ID] = str(field_id)
    return pa.field(field.name, field.type, metadata=metadata)


def number_rows(file: TableFile, start: int, count: int) -> NDArray[np.int64]:
    """Return the numbers in the file of some consecutive rows, which skip the deleted ones."""
    if isinstance(file, TopicFile):
        return file.number_rows(start, count)
    places = np.arange(start, start + count)
    if isinstance(file, LakeFile) and len(file.deleted):
        places += np.searchsorted(file.deleted - np.arange(len(file.deleted)), places, "right")
    return places + 1


def _find_place(field: pa.Field, stored: Sequence[pa.Field]) -> int | None:
    ids = [(one.metadata or {}).get(FIELD_ID) for one in stored]
    if FIELD_ID in field.metadata and any(ids):
        return ids.index(field.metadata[FIELD_ID]) if field.metadata[FIELD_ID] in ids else None
    names = json.loads(field.metadata[_NAMES])
    exact = (place for place, one in enumerate(stored) if one.name in names)
    lower = {name.lower() for name in names}  # Spark ignores the case of names
    similar = (place for place, one in enumerate(stored) if one.name.lower() in lower)
    return next(exact, next(similar, None))


def _mask_offsets(lists: pa.Array) -> pa.Array:
    mask = np.append(lists.is_null().to_numpy(zero_copy_only=False), False)
    return pa.array(lists.offsets.to_numpy(), pa.int32(), mask=mask)


def _is_nanoseconds(cells: pa.Array) -> bool:
    return bool(pa.types.is_timestamp(cells.type) and cells.type.unit == "ns")
