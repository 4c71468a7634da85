"""Read the required columns from any kind of source."""

from collections.abc import Sequence
from pathlib import Path

from sluice_components.ingest.open_source import open_files, watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.project.source import Source
from sluice_components.table.read import LoadedTable, find_columns, read_table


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
