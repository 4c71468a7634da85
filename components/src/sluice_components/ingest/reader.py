"""Reads the columns that are needed from a source of any kind."""

from collections.abc import Sequence
from pathlib import Path

from sluice_components.ingest.open_source import open_files, watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.project.config import Source
from sluice_components.table.read import LoadedTable, find_columns, read_table


@keep_snapshots()
def column_names(base: Path | str, source: Source) -> tuple[str, ...]:
    """The names in the header of a source.

    Raises:
        SourceError: The file is absent, empty or not of its format.
    """
    return find_columns(open_files(base, source)[0], source)


@keep_snapshots()
def read_source(base: Path | str, source: Source, columns: Sequence[str]) -> LoadedTable:
    """Some columns of a source, in this order; those of a text file as text.

    Raises:
        SourceError: A file is absent, empty, broken, without rows or still being written, or lacks
            a column.
    """
    with watch_files(base, source) as files:
        return read_table(files, source, columns)
