"""A file, a folder or a glob pattern. Hive partition folders add columns."""

import re
from functools import partial
from itertools import groupby, takewhile
from pathlib import Path
from typing import Final

from sluice_components.errors import DataError
from sluice_components.ingest.folder_tree import require_utf8_path
from sluice_components.ingest.listing import Listing
from sluice_components.ingest.sidecars import drop_sidecars
from sluice_components.ingest.source_file import find_files
from sluice_components.project.source import Source
from sluice_components.table.file import TableFile, read_head
from sluice_components.table.partition import FolderFile

_PART: Final = re.compile(r"(^|[-_/])part[-.]([mr]-)?\d[^/]*$|(^|/)\d{6}_\d+[^/]*$")
"""Matches the files of Spark, Hive and Dask, which write one per task even if it has no rows."""
_LARGEST_EMPTY_PART: Final = 2**20


def list_table(address: str, source: Source) -> Listing:
    """Return the files that hold rows, by name.

    Raises:
        SourceError: No file was found, or the folder is still being written.
        StoreUnavailableError: The object store is unavailable.
    """
    require_utf8_path(address)
    found = drop_sidecars(find_files(address, source.max_unpacked), source)
    return Listing(files=_drop_empty_parts(found, source))


def _drop_empty_parts(files: list[TableFile], source: Source) -> list[TableFile]:
    """Omit the part files without rows. They are the smallest, so few files are opened."""
    parts = [
        file
        for file in files
        if isinstance(file, FolderFile) and (file.partition or _PART.search(file.relative))
    ]
    parts.sort(key=lambda file: (Path(file.name).suffix, file.size))
    kinds = groupby(parts, lambda file: Path(file.name).suffix)
    is_empty = partial(_has_no_rows, source)
    empty = {file.name for _, similar in kinds for file in takewhile(is_empty, similar)}
    return [file for file in files if file.name not in empty] or files


def _has_no_rows(source: Source, file: TableFile) -> bool:
    from sluice_components.table.stream import iter_pieces  # noqa: PLC0415 - seldom needed

    if file.size > _LARGEST_EMPTY_PART:
        return False
    try:
        is_blank = file.size == 0 or not read_head(file).strip()
        return is_blank or not any(map(len, iter_pieces(file, source, ())))
    except DataError:  # reading the table reports the cause
        return False
