"""Find a source's files in the project folder, an object store or HDFS."""

import posixpath
import re
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import Any, Final

from pyarrow.fs import FileInfo, FileType
from sluice_base.masking import hide_passwords
from sluice_base.text import Text

from sluice_components.errors import SourceError
from sluice_components.ingest.folder_tree import FolderTree
from sluice_components.ingest.samples import SAMPLE, open_sample
from sluice_components.ingest.stores import Store, find_store, is_in_store, prepare_s3_login
from sluice_components.ingest.table_log import find_table_log, find_uncommitted_file, list_folders
from sluice_components.project.source import SourceKind
from sluice_components.table.file import TableFile
from sluice_components.table.partition import FolderFile, parse_partition

_S3: Final = "s3://"
_UNFINISHED: Final = (".part", ".partial", ".filepart", ".crdownload", ".tmp")
_UPLOAD: Final = Text("check the bucket and key, or upload the data with {sluice pipeline upload}")
_WHOLE_TABLE: Final = "set `path` to the table's own folder, and remove `kind`"
_EXPORT: Final = (
    "export the current rows to Parquet or CSV in another folder, or read them from a database "
    "with `query`"
)
_RELATIVE: Final = (
    "a relative `path` starts at the folder of the project file, and an object URL starts with"
    " s3://"
)


def join_address(base: Path | str, path: str) -> str:
    """Resolve a source's path against `base`, unless it is a URL or an absolute path."""
    if "://" in path:
        return path
    if isinstance(base, str) and "://" in base and is_in_store(base):
        scheme, _, bucket, folder = f"{base}/".split("/", 3)  # a store does not resolve `..`
        return f"{scheme}//{bucket}{posixpath.normpath(re.sub('/+', '/', f'/{folder}/{path}'))}"
    if isinstance(base, str) and "://" in base:
        return f"{base.rstrip('/')}/{path}"
    return str(Path(base) / path)


def find_files(address: str, limit: int | None = None) -> list[TableFile]:
    """Return the file, the files in a folder and its subfolders, or a pattern's matches, by name.

    Args:
        address: An address from `join_address`.
        limit: The maximum uncompressed size of each file in bytes.

    Raises:
        SourceError: No file was found, the folder is still being written, or it is part of a table
            with a transaction log.
        StoreUnavailableError: The object store is unavailable.
    """
    if address.startswith(SAMPLE):
        return [open_sample(address)]
    store = find_store(address)
    with store.explain_errors(address):
        info = store.inspect(address)
        if info.type is FileType.File:
            return [TableFile(name=address, limit=limit, **_describe(store, info))]
        return _find_in_folder(FolderTree(store.system), store, address, limit)


def upload_file(file: TableFile, to: str) -> None:
    """Upload a file unchanged to an object store, overwriting any existing object.

    Raises:
        SourceError: The object cannot be written.
    """
    import boto3  # type: ignore[import-untyped]  # noqa: PLC0415 - slow, and seldom needed
    from boto3.exceptions import Boto3Error  # type: ignore[import-untyped]  # noqa: PLC0415
    from botocore.exceptions import (  # type: ignore[import-untyped]  # noqa: PLC0415
        BotoCoreError,
        ClientError,
    )

    prepare_s3_login()
    bucket, _, key = to.removeprefix(_S3).partition("/")
    try:
        # Arrow's own writer treats a rejected part as written.
        with file.open() as content:
            boto3.client("s3").upload_fileobj(content, bucket, key)
    except (BotoCoreError, ClientError, Boto3Error, OSError) as error:
        raise SourceError(
            f"{to}: cannot be written: {hide_passwords(str(error))}",
            hint="check that the bucket exists, and check AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and"
            " AWS_SECRET_ACCESS_KEY",
            code="WriteFailed",
        ) from error


def _find_in_folder(
    tree: FolderTree, store: Store, address: str, limit: int | None
) -> list[TableFile]:
    root, pattern = tree.split_pattern(store.to_path(address))
    remote = _UPLOAD if store.root == _S3 else "check `path` of the source"
    if not pattern and not tree.is_folder(root):
        advice = remote if store.root else _RELATIVE
        raise SourceError(f"{address}: no such file", hint=advice, code="FileNotFound")
    found = tree.select(root, pattern)
    if (log := find_table_log(tree, root, found)) is not None:
        raise SourceError(
            f"{address}: the {log[0]} table at {store.to_address(log[1])} cannot be read as plain "
            "files, because its log determines which rows are current; "
            + (_WHOLE_TABLE if SourceKind.from_log(log[0]) else _EXPORT),
            code="UnsupportedTableFormat",
        )
    if not found:
        raise SourceError(f"{address}: no matching files", hint=remote, code="FileNotFound")
    if not address.endswith(_UNFINISHED):
        _require_finished(tree, store, root, found)
    partitions = {relative: parse_partition(relative) for relative in sorted(found)}
    columns = dict.fromkeys(name for values in partitions.values() for name in values)
    return [
        FolderFile(
            name=store.to_address(posixpath.join(root, relative).removeprefix("./")),
            relative=relative,
            partition=tuple((name, values.get(name)) for name in columns),
            limit=limit,
            **_describe(store, found[relative]),
        )
        for relative, values in partitions.items()
    ]


def _describe(store: Store, info: FileInfo) -> dict[str, Any]:
    path = info.path if store.root else str(Path(info.path).absolute())
    return {"open": partial(store.open, path), "size": info.size, "modified": info.mtime_ns or 0}


def _require_finished(tree: FolderTree, store: Store, root: str, files: Collection[str]) -> None:
    for file in sorted(files):
        if file.endswith(_UNFINISHED):
            raise SourceError(
                f"{store.to_address(posixpath.join(root, file))}: the file name indicates an"
                " incomplete file",
                hint="wait until it is written, remove it, or end `path` with a pattern such as"
                " *.csv",
                code="IncompleteFile",
            )
    if stale := find_uncommitted_file(tree, root, files):
        raise SourceError(
            f"{store.to_address(stale)}: according to the `_started_` and `_committed_` files of"
            " Databricks, this file was replaced or never committed",
            hint="wait until the job ends, run VACUUM, or write the table to a new folder",
            code="IncompleteFile",
        )
    for folder in list_folders(root, files):
        names, staging = tree.list_folder(folder), posixpath.join(folder, "_temporary")
        if "_SUCCESS" not in names and tree.is_folder(staging) and tree.select(staging, ["**"]):
            raise SourceError(
                f"{store.to_address(staging)}: a Spark or Hadoop job has not committed all of its"
                " files",
                hint="wait until it ends, or remove this folder if the table is complete",
                code="IncompleteFile",
            )
