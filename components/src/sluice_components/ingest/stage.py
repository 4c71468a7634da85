"""The ingest step: check headers, read the required columns, convert, join and write."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd
import pyarrow as pa
from sluice_package.schema import Column

from sluice_components.dataset import TableSummary, find_dtype, write_frame
from sluice_components.errors import DataError, JoinError, StoreUnavailableError
from sluice_components.ingest.columns import (
    Columns,
    Contract,
    convert_columns,
    name_source,
    to_series,
)
from sluice_components.ingest.fingerprint import require_unchanged
from sluice_components.ingest.join import left_join
from sluice_components.ingest.memory import fits_in_memory, require_memory
from sluice_components.ingest.open_source import column_names, open_files, read_source
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.source_kind import find_versions
from sluice_components.ingest.topic_keys import check_repeated_keys
from sluice_components.ingest.views.findings import collect_view_warnings
from sluice_components.parameter import shorten_names, unpack
from sluice_components.personal import find_personal
from sluice_components.privacy.screen import SUBJECT, Screen
from sluice_components.project.config import UNREADABLE, Join
from sluice_components.project.engine import EngineSettings
from sluice_components.project.source import Source
from sluice_components.project.views import NO_VIEWS, View, ViewJoin
from sluice_components.retry import retry
from sluice_components.step_failure import report_permanent_failure
from sluice_components.table.format import FileType
from sluice_components.table.origin import save_origin
from sluice_components.table.read import LoadedTable, choose_type
from sluice_components.table.spellings import OMITTED, Facts, pack_facts
from sluice_components.table.topic_file import list_warnings

Plain = dict[str, Any]


@keep_snapshots()
def ingest(  # noqa: PLR0913 - the sections of a project, and two locations
    source: Source,
    joins: Sequence[Join],
    columns: Sequence[Column],
    *,
    base: Path | str,
    raw: Path,
    views: ViewJoin = NO_VIEWS,
    engine: EngineSettings | None = None,
    may_switch: bool = True,
    screen: Screen | None = None,
    facts: Facts | None = None,
) -> TableSummary:
    """Write a Parquet table with the contract's columns and every row of the source.

    A cell that cannot be converted becomes null. Its text is kept in a separate column, whose name
    is the original name with the prefix `UNREADABLE`.

    With an `engine`, the table is written in parts, and the later stages use that engine too.
    Without one, a table that does not fit in memory switches to DuckDB if `may_switch` allows it.
    A `screen` removes the rows of erased subjects, and replaces personal values.
    `facts` receives the spelling of each column.

    Raises:
        SourceError: A file is missing, empty or corrupt, or lacks a column.
        JoinError: A join would duplicate rows or column names, or a view matches no row.
        ContractError: No value of a column has the column's type.
    """
    try:
        contract = {column.name: column for column in columns}
        needed = _needed_columns(contract, joins, views.views)
        if engine is None and (not may_switch or _fits(source, joins, views, needed, base)):
            frame = build_table(
                source, joins, columns, base=base, views=views, screen=screen, facts=facts
            )
            return write_frame(frame, raw)
        if joins or views.views:
            _require_free_names(column_names(base, source), source, joins, views.views)
        from sluice_components.ingest.parts import Tables, write_parts  # noqa: PLC0415 - slow import

        tables = Tables(
            source=source, needed=needed, joins=joins, views=views, screen=screen, facts=facts
        )
        return write_parts(tables, contract, base, raw, engine or EngineSettings()).summarize()
    except DataError as error:
        if not find_personal(columns):
            raise
        # Drop the cause, which also quotes the data.
        raise type(error)(error.without_data, code=error.code) from None


@report_permanent_failure()
def ingest_plain(
    base: str,
    source: Plain,
    joins: list[Plain],
    schema: list[Plain],
    raw: str,
    content: str = "",
    *,
    may_switch: bool = True,
    screen: Screen | None = None,
) -> dict[str, Any]:
    """Run `ingest` with plain pipeline arguments, and return the summary as plain values."""
    main = Source.model_validate(unpack(source))
    engine = next((entry["engine"] for entry in unpack(joins) if "engine" in entry), None)
    settings = None if engine is None else EngineSettings.model_validate(engine)
    joined, views = parse_joins(unpack(joins))
    sources = [main, *(join.source for join in joined), *(view.source for view in views.views)]
    columns = [Column.model_validate(column) for column in unpack(schema)]

    def attempt() -> dict[str, Any]:
        if screen:
            screen.erased_rows = 0
        facts = Facts()
        with require_unchanged(base, sources, content), collect_view_warnings() as of_views:
            summary = ingest(
                main,
                joined,
                columns,
                base=base,
                raw=Path(raw),
                views=views,
                engine=settings,
                may_switch=may_switch,
                screen=screen,
                facts=facts,
            )
            if _has_records(main, base):
                own = facts.keys() - {name for join in joined for name in join.names}
                facts |= {
                    c.name: {*facts[c.name], OMITTED}
                    for c in columns
                    if c.nullable and c.name in own
                }
            spellings = pack_facts(facts, [column.name for column in columns])
            topics = [file for one in sources if one.is_topic for file in open_files(base, one)]
            read = {*summary.columns, *(name for join in joined for name in join.columns)}
            read.update(*(spec.types for spec in views.build_specs(columns)))
            warnings = [*list_warnings(topics, read), *of_views]
            warnings += check_repeated_keys(base, main, summary.columns)
            notes = {
                "versions": find_versions(base, sources),
                "warnings": warnings,
                "spellings": spellings,
            }
        for warning in warnings:
            print(f"warning: {warning}", flush=True)  # noqa: T201 - to the step's log
        found = {**summary.as_dict(), "columns": shorten_names(list(summary.columns))}
        return found | {key: value for key, value in notes.items() if value}

    return retry(attempt, StoreUnavailableError)


def _has_records(source: Source, base: str) -> bool:
    """Return whether the rows of a source can omit fields."""
    if source.is_topic or source.rows or source.pages:
        return True
    return choose_type(open_files(base, source)[0], source) is FileType.JSON


def parse_joins(entries: Sequence[Plain]) -> tuple[list[Join], ViewJoin]:
    """Parse the argument `joins`, which ends with entries for the views and the engine, if any."""
    views = (ViewJoin.model_validate(entry) for entry in entries if "views" in entry)
    joins = [Join.model_validate(entry) for entry in entries if "source" in entry]
    return joins, next(views, NO_VIEWS)


@keep_snapshots()
def build_table(
    source: Source,
    joins: Sequence[Join],
    columns: Sequence[Column],
    *,
    base: Path | str,
    views: ViewJoin = NO_VIEWS,
    screen: Screen | None = None,
    facts: Facts | None = None,
) -> pd.DataFrame:
    """Build the table that `ingest` writes."""
    contract = {column.name: column for column in columns}
    if joins or views.views:
        _require_free_names(column_names(base, source), source, joins, views.views)
    needed = _needed_columns(contract, joins, views.views)
    require_memory(open_files(base, source), len(needed))
    origin, cells = _part(read_source(base, source, needed))
    frame = convert_columns(
        cells, contract, name_source(source, base), dict.fromkeys(cells, source), facts=facts
    )
    marks = frame.attrs  # joins drop them
    for join in joins:
        frame = _join_source(frame, join, contract, base, screen, facts=facts)
    if views.views:
        frame = _add_features(frame, views, contract, base, screen)
    frame.attrs = marks
    extra = [name for name in frame.columns if name.startswith(UNREADABLE)]
    frame = save_origin(frame[[*contract, *extra]], origin)
    if screen:
        frame = screen.protect(frame)
        screen.require_rows(len(frame))
    return frame


def _fits(
    source: Source, joins: Sequence[Join], views: ViewJoin, needed: Sequence[str], base: Path | str
) -> bool:
    """Return whether the result and the joined tables fit in memory. Events are never held."""
    width = (
        len(needed) + sum(len(one.names) for one in joins) + sum(len(v.names) for v in views.views)
    )
    others = [(open_files(base, one.source), len(one.keys) + len(one.columns)) for one in joins]
    return fits_in_memory([(open_files(base, source), width), *others])


def _part(loaded: LoadedTable) -> tuple[LoadedTable, Columns]:
    """Separate the row origins from the columns, so that each column can be freed on its own."""
    columns = dict(zip(loaded.table.column_names, loaded.table.columns, strict=True))
    return replace(loaded, table=loaded.table.select([])), columns


def _require_free_names(
    names: Iterable[str], source: Source, joins: Sequence[Join], views: Sequence[View]
) -> None:
    taken = set(names)
    for join in joins:
        for old, new in zip(join.columns, join.names, strict=True):
            if new in taken:
                raise JoinError(
                    f"{join.source.title}: the column {new!r} already exists in {source.title}",
                    hint=f"rename it with `rename: {{{old}: …}}`",
                    code="JoinColumnConflict",
                )
    for view in views:
        if clash := next((name for name in view.names if name in taken), None):
            raise JoinError(
                f"view {view.name!r}: the column {clash!r} already exists in {source.title}",
                hint="give the feature another name (with `rename` for a `latest` value)",
                code="JoinColumnConflict",
            )


def _needed_columns(contract: Contract, joins: Sequence[Join], views: Sequence[View]) -> list[str]:
    joined = {name for join in joins for name in join.names}
    joined |= {name for view in views for name in view.names}
    keys = [key for join in joins for key in join.on]
    return [name for name in dict.fromkeys([*contract, *keys]) if name not in joined]


def _join_source(
    frame: pd.DataFrame,
    join: Join,
    contract: Contract,
    base: Path | str,
    screen: Screen | None,
    *,
    facts: Facts | None,
) -> pd.DataFrame:
    there = join.keys | dict(zip(join.names, join.columns, strict=True))
    if screen and (subject := screen.find_column(join, column_names(base, join.source))):
        there[SUBJECT] = subject
    _, columns = _part(read_source(base, join.source, list(dict.fromkeys(there.values()))))
    where = name_source(join.source, base)
    renamed = {new: columns[old] for new, old in there.items()}
    columns.clear()
    right = convert_columns(
        renamed, contract, where, dict.fromkeys(renamed, join.source), there, facts=facts
    )
    if screen and SUBJECT in there:
        right = screen.filter_rows(right, SUBJECT)
    strays = [SUBJECT, *(f"{UNREADABLE}{key}" for key in join.on)]
    return left_join(frame, right.drop(columns=strays, errors="ignore"), join.keys, where)


def _add_features(
    frame: pd.DataFrame,
    views: ViewJoin,
    contract: Contract,
    base: Path | str,
    screen: Screen | None,
) -> pd.DataFrame:
    from sluice_components.ingest.views.history import join_views  # noqa: PLC0415 - slow import

    read = {views.time, *(key for view in views.views for key in view.keys)}
    rows = pa.table({name: pa.array(frame[name]) for name in contract if name in read})
    features = join_views(views, contract.values(), rows, base, screen)
    series = {
        name: to_series(features[name], find_dtype(contract[name], nullable=True))
        for name in features.column_names
    }
    return pd.concat([frame, pd.DataFrame(series, copy=False)], axis="columns")
