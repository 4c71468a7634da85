"""Open any kind of source. The readers are imported only if needed."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path

from sluice_components.environment import digest_json
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.snapshot import SnapshotFolder, keep_snapshots
from sluice_components.ingest.source_kind import list_source
from sluice_components.project.source import Source
from sluice_components.table.batches import iter_batches
from sluice_components.table.file import TableFile
from sluice_components.table.partition import FolderFile
from sluice_components.table.read import LoadedTable, find_columns, read_table


class OpenSource:
    """A source of any kind, fixed at the state that it had when it was opened."""

    def __init__(self, base: Path | str, source: Source) -> None:
        self.source = source
        self._base = base
        self._snapshots = SnapshotFolder()
        with self._snapshots.use():
            listing = list_source(base, source)
        self.version = listing.version
        """The version of a Delta, Iceberg or DVC source. Empty for the other kinds."""
        self.files = listing.files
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
        with self.watch():
            yield from iter_batches(self.files, self.source, columns)

    def watch(self) -> AbstractContextManager[None]:
        """Require the files to be unchanged at the end of a block that reads them."""
        return _watch(self.files, self._list_files)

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
    A table with versions is read at the same version throughout that block.

    Raises:
        SourceError: No file was found, or a file is empty.
    """
    return list_source(base, source).files


@contextmanager
def watch_files(base: Path | str, source: Source) -> Iterator[list[TableFile]]:
    """Yield a source's files, and require them to stay unchanged until the block ends.

    Raises:
        SourceError: A file was changed, added or removed. This overrides other errors.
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
    except Exception:  # readers make several passes, and fail in any way if those disagree
        _require_same_files(files, list_again())
        raise
    _require_same_files(files, list_again())


def _require_same_files(*listings: list[TableFile]) -> None:
    before, after = ({(one.name, one.size, one.modified) for one in files} for files in listings)
    if changed := [name for name, _, _ in before ^ after]:
        raise SourceError(
            f"{min(changed)}: the file changed while it was being read",
            hint="wait until it is completely written",
            code="SourceChanged",
        )


@keep_snapshots()
def column_names(base: Path | str, source: Source) -> tuple[str, ...]:
    """Return the column names in a source's header.

    Raises:
        SourceError: The file is missing, empty or not in the expected format.
    """
    return find_columns(open_files(base, source)[0], source)


@keep_snapshots()
def read_source(base: Path | str, source: Source, columns: Sequence[str]) -> LoadedTable:
    """Read the given columns of a source in order. The columns of a text file are strings.

    Raises:
        SourceError: A file is missing, empty, corrupt or still being written, or it has no rows or
            lacks a column.
    """
    with watch_files(base, source) as files:
        return read_table(files, source, columns)
