"""An Apache Iceberg table, given by its folder, a metadata file, or its name in a catalog.

The `pyiceberg` package parses the metadata. Sluice reads the data files itself, because the
package's scan loads whole files ahead of its consumer, without a limit.
"""

import gzip
import posixpath
import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from io import BytesIO
from typing import Any, Final, NoReturn

import fastavro
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from numpy.typing import NDArray
from pyiceberg import exceptions
from pyiceberg.io import FileIO, InputFile
from pyiceberg.io.pyarrow import schema_to_pyarrow
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat, ManifestEntry, ManifestFile
from pyiceberg.schema import Schema
from pyiceberg.table.deletion_vector import deletion_vectors_from_puffin_file
from pyiceberg.table.metadata import TableMetadata, TableMetadataUtil
from pyiceberg.table.puffin import PuffinFile
from pyiceberg.table.refs import SnapshotRefType
from pyiceberg.table.snapshots import Snapshot
from pyiceberg.transforms import IdentityTransform
from pyiceberg.types import IcebergType, ListType, MapType, NestedField, StructType
from sluice_base.masking import hide_passwords
from typing_extensions import override

from sluice_components.credentials import fill_variables
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.folder_tree import FolderTree
from sluice_components.ingest.listing import LakeTable, Listing, LogEntry, normalize_address
from sluice_components.ingest.stores import find_store
from sluice_components.project.source import Source
from sluice_components.table.lake_file import map_field

_METADATA: Final = re.compile(r"v?(\d+)(-[0-9a-f-]+)?(\.gz)?\.metadata\.json(\.gz)?")
_VERSION: Final = re.compile(r"(?P<snapshot>-?[0-9]{1,19})(/(?P<schema>[0-9]{1,9}))?")
"""A snapshot ID, and a schema ID if the columns changed after that snapshot."""
_AVRO: Final = b"Obj\x01"
_GZIP: Final = b"\x1f\x8b"
_LONGEST: Final = 300

_Opener = Callable[[str], Any]


def list_table(address: str, source: Source) -> Listing:
    """Return the data files of the stated snapshot, tag or branch, or of the current snapshot.

    Raises:
        SourceError: The table or the version does not exist, or needs an unsupported feature.
        StoreUnavailableError: The object store or the catalog is unavailable.
    """
    title = address if source.catalog is None else source.title
    with _explain_errors(title):
        metadata, folder = _load_folder(address) if source.catalog is None else _load_named(source)
        snapshot, schema = _select_version(title, metadata, source.version)
        is_own = schema.schema_id == _find_schema_id(metadata, snapshot)
        version = str(snapshot.snapshot_id) + ("" if is_own else f"/{schema.schema_id}")
        lake = LakeTable(title, folder, version, source.max_unpacked)
        reader = _SnapshotReader(title, metadata, folder, lake)
        columns = pa.schema(_map_fields(schema.fields, metadata.name_mapping() or ()))
        return lake.list_files(columns, reader.list_entries(snapshot, schema))


class StoreIO(FileIO):
    """Lets the package read metadata through Sluice's stores, with their settings and errors."""

    def __init__(self, properties: Any = None, opener: _Opener | None = None) -> None:
        super().__init__(properties or {})
        self._opener = opener or _open_file

    @override
    def new_input(self, location: str) -> InputFile:
        with self._opener(location) as stream:
            content = stream.read()
        if content.startswith(_AVRO):
            # The package's decoder reads past the end of a truncated file. This raises instead.
            for _ in fastavro.block_reader(BytesIO(content)):
                pass
        return _Content(location, content)

    @override
    def new_output(self, location: str) -> NoReturn:
        raise PermissionError(f"{location}: sources are read-only")

    @override
    def delete(self, location: Any) -> NoReturn:
        raise PermissionError(f"{location}: sources are read-only")


class _Content(InputFile):
    def __init__(self, location: str, content: bytes) -> None:
        super().__init__(location)
        self._content = content

    @override
    def __len__(self) -> int:
        return len(self._content)

    @override
    def exists(self) -> bool:
        return True

    @override
    def open(self, seekable: bool = True) -> Any:
        return BytesIO(self._content)


def _open_file(location: str) -> Any:
    address = normalize_address(location)
    store = find_store(address)
    with store.explain_errors(address):
        if not store.inspect(address).is_file:
            raise _refuse_missing(address)
        return store.open(store.to_path(address))


def _refuse_missing(address: str) -> SourceError:
    return SourceError(
        f"{address}: there is no Iceberg table",
        hint="set `path` to the folder that contains `metadata`, or to a metadata file that exists",
        code="TableNotFound",
    )


def _read_metadata(address: str) -> TableMetadata:
    with _open_file(address) as stream:
        content = stream.read()
    text = gzip.decompress(content) if content.startswith(_GZIP) else content
    return TableMetadataUtil.parse_raw(text.decode())


def _load_folder(address: str) -> tuple[TableMetadata, str]:
    """Return the metadata and the table's folder, which differs from its `location` in a copy."""
    file = normalize_address(address)
    if not file.endswith((".json", ".json.gz")):
        return _load_latest(file), file
    metadata, (folder, name) = _read_metadata(file), posixpath.split(posixpath.dirname(file))
    is_inside = name == "metadata" and "write.metadata.path" not in metadata.properties
    return metadata, folder if is_inside else normalize_address(metadata.location)


def _load_latest(folder: str) -> TableMetadata:
    """Read the metadata file with the highest number. `version-hint.text` may be out of date."""
    store, numbered = find_store(folder), defaultdict[int, list[str]](list)
    with store.explain_errors(folder):
        store.inspect(folder)  # finds the bucket's region
        for name in FolderTree(store.system).list_folder(store.to_path(f"{folder}/metadata")):
            if found := _METADATA.fullmatch(name):
                numbered[int(found[1])].append(f"{folder}/metadata/{name}")
    if not numbered:
        raise _refuse_missing(folder)
    latest, *rivals = sorted(numbered[max(numbered)])
    metadata = _read_metadata(latest)
    # A table that was dropped and created again starts with the lowest number.
    rivals += [
        first
        for first in numbered[min(numbered)]
        if first != latest and _read_metadata(first).table_uuid != metadata.table_uuid
    ]
    if rivals:
        raise SourceError(
            f"{folder}: only the catalog knows whether {posixpath.basename(latest)} or"
            f" {posixpath.basename(rivals[0])} is current",
            hint="set `catalog`, or set `path` to the current metadata file",
            code="AmbiguousTable",
        )
    return metadata


def _load_named(source: Source) -> tuple[TableMetadata, str]:
    from pyiceberg.catalog import load_catalog  # noqa: PLC0415 - slow, and seldom needed

    stated = source.catalog if isinstance(source.catalog, dict) else {"name": str(source.catalog)}
    properties = {
        key: fill_variables(text, in_address=key == "uri") for key, text in stated.items()
    }
    own = {"py-io-impl": f"{__name__}.{StoreIO.__name__}", "init_catalog_tables": "false"}
    try:
        with load_catalog(properties.pop("name", None), **properties | own) as catalog:
            metadata = catalog.load_table(source.path).metadata
    except (exceptions.NoSuchTableError, exceptions.NoSuchNamespaceError) as error:
        raise SourceError(
            f"{source.title}: the catalog has no such table",
            hint="set `path` to NAMESPACE.TABLE",
            code="TableNotFound",
        ) from error
    except SourceError:
        raise
    except Exception as error:  # noqa: BLE001 - each type of catalog has its own client and errors
        is_outage = isinstance(
            error, OSError | exceptions.ServiceUnavailableError | exceptions.ServerError
        )
        raise (StoreUnavailableError if is_outage else SourceError)(
            f"{source.title}: the catalog cannot be read: {_format_error(error)}; check `catalog` "
            "and its credentials",
            code="CatalogUnavailable",
        ) from None
    return metadata, normalize_address(metadata.location)


def _select_version(
    title: str, metadata: TableMetadata, version: int | str | None
) -> tuple[Snapshot, Schema]:
    """A branch has the table's current columns. A tag or a snapshot has those of its time."""
    if version is None:
        if (current := metadata.current_snapshot()) is None:
            raise SourceError(
                f"{title}: the table has no rows",
                hint="check the program that writes it",
                code="NoRows",
            )
        return current, metadata.schema()
    named, found = metadata.refs.get(str(version)), _VERSION.fullmatch(str(version))
    number = named.snapshot_id if named else int(found["snapshot"]) if found else None
    if number is None or (snapshot := metadata.snapshot_by_id(number)) is None:
        raise _refuse_version(title, metadata, version)
    if named and named.snapshot_ref_type is SnapshotRefType.BRANCH:
        return snapshot, metadata.schema()
    stated = found and found["schema"]
    schema = metadata.schema_by_id(int(stated) if stated else _find_schema_id(metadata, snapshot))
    if schema is None:
        raise _refuse_version(title, metadata, version)
    return snapshot, schema


def _find_schema_id(metadata: TableMetadata, snapshot: Snapshot) -> int:
    return metadata.current_schema_id if snapshot.schema_id is None else snapshot.schema_id


def _refuse_version(title: str, metadata: TableMetadata, version: int | str) -> SourceError:
    return SourceError(
        f"{title}: version {version} does not exist or has expired",
        hint=f"use a snapshot ID such as the current {metadata.current_snapshot_id}, or one of the"
        f" branches and tags: {', '.join(sorted(metadata.refs))[:_LONGEST]}",
        code="UnknownTableVersion",
    )


def _map_fields(fields: tuple[NestedField, ...], mapping: Any) -> list[pa.Field]:
    """Convert columns to Arrow. The name mapping applies to files that have no field IDs."""
    known = {one.field_id: (one.names, one.fields) for one in mapping}
    columns = []
    for field in fields:
        names, nested = known.get(field.field_id, ((), ()))
        kind = _map_type(field.field_type, nested)
        columns.append(map_field(pa.field(field.name, kind), names, field.field_id))
    return columns


def _map_type(kind: IcebergType, mapping: Any) -> pa.DataType:
    if isinstance(kind, StructType):
        return pa.struct(_map_fields(kind.fields, mapping))
    if isinstance(kind, ListType):
        return pa.list_(_map_fields((kind.element_field,), mapping)[0].type)
    if isinstance(kind, MapType):
        key, value = _map_fields((kind.key_field, kind.value_field), mapping)
        return pa.map_(key.type, value.type)
    return schema_to_pyarrow(kind, include_field_ids=False)


class _SnapshotReader:
    """Reads the manifests and delete files of a snapshot."""

    def __init__(self, title: str, metadata: TableMetadata, folder: str, lake: LakeTable) -> None:
        self._title, self._metadata, self._folder, self._lake = title, metadata, folder, lake
        self._location = normalize_address(metadata.location)

    def list_entries(self, snapshot: Snapshot, schema: Schema) -> list[LogEntry]:
        """Return the data files from the oldest to the newest."""
        io = StoreIO(opener=self._open)
        entries = [entry for one in snapshot.manifests(io) for entry in _read_manifest(one, io)]
        entries.sort(key=lambda entry: (entry.sequence_number or 0, entry.data_file.file_path))
        for entry in entries:
            self._require_supported(entry.data_file)
        data = [entry for entry in entries if entry.data_file.content == DataFileContent.DATA]
        deleted = self._find_deleted(entries, data)
        find_defaults = partial(self._find_defaults, schema)
        return [
            LogEntry(
                address=self._locate(file.file_path),
                size=file.file_size_in_bytes,
                rows=file.record_count,
                deleted=np.unique(np.concatenate(deleted[file.file_path])),
                defaults=find_defaults(file),
            )
            for file in (entry.data_file for entry in data)
        ]

    def _locate(self, location: str) -> str:
        address = normalize_address(location)
        is_inside = address.startswith(f"{self._location}/")
        return self._folder + address.removeprefix(self._location) if is_inside else address

    def _open(self, location: str) -> Any:
        return self._lake.open(self._locate(location))

    def _require_supported(self, file: DataFile) -> None:
        if file.content == DataFileContent.EQUALITY_DELETES:
            what, remedy = "equality deletes", "apply them with `rewrite_data_files`"
        elif file.file_format not in {FileFormat.PARQUET, FileFormat.PUFFIN}:
            what = f"{file.file_format.name} files"
            remedy = "set `write.format.default` to parquet, and run `rewrite_data_files`"
        else:
            return
        raise SourceError(
            f"{self._title}: the table has {what}, which are not supported",
            hint=remedy,
            code="UnsupportedTableFeature",
        )

    def _find_deleted(
        self, entries: list[ManifestEntry], data: list[ManifestEntry]
    ) -> dict[str, list[NDArray[np.int64]]]:
        """Return the deleted positions of each data file. A delete never affects a later file."""
        added = {entry.data_file.file_path: entry.sequence_number or 0 for entry in data}
        deletes = {  # one Puffin file has an entry for each of its vectors
            entry.data_file.file_path: entry
            for entry in entries
            if entry.data_file.content == DataFileContent.POSITION_DELETES
        }
        deleted = {path: [np.empty(0, np.int64)] for path in added}
        for entry in deletes.values():
            for path, positions in self._read_positions(entry.data_file):
                if path in added and added[path] <= (entry.sequence_number or 0):
                    deleted[path].append(positions)
        return deleted

    def _read_positions(self, file: DataFile) -> Iterator[tuple[str, NDArray[np.int64]]]:
        with self._open(file.file_path) as stream:
            if file.file_format == FileFormat.PUFFIN:
                for vector in deletion_vectors_from_puffin_file(PuffinFile(stream.read())):
                    yield vector.referenced_data_file, vector.to_vector().to_numpy()
                return
            for batch in pq.ParquetFile(stream).iter_batches(columns=["file_path", "pos"]):
                groups = pa.table(batch).group_by("file_path").aggregate([("pos", "list")])
                for path, positions in zip(groups["file_path"], groups["pos_list"], strict=True):
                    yield path.as_py(), positions.values.to_numpy()

    def _find_defaults(self, schema: Schema, file: DataFile) -> dict[str, Any]:
        """Return the initial defaults of added columns, and the identity partition values."""
        values = {
            number: schema.find_field(number).initial_default for number in schema.field_ids
        } | {
            field.source_id: file.partition[place]
            for place, field in enumerate(self._metadata.specs()[file.spec_id].fields)
            if isinstance(field.transform, IdentityTransform)
        }
        names = {number: schema.find_column_name(number) for number in values}
        return {
            name: values[number]
            for number, name in names.items()
            if name is not None and values[number] is not None
        }


def _read_manifest(manifest: ManifestFile, io: FileIO) -> list[ManifestEntry]:
    """Read the live entries. The package may treat a truncated file as a shorter one."""
    entries = manifest.fetch_manifest_entry(io)
    if len(entries) < (manifest.added_files_count or 0) + (manifest.existing_files_count or 0):
        raise ValueError(f"{manifest.manifest_path} is truncated")
    return entries


@contextmanager
def _explain_errors(title: str) -> Iterator[None]:
    try:
        yield
    except (exceptions.ValidationError, ValueError, EOFError, OSError, zlib.error) as error:
        raise SourceError(
            f"{title}: the Iceberg metadata cannot be read: {_format_error(error)}",
            hint="check the table with the program that writes it",
            code="UnreadableTable",
        ) from error


def _format_error(error: Exception) -> str:
    return hide_passwords(" ".join(str(error).split()))[:_LONGEST] or type(error).__name__
