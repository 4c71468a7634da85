"""A Delta Lake table.

The `deltalake` package replays the log. Sluice reads the data files itself, because the package's
scan returns the rows in no fixed order, which would make a model impossible to reproduce.
"""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Final
from urllib.parse import unquote

import pyarrow as pa
import pyarrow.parquet as pq
from deltalake import DeltaTable
from deltalake.exceptions import DeltaError, TableNotFoundError
from pyarrow.fs import FileType
from sluice_base.masking import hide_passwords

from sluice_components.errors import SourceError
from sluice_components.ingest.delta_vectors import read_deleted
from sluice_components.ingest.listing import LakeTable, Listing, LogEntry, normalize_address
from sluice_components.ingest.stores import S3Store, Store, find_store
from sluice_components.object_store import read_store_settings
from sluice_components.project.source import Source
from sluice_components.table.lake_file import map_field

_FEATURES: Final = frozenset(
    {
        "columnMapping",
        "deletionVectors",
        "timestampNtz",
        "typeWidening",
        "typeWidening-preview",
        "v2Checkpoint",
        "vacuumProtocolCheck",
        "variantType",
    }
)
"""The reader features that this module implements. The protocol forbids ignoring any other."""
_MAPPING_VERSION: Final = 2
"""The reader version that implies column mapping. Later ones list it as a feature."""
_S3_KEYS: Final = {
    "access_key": "aws_access_key_id",
    "secret_key": "aws_secret_access_key",
    "session_token": "aws_session_token",
}


def list_table(address: str, source: Source) -> Listing:
    """Return the data files of the stated version, or of the latest one.

    Raises:
        SourceError: The table or the version does not exist, or needs an unsupported feature.
        StoreUnavailableError: The object store is unavailable.
    """
    folder, store = normalize_address(address), find_store(address)
    with store.explain_errors(address), _explain_errors(address):
        if store.inspect(f"{folder}/_delta_log").type is not FileType.Directory:
            raise _refuse_folder(address)
        table = _load(address, source.version, _build_options(store))
        _require_features(address, table)
        lake = LakeTable(address, folder, str(table.version()), source.max_unpacked)
        return lake.list_files(_map_schema(table), _list_entries(table, folder, lake))


def _load(address: str, version: int | str | None, options: dict[str, str]) -> DeltaTable:
    folder = normalize_address(address)
    if version is None:
        return DeltaTable(folder, storage_options=options)
    if not re.fullmatch(r"[0-9]{1,18}", str(version)):
        raise SourceError(
            f"{address}: the `version` of a Delta table must be a number such as 412, not "
            f"{version!r}",
            code="UnknownTableVersion",
        )
    try:
        return DeltaTable(folder, version=int(version), storage_options=options)
    except DeltaError as error:
        latest = DeltaTable(folder, storage_options=options).version()
        if int(version) > latest:
            raise SourceError(
                f"{address}: there is no version {version}; the latest is {latest}",
                code="UnknownTableVersion",
            ) from error
        raise SourceError(
            f"{address}: version {version} can no longer be read from the log, usually because"
            f" `delta.logRetentionDuration` has passed ({_format_error(error)})",
            hint=f"read a later `version`, up to {latest}",
            code="TableVersionRemoved",
        ) from error


def _build_options(store: Store) -> dict[str, str]:
    """Pass on the S3 settings. For other stores, the package reads the same variables as Sluice."""
    if not isinstance(store, S3Store):
        is_plain = os.environ.get("AZURE_STORAGE_ENDPOINT", "").startswith("http://")
        return {"allow_http": "true"} if is_plain and store.root.startswith("abfs") else {}
    settings = read_store_settings()
    options = {_S3_KEYS[name]: value for name, value in settings.find_keys().items() if value}
    options["aws_region"] = store.region or settings.region
    if settings.endpoint:
        options["aws_endpoint_url"] = settings.endpoint
        options["allow_http"] = str(settings.endpoint.startswith("http://")).lower()
    return options


def _require_features(address: str, table: DeltaTable) -> None:
    if unknown := sorted(set(table.protocol().reader_features or ()) - _FEATURES):
        raise SourceError(
            f"{address}: the table uses the Delta feature {', '.join(unknown)}, which is not"
            " supported",
            hint="drop the feature, or export the rows to another table",
            code="UnsupportedTableFeature",
        )


def _map_schema(table: DeltaTable) -> pa.Schema:
    metadata, protocol, mode = table.metadata(), table.protocol(), "none"
    # The property has no effect unless the protocol supports column mapping.
    if protocol.min_reader_version == _MAPPING_VERSION or "columnMapping" in (
        protocol.reader_features or ()
    ):
        mode = metadata.configuration.get("delta.columnMapping.mode", mode).lower()
    return pa.schema(
        # The log's partition value applies even if a file also stores the column.
        map_field(field, ()) if field.name in metadata.partition_columns else _map(field, mode)
        for field in pa.schema(table.schema().to_arrow())
    )


def _map(field: pa.Field, mode: str) -> pa.Field:
    typed = field.with_type(_map_type(field.type, mode))
    if mode == "none":
        return map_field(typed, [field.name])
    stored = field.metadata[b"delta.columnMapping.physicalName"].decode()
    field_id = int(field.metadata[b"delta.columnMapping.id"]) if mode == "id" else None
    return map_field(typed, [stored], field_id)


def _map_type(kind: pa.DataType, mode: str) -> pa.DataType:
    if pa.types.is_struct(kind):
        return pa.struct([_map(field, mode) for field in kind])
    if pa.types.is_map(kind):
        return pa.map_(_map_type(kind.key_type, mode), _map_type(kind.item_type, mode))
    return pa.list_(_map_type(kind.value_type, mode)) if pa.types.is_list(kind) else kind


def _list_entries(table: DeltaTable, folder: str, lake: LakeTable) -> list[LogEntry]:
    """Return the files from the oldest to the newest. A checkpoint does not change this order."""
    actions = pa.table(table.get_add_actions())
    actions = actions.drop_columns({"min", "max", "null_count"} & set(actions.column_names))
    ordered = actions.sort_by([("modification_time", "ascending"), ("path", "ascending")])
    return [_build_entry(action, folder, lake) for action in ordered.to_pylist()]


def _build_entry(action: dict[str, Any], folder: str, lake: LakeTable) -> LogEntry:
    address = _locate(folder, action["path"])
    if (rows := action["num_records"]) is None:
        with lake.open(address) as stream:
            rows = pq.read_metadata(stream).num_rows
    entry = LogEntry(
        address=address,
        size=action["size_bytes"],
        rows=rows,
        defaults=action.get("partition") or {},
    )
    if (vector := action.get("deletion_vector")) is None:
        return entry
    return replace(entry, deleted=read_deleted(vector, lambda at: lake.open(_locate(folder, at))))


def _locate(folder: str, uri: str) -> str:
    is_absolute = re.match(r"/|[a-z0-9]+:/", uri)  # as in a shallow clone
    return normalize_address(unquote(uri)) if is_absolute else f"{folder}/{unquote(uri)}"


@contextmanager
def _explain_errors(address: str) -> Iterator[None]:
    try:
        yield
    except TableNotFoundError as error:
        raise _refuse_folder(address) from error
    except (DeltaError, ValueError, FileNotFoundError) as error:
        raise SourceError(
            f"{address}: the Delta log cannot be read: {_format_error(error)}",
            hint="check the table with the program that writes it, or read another `version`",
            code="UnreadableTable",
        ) from error


def _refuse_folder(address: str) -> SourceError:
    return SourceError(
        f"{address}: there is no Delta table",
        hint="set `path` to the folder that contains `_delta_log`",
        code="TableNotFound",
    )


def _format_error(error: Exception) -> str:
    return hide_passwords(" ".join(re.sub(r"\x1b\[[0-9;]*m|↳", "", str(error)).split()))[:300]
