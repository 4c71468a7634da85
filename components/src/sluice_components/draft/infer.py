"""Reads a source and drafts a project for it."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from sluice_package.schema import ColumnType

from sluice_components.draft.project import Draft, draft_project
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.project.config import Source
from sluice_components.table.format import FileType
from sluice_components.table.profile import ColumnProfile, TableProfile, profile_table
from sluice_components.table.read import choose_type
from sluice_components.table.workbook import check_error_cells


def infer_project(
    name: str, source: Source, base: Path | str, target: str | None, *, keep_classes: bool = False
) -> Draft:
    """Return the project file for a table, and the findings to show to the user.

    Args:
        name: The name of the model.
        source: The location of the table.
        base: The location that a relative path starts at.
        target: The column to predict, or None to guess it.
        keep_classes: Whether a target with text such as Yes and No stays text instead of Boolean.

    Raises:
        DataError: The table cannot be read, or has nothing to predict.
    """
    with keep_snapshots():
        files = open_files(base, source)
        profile = profile_table(files, source)
        books = (one for one in files if choose_type(one, source) is FileType.EXCEL)
        warnings = [warning for book in books for warning in check_error_cells(book)]
    if isinstance(source.location, dict):  # not a file, so there is no file format to state
        profile = replace(profile, format=profile.format.model_copy(update={"format": None}))
    if keep_classes:
        profile = replace(profile, columns=tuple(_keep_text(profile, target)))
    draft = draft_project(name, source, profile, target, datetime.now(UTC))
    return replace(draft, findings=(*draft.findings, *warnings))


def _keep_text(profile: TableProfile, target: str | None) -> Iterator[ColumnProfile]:
    for column in profile.columns:
        is_text = column.name == target and column.type is ColumnType.BOOLEAN and column.example
        yield replace(column, type=ColumnType.STRING) if is_text else column
