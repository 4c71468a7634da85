"""The ingest step: check headers, read the required columns, convert, join and write."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_package.schema import Column, ColumnType

from sluice_components.credentials import strip_login
from sluice_components.dataset import TableSummary, find_dtype, write_frame
from sluice_components.errors import DataError, JoinError, StoreUnavailableError
from sluice_components.ingest.fingerprint import require_unchanged
from sluice_components.ingest.join import left_join
from sluice_components.ingest.memory import require_memory
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.reader import column_names, read_source
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.source_file import join_address
from sluice_components.parameter import shorten_names, unpack
from sluice_components.personal import find_personal
from sluice_components.project.config import UNREADABLE, Join, Source
from sluice_components.project.views import NO_VIEWS, View, ViewJoin
from sluice_components.retry import retry
from sluice_components.step_failure import report_permanent_failure
from sluice_components.table.convert import convert_without_doubt
from sluice_components.table.origin import save_origin
from sluice_components.table.read import LoadedTable

Contract = Mapping[str, Column]
Columns = dict[str, pa.ChunkedArray]
Plain = dict[str, Any]

_QUOTED: Final = re.compile(r'^"(.+)"$')


def ingest(  # noqa: PLR0913 - the sections of a project, and two locations
    source: Source,
    joins: Sequence[Join],
    columns: Sequence[Column],
    *,
    base: Path | str,
    raw: Path,
    views: ViewJoin = NO_VIEWS,
) -> TableSummary:
    """Write a Parquet table with the contract's columns and every row of the source.

    A cell that cannot be converted becomes null. Its text is kept in a separate column, whose name
    is the original name with the prefix `UNREADABLE`.

    Raises:
        SourceError: A file is missing, empty or corrupt, or lacks a column.
        JoinError: A join would duplicate rows or column names, or a view matches no row.
        ContractError: No value of a column has the column's type.
    """
    try:
        return write_frame(build_table(source, joins, columns, base=base, views=views), raw)
    except DataError as error:
        if not find_personal(columns):
            raise
        # Drop the cause, which also quotes the data.
        raise type(error)(error.without_data, code=error.code) from None


@report_permanent_failure()
def ingest_plain(  # noqa: PLR0913, PLR0917 - the pipeline's arguments
    base: str, source: Plain, joins: list[Plain], schema: list[Plain], raw: str, content: str = ""
) -> dict[str, Any]:
    """Run `ingest` with plain pipeline arguments, and return the summary as plain values."""
    main = Source.model_validate(unpack(source))
    joined, views = parse_joins(unpack(joins))
    sources = [main, *(join.source for join in joined), *(view.source for view in views.views)]
    columns = [Column.model_validate(column) for column in unpack(schema)]

    versions = dict[str, str]()

    def attempt() -> TableSummary:
        with require_unchanged(base, sources, content) as pinned:
            versions.update(pinned)
            return ingest(main, joined, columns, base=base, raw=Path(raw), views=views)

    summary = retry(attempt, StoreUnavailableError)
    found = {**summary.as_dict(), "columns": shorten_names(list(summary.columns))}
    return found | ({"versions": versions} if versions else {})


def parse_joins(entries: Sequence[Plain]) -> tuple[list[Join], ViewJoin]:
    """Parse the argument `joins`, whose last entry holds the views if the project has any."""
    views = (ViewJoin.model_validate(entry) for entry in entries if "views" in entry)
    joins = [Join.model_validate(entry) for entry in entries if "views" not in entry]
    return joins, next(views, NO_VIEWS)


@keep_snapshots()
def build_table(
    source: Source,
    joins: Sequence[Join],
    columns: Sequence[Column],
    *,
    base: Path | str,
    views: ViewJoin = NO_VIEWS,
) -> pd.DataFrame:
    """Build the table that `ingest` writes."""
    contract = {column.name: column for column in columns}
    if joins or views.views:
        _require_free_names(column_names(base, source), source, joins, views.views)
    needed = _needed_columns(contract, joins, views.views)
    require_memory(open_files(base, source), len(needed))
    origin, cells = _part(read_source(base, source, needed))
    frame = _convert_columns(cells, contract, source, base)
    for join in joins:
        frame = _join_source(frame, join, contract, base)
    if views.views:
        frame = _add_features(frame, views, contract, base)
    extra = [name for name in frame.columns if name.startswith(UNREADABLE)]
    return save_origin(frame[[*contract, *extra]], origin)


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
                    f"{join.source.title}: the column {new!r} already exists in {source.title}; "
                    f"rename it with `rename: {{{old}: …}}`",
                    code="JoinColumnConflict",
                )
    for view in views:
        if clash := next((name for name in view.names if name in taken), None):
            raise JoinError(
                f"view {view.name!r}: the column {clash!r} already exists in {source.title}; give "
                "the feature another name (with `rename` for a `latest` value)",
                code="JoinColumnConflict",
            )


def _needed_columns(contract: Contract, joins: Sequence[Join], views: Sequence[View]) -> list[str]:
    joined = {name for join in joins for name in join.names}
    joined |= {name for view in views for name in view.names}
    keys = [key for join in joins for key in join.on]
    return [name for name in dict.fromkeys([*contract, *keys]) if name not in joined]


def _join_source(
    frame: pd.DataFrame, join: Join, contract: Contract, base: Path | str
) -> pd.DataFrame:
    there = join.keys | dict(zip(join.names, join.columns, strict=True))
    _, columns = _part(read_source(base, join.source, list(dict.fromkeys(there.values()))))
    where = _name_source(join.source, base)
    renamed = {new: columns[old] for new, old in there.items()}
    columns.clear()
    right = _convert_columns(renamed, contract, join.source, base)
    strays = [f"{UNREADABLE}{key}" for key in join.on]
    return left_join(frame, right.drop(columns=strays, errors="ignore"), join.keys, where)


def _add_features(
    frame: pd.DataFrame, views: ViewJoin, contract: Contract, base: Path | str
) -> pd.DataFrame:
    from sluice_components.ingest.views.history import join_views  # noqa: PLC0415 - slow import

    read = {views.time, *(key for view in views.views for key in view.keys)}
    rows = pa.table({name: pa.array(frame[name]) for name in contract if name in read})
    features = join_views(views, contract.values(), rows, base)
    series = {
        name: _to_series(features[name], find_dtype(contract[name], nullable=True))
        for name in features.column_names
    }
    return pd.concat([frame, pd.DataFrame(series, copy=False)], axis="columns")


def _convert_columns(
    columns: Columns, contract: Contract, source: Source, base: Path | str
) -> pd.DataFrame:
    """Convert columns to the contract's types. Other columns, such as join keys, become text.

    Each column is removed from `columns` as it is converted, to avoid holding two copies.
    """
    where = _name_source(source, base)
    series = dict[str, "pd.Series[Any]"]()
    for name in tuple(columns):
        column = contract.get(name) or Column(name=name, type=ColumnType.STRING)
        found = convert_without_doubt(
            columns.pop(name), column.type, f"{where}: the column {name!r}", source
        )
        values = _to_series(found.values, find_dtype(column, nullable=True))
        padded = find_padded_categories(column)
        series[name] = values.replace(padded) if padded else values
        if found.unreadable.null_count < len(found.unreadable):
            series[f"{UNREADABLE}{name}"] = _to_series(found.unreadable, "str")
    return pd.DataFrame(series, copy=False)


def find_padded_categories(column: Column) -> dict[str, str]:
    """Map trimmed text to the contract's categories that have surrounding spaces or quotes.

    Files with a space after each comma contain such categories, and clients send them that way.
    """
    stated = column.categories or ()
    read = {_QUOTED.sub(r"\1", text.strip()): text for text in stated}
    return {text: padded for text, padded in read.items() if text not in stated}


def _name_source(source: Source, base: Path | str) -> str:
    return strip_login(join_address(base, source.path))


def _to_series(values: pa.ChunkedArray, dtype: str) -> "pd.Series[Any]":
    series: pd.Series[Any] = values.to_pandas(types_mapper=_PANDAS_TYPES.get)
    return series.astype(pd.api.types.pandas_dtype(dtype))


_TEXT = pd.StringDtype(na_value=np.nan)
_PANDAS_TYPES = {
    pa.int64(): pd.Int64Dtype(),
    pa.bool_(): pd.BooleanDtype(),
    pa.string(): _TEXT,
    pa.large_string(): _TEXT,
}
