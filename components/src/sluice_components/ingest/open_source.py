"""Open any kind of source. The readers are imported only if needed."""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from itertools import groupby, takewhile
from pathlib import Path
from typing import Final

from sluice_components.credentials import strip_login
from sluice_components.environment import digest_json
from sluice_components.errors import DataError, SourceError, StoreUnavailableError
from sluice_components.ingest.folder_tree import require_utf8_path
from sluice_components.ingest.samples import SAMPLE
from sluice_components.ingest.sidecars import drop_sidecars
from sluice_components.ingest.snapshot import SnapshotFolder, open_snapshot
from sluice_components.ingest.source_file import find_files, join_address
from sluice_components.project.source import Source
from sluice_components.table.batches import iter_batches
from sluice_components.table.file import LEAST_LIMIT, TableFile, read_head
from sluice_components.table.partition import FolderFile
from sluice_components.table.read import LoadedTable, find_columns

_PART: Final = re.compile(r"(^|[-_/])part[-.]([mr]-)?\d[^/]*$|(^|/)\d{6}_\d+[^/]*$")
"""Matches the files of Spark, Hive and Dask, which write one per task even if it has no rows."""
_LARGEST_EMPTY_PART: Final = 2**20


class OpenSource:
    """A source of any kind, fixed at the state that it had when it was opened."""

    def __init__(self, base: Path | str, source: Source) -> None:
        self.source = source
        self._base = base
        self._snapshots = SnapshotFolder()
        self.files = self._list_files()
        """The parts of the table, in the order of their rows."""

    def snapshot(self) -> str:
        """Return a digest that changes whenever the rows may have changed."""
        return digest_files(self.files)

    def columns(self) -> tuple[str, ...]:
        """Return the names of all columns.

        Raises:
            SourceError: The source holds no table.
        """
        return find_columns(self.files[0], self.source)

    def batches(self, columns: Sequence[str]) -> Iterator[LoadedTable]:
        """Yield the given columns in row order, with the file and line of each row.

        All batches have the same schema, and together they equal the result of `read_source`.

        Raises:
            SourceError: A file is corrupt, has no rows, lacks a column, or has changed.
        """
        with _watch(self.files, self._list_files):
            yield from iter_batches(self.files, self.source, columns)

    def _list_files(self) -> list[TableFile]:
        with self._snapshots.use():
            return open_files(self._base, self.source)


def open_source(base: Path | str, source: Source) -> OpenSource:
    """Open a source, whose relative path starts at `base`.

    Raises:
        SourceError: The source does not exist or is empty.
        StoreUnavailableError: Its server is unavailable.
    """
    return OpenSource(base, source)


def digest_files(files: Sequence[TableFile]) -> str:
    """Return the digest of a table's files, which does not depend on their folder."""
    if len(files) == 1:
        return files[0].digest()
    names = (file.relative if isinstance(file, FolderFile) else file.name for file in files)
    return digest_json({name: file.digest() for name, file in zip(names, files, strict=True)})


def open_files(base: Path | str, source: Source) -> list[TableFile]:
    """Return a source's files: a single file, a folder's files, or a pattern's matches.

    A database or HTTP response is also a file, which lasts until the `keep_snapshots` block ends.

    Raises:
        SourceError: No file was found, or a file is empty.
    """
    address = join_address(base, source.path)
    if is_stored(base, source):
        require_utf8_path(address)
        found = drop_sidecars(find_files(address, source.max_unpacked), source)
        files = _drop_empty_parts(found, source)
    elif address.startswith(("http://", "https://")):
        files = [_open_web(source.model_copy(update={"path": address}))]
    else:
        files = [_open_query(address, source)]
    if not is_stored(base, source) and (source.max_unpacked or 0) > LEAST_LIMIT:
        files = [replace(file, limit=source.max_unpacked) for file in files]
    for file in files:
        if file.size == 0:
            raise SourceError(
                f"{file.name}: the file is empty; export it again, or set `path` to another file",
                code="EmptyFile",
            )
    return files


def is_stored(base: Path | str, source: Source) -> bool:
    """Return whether a source is stored in files or objects, not a database or HTTP server."""
    address = join_address(base, source.path)
    return source.query is None and ("://" not in address or address.startswith(("s3://", SAMPLE)))


@contextmanager
def watch_files(base: Path | str, source: Source) -> Iterator[list[TableFile]]:
    """Yield a source's files, and require them to stay unchanged until the block ends.

    Raises:
        SourceError: A file was changed, added or removed. This overrides other data errors.
    """
    files = open_files(base, source)
    with _watch(files, partial(open_files, base, source)):
        yield files


@contextmanager
def _watch(files: list[TableFile], list_again: Callable[[], list[TableFile]]) -> Iterator[None]:
    try:
        yield
    except StoreUnavailableError:
        raise
    except DataError:
        _require_same_files(files, list_again())
        raise
    _require_same_files(files, list_again())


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


def _require_same_files(*listings: list[TableFile]) -> None:
    before, after = ({(one.name, one.size, one.modified) for one in files} for files in listings)
    if changed := [name for name, _, _ in before ^ after]:
        raise SourceError(
            f"{min(changed)}: the file changed while it was being read; wait until it is "
            "completely written",
            code="SourceChanged",
        )


def _open_web(source: Source) -> TableFile:
    from sluice_components.ingest.http_client import HttpClient  # noqa: PLC0415 - seldom needed
    from sluice_components.ingest.web import save_answer  # noqa: PLC0415 - seldom needed

    client = HttpClient(source)
    return open_snapshot(client.name, source.location, partial(save_answer, source, client))


def _open_query(address: str, source: Source) -> TableFile:
    from sluice_components.ingest.database import save_query  # noqa: PLC0415 - slow, seldom needed

    is_file = "://" not in address or address.startswith("s3://")
    if is_file:
        require_utf8_path(address)
    if is_file and len(files := find_files(address)) > 1:
        raise SourceError(
            f"{address}: `query` reads one SQLite file, but the path selects {len(files):,} "
            "files; specify one file, or remove `query`",
            code="NotADatabase",
        )
    asked = {"path": address, "query": source.query}
    return open_snapshot(strip_login(address), asked, partial(save_query, source, address))
