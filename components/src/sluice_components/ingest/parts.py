"""Builds the table of `ingest` in parts, with joins and views in SQL."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_features.sql.buckets import prepare_history
from sluice_features.sql.events import quote_column
from sluice_package.schema import Column

from sluice_components.dataset import ROW_ID, Dataset, find_dtype
from sluice_components.engine.open_engine import open_engine
from sluice_components.engine.parts import (
    RowRange,
    divide_result,
    fetch_rows,
    map_parts,
    read_part,
    select_repeats,
    store_rows,
    write_file,
    write_narrow,
    write_part,
)
from sluice_components.engine.protocol import Engine
from sluice_components.errors import ContractError, DataError
from sluice_components.ingest.columns import Contract, find_column, name_source, to_series
from sluice_components.ingest.join import refuse_repeated_key
from sluice_components.ingest.load_parts import Parts, load_parts
from sluice_components.ingest.memory import require_size_limit
from sluice_components.ingest.open_source import column_names, open_source
from sluice_components.ingest.views.events import ARROW_TYPES, load_training_events
from sluice_components.ingest.views.history import require_matches
from sluice_components.privacy.screen import SUBJECT, Screen
from sluice_components.progress import report_progress
from sluice_components.project.config import UNREADABLE, Join, as_parameter
from sluice_components.project.engine import EngineSettings
from sluice_components.project.source import Source
from sluice_components.project.views import ViewJoin
from sluice_components.table.spellings import Facts


@dataclass(frozen=True, slots=True, kw_only=True)
class Tables:
    """The tables that a project combines."""

    source: Source
    needed: Sequence[str]
    """The columns to read from the main source."""
    joins: Sequence[Join]
    views: ViewJoin
    screen: Screen | None = None
    facts: Facts | None = None
    """Receives the spelling of each column."""


def write_parts(
    tables: Tables, contract: Contract, base: Path | str, raw: Path, settings: EngineSettings
) -> Dataset:
    """Write the rows that `build_table` returns, without holding them in memory.

    Raises:
        DataError: As for `ingest` and `open_engine`.
    """
    if ROW_ID in contract:
        raise ContractError(
            f"the column name {ROW_ID!r} is reserved for row ids",
            hint="rename the column, or remove it from the schema",
            code="ReservedColumnName",
        )
    settings = _locate_spill(settings, base)
    with open_engine(settings, raw) as engine:
        builder = _PartBuilder(
            engine=engine, contract=contract, base=base, screen=tables.screen, facts=tables.facts
        )
        rows = builder.load(tables.source, {name: name for name in tables.needed})
        for join in tables.joins:
            rows = builder.join(rows, join)
        if tables.views.views:
            rows = builder.add_features(rows, tables.views)
        files = builder.select_columns(rows)
        if tables.screen:
            files = tables.screen.rewrite_parts(files, engine.scratch())
            tables.screen.require_rows(Dataset(parts=tuple(map(Path, files))).rows)
        return Dataset.create(raw, files, as_parameter(settings))


def _locate_spill(settings: EngineSettings, base: Path | str) -> EngineSettings:
    """Resolve a relative spill folder against the project's, which later steps do not know."""
    limits = settings.duckdb
    if limits is None or limits.spill is None or "://" in str(base):
        return settings
    spill = str((Path(base) / limits.spill).absolute())
    return settings.model_copy(update={"duckdb": limits.model_copy(update={"spill": spill})})


@dataclass(frozen=True, slots=True, kw_only=True)
class _PartBuilder:
    """The steps that build one table. Each returns new parts with the same rows."""

    engine: Engine
    contract: Contract
    base: Path | str
    screen: Screen | None
    facts: Facts | None

    def load(self, source: Source, names: Mapping[str, str]) -> Parts:
        """Read a source, given the stored name of each column of the result."""
        opened, where = open_source(self.base, source), name_source(source, self.base)
        require_size_limit(opened.files, len(names))
        return load_parts(self.engine, opened, names, self.contract, where, facts=self.facts)

    def join(self, left: Parts, join: Join) -> Parts:
        """Add the columns of a left join. A missing key never matches.

        Raises:
            JoinError: The right table has a duplicate key.
        """
        keys = list(join.keys)
        right = self._load_right(join)
        added = [name for name in right.columns if name.removeprefix(UNREADABLE) not in keys]
        self._add_narrow("lookup", right, [*keys, *added])
        self._require_unique_keys(right, join)
        self._add_narrow("main_keys", left, keys)
        report_progress(f"joining {join.source.title}")
        values = "".join(f", r.c{len(keys) + place}" for place in range(len(added)))
        equal = " AND ".join(f"l.c{place} = r.c{place}" for place in range(len(keys)))
        query = (
            f"SELECT l.id{values} FROM main_keys AS l LEFT JOIN lookup AS r ON {equal} "  # noqa: S608 - generated names
            "ORDER BY l.id"
        )
        return self._attach(left, store_rows(self.engine, "joined", query), added)

    def add_features(self, rows: Parts, join: ViewJoin) -> Parts:
        """Add the features of views, point in time.

        Raises:
            DataError: A view's source is unusable, or matches no row.
        """
        engine, specs, events = self.engine, join.build_specs(self.contract.values()), list[str]()
        read = {join.time, *(key for view in join.views for key in view.keys)}
        types = {n: ARROW_TYPES[c.type.value] for n, c in self.contract.items() if n in read}
        write = partial(_write_view_rows, types, engine.scratch())
        engine.add_files("view_rows", map_parts(engine, "collecting keys", write, rows.files))
        for view, spec in zip(join.views, specs, strict=True):
            report_progress(f"reading the view {view.name}")
            events.append(load_training_events(engine, view, spec, self.base, self.screen))
            require_matches(engine, view, spec, rows="view_rows", events=events[-1], time=join.time)
        report_progress("computing the features")
        query = prepare_history(engine, specs, "view_rows", events, join.time, ROW_ID)
        files = engine.write(query.order_by(quote_column(ROW_ID)), f"{engine.scratch()}/rows")
        return self._attach(rows, files, [name for spec in specs for name in spec.features])

    def select_columns(self, rows: Parts) -> Sequence[str]:
        """Return files that all have the contract's columns and those for unreadable cells."""
        extra = [name for name in rows.columns if name.startswith(UNREADABLE)]
        names, files = [*self.contract, *extra], rows.files
        if extra or names != rows.columns:
            write = partial(_write_columns, names, self.engine.scratch())
            files = map_parts(self.engine, "writing", write, files)
        return files

    def _load_right(self, join: Join) -> Parts:
        """Read the right table of a join, without the rows of erased subjects."""
        names = join.keys | dict(zip(join.names, join.columns, strict=True))
        screen = self.screen
        subject = screen.find_column(join, column_names(self.base, join.source)) if screen else None
        if not (screen and subject):
            return self.load(join.source, names)
        right = self.load(join.source, names | {SUBJECT: subject})
        files = screen.rewrite_parts(right.files, self.engine.scratch(), SUBJECT)
        return Parts(files, [name for name in right.columns if name != SUBJECT])

    def _add_narrow(self, table: str, rows: Parts, names: Sequence[str]) -> None:
        write = partial(_write_narrow_part, names, self.engine.scratch())
        self.engine.add_files(table, map_parts(self.engine, "collecting keys", write, rows.files))

    def _require_unique_keys(self, right: Parts, join: Join) -> None:
        repeats = select_repeats("lookup", range(len(join.keys)))
        query = f"SELECT COUNT(*), MIN(id) FROM ({repeats}) AS repeats"  # noqa: S608 - generated names
        ((count, first),) = fetch_rows(self.engine, query)
        if count:
            dataset = Dataset(parts=tuple(map(Path, right.files)))
            row = dataset.read(list(join.keys), np.array([first])).iloc[0]
            raise refuse_repeated_key(row, count, join.keys, name_source(join.source, self.base))

    def _attach(self, rows: Parts, result: Sequence[str], names: Sequence[str]) -> Parts:
        """Add the columns of a query's result, which has one row for each id."""
        columns = [find_column(self.contract, name) for name in names]
        items = list(zip(rows.files, divide_result(result, rows.files), strict=True))
        attach = partial(_attach_part, columns, self.engine.scratch())
        files = map_parts(self.engine, "adding columns", attach, items)
        for used in (*rows.files, *result):
            Path(used).unlink()
        return Parts(files, [*rows.columns, *names])


def _read_columns(part: str, names: Sequence[str]) -> pd.DataFrame:
    """Read a part with these columns. One for unreadable cells is empty if the part has none."""
    frame = read_part(part)
    absent = {n: pd.Series(index=frame.index, dtype="str") for n in names if n not in frame}
    return frame.assign(**absent)[list(names)]


def _write_columns(names: Sequence[str], folder: Path, part: str) -> str:
    return write_part(_read_columns(part, names), folder)


def _write_narrow_part(names: Sequence[str], folder: Path, part: str) -> str:
    return write_narrow(_read_columns(part, names), names, folder)


def _write_view_rows(types: Mapping[str, pa.DataType], folder: Path, part: str) -> str:
    rows = pa.concat_tables(Dataset(parts=(Path(part),)).iter_tables([*types, ROW_ID]))
    return write_file(rows.cast(pa.schema({**types, ROW_ID: pa.int64()})), folder)


def _attach_part(columns: Sequence[Column], folder: Path, item: tuple[str, RowRange]) -> str:
    frame, (ids, *cells) = read_part(item[0]), item[1].read().columns
    if not np.array_equal(ids.to_numpy(), frame.index):
        raise DataError(
            f"the engine returned {len(ids):,} rows for a part of {len(frame):,}, or changed their"
            " order",
            hint="check that all of its workers read the same files, and train again",
            code="EngineResultMismatch",
        )
    added = {}
    for column, values in zip(columns, cells, strict=True):
        typed = values.cast(ARROW_TYPES[column.type.value])
        added[column.name] = to_series(typed, find_dtype(column, nullable=True)).array
    return write_part(frame.assign(**added), folder)
