"""Reads a source and drafts a project for it."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pyarrow.compute as pc
from sluice_package.schema import ColumnType
from sluice_topics.metadata import METADATA, TIMESTAMP

from sluice_components.draft.availability import require_known_names
from sluice_components.draft.links import Table, name_tables
from sluice_components.draft.numeric_times import recognize_times
from sluice_components.draft.project import Draft, draft_project
from sluice_components.draft.related import link_tables
from sluice_components.draft.target import find_target
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.source_kind import state_kind
from sluice_components.project.source import Source
from sluice_components.project.target import StatedObjective
from sluice_components.table.format import FileType
from sluice_components.table.profile import ColumnProfile, TableProfile, profile_table
from sluice_components.table.read import choose_type
from sluice_components.table.topic_file import list_warnings
from sluice_components.table.workbook import check_error_cells


def infer_project(
    name: str,
    source: Source,
    base: Path | str,
    target: str | None,
    *,
    others: Sequence[Source] = (),
    keep_classes: bool = False,
    objective: StatedObjective | None = None,
    known: Collection[str] = (),
) -> Draft:
    """Return the project file for a table, and the findings to show to the user.

    Args:
        name: The name of the model.
        source: The location of the table.
        base: The location that a relative path starts at.
        target: The column to predict, or None to guess it.
        others: Further tables, which become joins and views.
        keep_classes: Whether a target with text such as Yes and No stays text instead of Boolean.
        objective: What the model is for, or None to infer it.
        known: The tables and columns that the user declares to be known at prediction time.

    Raises:
        DataError: The table cannot be read, or has nothing to predict.
    """
    now, related = datetime.now(UTC), None
    source, *others = (state_kind(base, one) for one in (source, *others))
    with keep_snapshots():
        main, *linked = tables = _profile_tables([source, *others], base, target)
        require_known_names(main, linked, known)
        files = ((file, table.source) for table in tables for file in table.files)
        books = (file for file, stated in files if choose_type(file, stated) is FileType.EXCEL)
        warnings = [warning for book in books for warning in check_error_cells(book)]
        warnings += list_warnings(file for table in tables for file in table.files)
        if linked:
            goal = target or find_target(main.profile, None).name
            related = link_tables(main, linked, goal.strip(), base, now, known=known)
    profile = (related.main if related else main).profile
    if keep_classes:
        profile = replace(profile, columns=tuple(_keep_text(profile, target)))
    draft = draft_project(
        name, source, profile, target, now, related=related, objective=objective, known=known
    )
    return replace(draft, findings=(*draft.findings, *warnings))


def _profile_tables(sources: Sequence[Source], base: Path | str, target: str | None) -> list[Table]:
    tables = list[Table]()
    for name, source in zip(name_tables(sources), sources, strict=True):
        files = open_files(base, source)
        profile = recognize_times(profile_table(files, source), target)
        if isinstance(source.location, dict):  # not a file, so there is no file format to state
            profile = replace(profile, format=profile.format.model_copy(update={"format": None}))
        written = None
        if source.is_topic:
            written = pc.min(profile.sample[TIMESTAMP]).as_py()
            profile = _hide_metadata(profile, is_linked=bool(tables))
        tables.append(
            Table(name=name, source=source, files=files, profile=profile, first_written=written)
        )
    return tables


def _hide_metadata(profile: TableProfile, *, is_linked: bool) -> TableProfile:
    """Leave out a topic's metadata, except for the time of events that have none of their own."""
    own = [column for column in profile.columns if column.name not in METADATA]
    if is_linked and all(column.type is not ColumnType.TIMESTAMP for column in own):
        own += [column for column in profile.columns if column.name == TIMESTAMP]
    names = [column.name for column in own]
    doubts = tuple(doubt for doubt in profile.doubts if doubt.column not in METADATA)
    return replace(profile, columns=tuple(own), sample=profile.sample.select(names), doubts=doubts)


def _keep_text(profile: TableProfile, target: str | None) -> Iterator[ColumnProfile]:
    for column in profile.columns:
        is_text = column.name == target and column.type is ColumnType.BOOLEAN and column.example
        yield replace(column, type=ColumnType.STRING) if is_text else column
