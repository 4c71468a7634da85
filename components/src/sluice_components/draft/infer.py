"""Reads a source and drafts a project for it."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pyarrow.compute as pc
from sluice_package.schema import ColumnType
from sluice_topics.metadata import ALL_METADATA, CHANGED_AT, KEY, TIMESTAMP

from sluice_components.draft.availability import require_known_names
from sluice_components.draft.changes import (
    check_decimals,
    flag_changed,
    group_by_key,
    read_versions,
    require_same_clock,
    shorten_topic,
    state_changes,
)
from sluice_components.draft.columns import find_time
from sluice_components.draft.forecast import Forecast, draft_forecast
from sluice_components.draft.links import Table, name_tables
from sluice_components.draft.names import is_id_name
from sluice_components.draft.own_inputs import OwnInputs
from sluice_components.draft.project import Draft, draft_project
from sluice_components.draft.related import link_tables
from sluice_components.draft.row_time import choose_row_time, recognize_times
from sluice_components.draft.sample import Sample
from sluice_components.draft.target import choose_classes, find_target, list_boolean_words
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


def infer_project(  # noqa: PLR0913 - the options of `sluice init`
    name: str,
    source: Source,
    base: Path | str,
    target: str | None,
    *,
    others: Sequence[Source] = (),
    keep_classes: bool = False,
    previous_classes: Collection[str] = (),
    objective: StatedObjective | None = None,
    known: Collection[str] = (),
    time: str | None = None,
    forecast: Forecast | None = None,
    own: OwnInputs | None = None,
) -> Draft:
    """Return the project file for a table, and the findings to show to the user.

    Args:
        name: The name of the model.
        source: The location of the table.
        base: The location that a relative path starts at.
        target: The column to predict, or None to guess it.
        others: Further tables, which become joins and views.
        keep_classes: Whether a target with text such as Yes and No stays text instead of Boolean.
        previous_classes: The classes of the previous version, which override `keep_classes`.
        objective: What the model is for, or None to infer it.
        known: The tables and columns that the user declares to be known at prediction time.
        time: The column with the time of each row, or None to infer it.
        forecast: The series and the horizon, if the model forecasts.
        own: What the team's code needs, if that replaces the estimator.

    Raises:
        DataError: The table cannot be read, or has nothing to predict.
    """
    now, related = datetime.now(UTC), None
    source, *others = (state_kind(base, one) for one in (source, *others))
    with keep_snapshots():
        detected = [state_changes(one) for one in (source, *others)]
        main, *linked = tables = _profile_tables([one for one, _ in detected], base, target)
        require_known_names(main, linked, known)
        timed = choose_row_time(main.profile, time, target, now, has_links=bool(linked))
        main = replace(main, profile=timed)
        if forecast:
            return draft_forecast(name, main, target, forecast, now, known)
        if main.source.has_updates:
            versions, goal = read_versions(main), target or find_target(timed, None).name
            main = replace(main, profile=flag_changed(timed, versions, goal.strip(), known))
            if linked and (clock := find_time(Sample(main.profile), target, now)):
                require_same_clock(main, versions, clock)
        files = ((file, table.source) for table in tables for file in table.files)
        books = (file for file, stated in files if choose_type(file, stated) is FileType.EXCEL)
        warnings = [warning for book in books for warning in check_error_cells(book)]
        warnings += [finding for _, findings in detected for finding in findings]
        warnings += [warning for table in tables for warning in check_decimals(table)]
        warnings += list_warnings(main.files, [column.name for column in main.profile.columns])
        warnings += list_warnings(file for table in linked for file in table.files)
        if linked:
            goal = target or find_target(main.profile, None).name
            related = link_tables(main, linked, goal.strip(), base, now, known=known)
        profile = (related.main if related else main).profile
        is_typed = choose_type(main.files[0], main.source) is FileType.PARQUET
        predicted = related.target if related else target
        profile, unused = choose_classes(
            profile, predicted, previous_classes, keep=keep_classes, is_typed=is_typed
        )
        draft = draft_project(
            name,
            main.source,
            profile,
            target,
            now,
            related=related,
            objective=objective,
            known=known,
            own=own,
        )
        text, repeats = (draft.text, []) if source.changes else group_by_key(draft.text, main, base)
    return replace(
        draft,
        text=text,
        findings=(*draft.findings, *warnings, *repeats),
        other_classes=unused,
        words=list_boolean_words(profile, is_typed=is_typed) if own else {},
    )


def _profile_tables(sources: Sequence[Source], base: Path | str, target: str | None) -> list[Table]:
    tables = list[Table]()
    for name, source in zip(name_tables(list(map(shorten_topic, sources))), sources, strict=True):
        files = open_files(base, source)
        profile = recognize_times(profile_table(files, source), target)
        if isinstance(source.location, dict):  # not a file, so there is no file format to state
            profile = replace(profile, format=profile.format.model_copy(update={"format": None}))
        written = None
        if source.has_updates and tables:
            profile = _show_change_time(profile)
        elif source.is_topic:
            written = pc.min(profile.sample[TIMESTAMP]).as_py()
            profile = _hide_metadata(profile, is_linked=bool(tables))
        tables.append(
            Table(name=name, source=source, files=files, profile=profile, first_written=written)
        )
    return tables


def _hide_metadata(profile: TableProfile, *, is_linked: bool) -> TableProfile:
    """Leave out a topic's metadata, except for the time of events that have none of their own."""
    own = [column for column in profile.columns if column.name not in ALL_METADATA]
    if is_linked and all(column.type is not ColumnType.TIMESTAMP for column in own):
        own += [column for column in profile.columns if column.name == TIMESTAMP]
    return _select_columns(profile, own)


def _show_change_time(profile: TableProfile) -> TableProfile:
    """Leave out other times, which do not show when a version became known.

    The record's key can link the table if the values do not repeat it.
    """
    own = [
        one
        for one in profile.columns
        if one.name not in ALL_METADATA and one.type is not ColumnType.TIMESTAMP
    ]
    has_key = any(one.is_unique and is_id_name(one.name) for one in own)
    shown = {CHANGED_AT} if has_key else {CHANGED_AT, KEY}
    return _select_columns(profile, own + [one for one in profile.columns if one.name in shown])


def _select_columns(profile: TableProfile, own: Sequence[ColumnProfile]) -> TableProfile:
    names = [column.name for column in own]
    doubts = tuple(doubt for doubt in profile.doubts if doubt.column not in ALL_METADATA)
    return replace(profile, columns=tuple(own), sample=profile.sample.select(names), doubts=doubts)
