"""What each kind of source returns, and the parts that tables with a log have in common."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from sluice_components.errors import SourceError
from sluice_components.ingest.stores import Store, find_store
from sluice_components.table.file import TableFile
from sluice_components.table.lake_file import LakeFile


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    """The files of a table, in the order of their rows."""

    files: list[TableFile]
    version: str = ""
    """The value of `version` that always selects these rows. Empty if the kind has no versions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogEntry:
    """A data file as the log of a table records it."""

    address: str
    size: int
    rows: int
    """The number of stored rows, including the deleted ones."""
    deleted: NDArray[np.int64] = field(default_factory=lambda: np.empty(0, np.int64))
    defaults: Mapping[str, Any] = field(default_factory=dict)


class LakeTable:
    """One version of a table with a log, which opens the files that the log refers to."""

    def __init__(self, title: str, folder: str, version: str, limit: int | None) -> None:
        """Describe a version.

        Args:
            title: The name of the table in messages.
            folder: The address of the table's folder.
            version: The version, as `Listing` has it.
            limit: The maximum uncompressed size of each file in bytes.
        """
        self._title, self._folder, self._version, self._limit = title, folder, version, limit
        self._stores = dict[str, Store]()

    def open(self, address: str) -> Any:
        """Open one of the version's files as a seekable stream.

        Raises:
            SourceError: The file has been removed.
        """
        return self._prepare_opener(address)()

    def list_files(self, schema: pa.Schema, entries: list[LogEntry]) -> Listing:
        """Return the files that still have rows.

        Raises:
            SourceError: The table has no rows.
        """
        files: list[TableFile] = [
            LakeFile(
                name=entry.address,
                relative=entry.address.removeprefix(f"{self._folder}/"),
                open=self._prepare_opener(entry.address),
                size=entry.size,
                limit=self._limit,
                schema=schema,
                rows=entry.rows - len(entry.deleted),
                deleted=entry.deleted,
                defaults=entry.defaults,
            )
            for entry in entries
            if entry.rows > len(entry.deleted)
        ]
        if not files:
            raise SourceError(
                f"{self._title}: version {self._version} has no rows",
                hint="check the program that writes the table, or read another `version`",
                code="NoRows",
            )
        return Listing(files=files, version=self._version)

    def _prepare_opener(self, address: str) -> partial[Any]:
        store = find_store(address)
        bucket = "/".join(address.split("/")[:3]) if store.root else ""
        if bucket not in self._stores:
            with store.explain_errors(address):
                store.inspect(address)  # finds the bucket's region
            self._stores[bucket] = store
        gone = f"{self._title}: version {self._version} can no longer be read"
        return partial(_open_logged, self._stores[bucket], address, gone)


def normalize_address(address: str) -> str:
    """Convert an address as Hadoop writes it, such as `s3a://…` or `file:/…`, to that of Sluice."""
    scheme, _, rest = address.partition(":")
    if scheme == "file":
        return f"/{rest.lstrip('/')}"
    if scheme in {"s3a", "s3n"}:
        return f"s3:{rest}"
    return address.rstrip("/") if "://" in address else os.path.abspath(address)  # noqa: PTH100


def _open_logged(store: Store, address: str, gone: str) -> Any:
    with store.explain_errors(address):
        try:
            return store.open(store.to_path(address))
        except FileNotFoundError:
            raise SourceError(
                f"{gone}, because its file {address} has been removed, usually by VACUUM or by"
                " expiring snapshots",
                hint="read a later `version`, or restore the file",
                code="TableVersionRemoved",
            ) from None
