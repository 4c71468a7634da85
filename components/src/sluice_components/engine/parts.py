"""Reads and writes the parts of a table, and connects them with the results of SQL queries.

Cells are converted and checked in Python, one part at a time, because engines differ in their
casts. SQL sees only narrow tables with the row id `id` and generated column names. Its results are
ordered by row id, so that each part reads only its own range.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, TypeVar
from uuid import uuid4

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import sqlglot
from sqlglot import exp

from sluice_components.dataset import ROW_ID
from sluice_components.engine.protocol import Engine
from sluice_components.progress import report_progress

Item = TypeVar("Item")
Result = TypeVar("Result")

_GROUP_ROWS: Final = 2**17
_MOST_NOTES: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class RowRange:
    """The rows of a query's result whose ids are in the range of one part."""

    groups: tuple[tuple[str, int], ...]
    """The files and row groups that may hold them."""
    first: int
    last: int
    schema: pa.Schema

    def read(self) -> pa.Table:
        """Read the rows. Their first column is the row id."""
        tables = [self.schema.empty_table()]
        for path, group in self.groups:
            with pq.ParquetFile(path) as file:
                tables.append(file.read_row_group(group).cast(self.schema))
        table = pa.concat_tables(tables)
        ids = table.column(0)
        return table.filter(
            pc.and_(pc.greater_equal(ids, self.first), pc.less_equal(ids, self.last))
        )

    def contains(self, ids: "pd.Index[Any]") -> np.ndarray:
        """Return a mask of the ids that are in the result."""
        return np.isin(ids.to_numpy(), self.read().column(0).to_numpy())


def map_parts(
    engine: Engine, action: str, function: Callable[[Item], Result], items: Sequence[Item]
) -> list[Result]:
    """Call the function for each part on the engine, and report the progress of `action`."""
    results, step = list[Result](), -(-len(items) // _MOST_NOTES)
    for result in engine.map(function, items):
        results.append(result)
        if len(results) % step == 0:
            report_progress(f"{action}: {len(results):,} of {len(items):,} parts")
    return results


def read_part(path: str, columns: Sequence[str] | None = None) -> pd.DataFrame:
    """Read a part with the row ids as its index."""
    with pq.ParquetFile(path) as file:
        table = file.read(None if columns is None else [*columns, ROW_ID])
    frame: pd.DataFrame = table.to_pandas().set_index(ROW_ID)
    frame.attrs = table.schema.pandas_metadata.get("attributes", {})
    return frame if columns is None else frame[list(columns)]


def write_part(frame: pd.DataFrame, folder: Path) -> str:
    """Write a frame whose index holds the row ids, and return the new file."""
    rows = frame.assign(**{ROW_ID: frame.index.to_numpy(dtype=np.int64)})
    return write_file(pa.Table.from_pandas(rows, preserve_index=False), folder)


def write_file(table: pa.Table, folder: Path) -> str:
    """Write a table under a new name, so that a repeated task cannot damage an earlier result."""
    path = f"{folder}/{uuid4().hex}.parquet"
    texts = [field.name for field in table.schema if pa.types.is_large_string(field.type)]
    pq.write_table(table, path, row_group_size=_GROUP_ROWS, use_dictionary=texts)
    return path


def write_narrow(frame: pd.DataFrame, names: Iterable[str], folder: Path) -> str:
    """Write the row ids as `id`, and the named columns as `c0`, `c1` and so on."""
    columns = {"id": pa.array(frame.index.to_numpy(dtype=np.int64))}
    for place, name in enumerate(names):
        cells = pa.array(frame[name], from_pandas=True)
        columns[f"c{place}"] = (
            cells.cast(pa.int64()) if pa.types.is_timestamp(cells.type) else cells
        )
    return write_file(pa.table(columns), folder)


def parse_query(text: str) -> exp.Query:
    """Parse SQL that contains no names or values from users."""
    return sqlglot.parse_one(text, into=exp.Select)


def fetch_rows(engine: Engine, query: str) -> list[tuple[Any, ...]]:
    """Run a query with a small result."""
    table = engine.read(parse_query(query)).read_all()
    return list(zip(*(column.to_pylist() for column in table.columns), strict=True))


def store_rows(engine: Engine, name: str, query: str) -> list[str]:
    """Run a query, make its result available as the table `name`, and return its files."""
    files = engine.write(parse_query(query), f"{engine.scratch()}/{name}")
    engine.add_files(name, files)
    return files


def select_repeats(table: str, key: Sequence[int], condition: str = "TRUE") -> str:
    """Return a query for the ids of the rows whose complete key occurs in an earlier row."""
    columns = ", ".join(f"c{place}" for place in key)
    complete = " AND ".join(f"c{place} IS NOT NULL" for place in key)
    return (
        f"SELECT id FROM (SELECT id, ROW_NUMBER() OVER (PARTITION BY {columns} ORDER BY id) AS n "  # noqa: S608 - generated names
        f"FROM {table} WHERE {complete} AND {condition}) AS numbered WHERE n > 1 ORDER BY id"
    )


def divide_result(files: Sequence[str], parts: Sequence[str]) -> list[RowRange]:
    """Return the range of a query's result for each part. Its first column must be the row id."""
    schema = pa.schema(pa.field(field.name, field.type) for field in pq.read_schema(files[0]))
    groups = [(file, *span) for file in files for span in _iter_spans(file, 0)]
    lows, highs = (np.array([group[at] for group in groups], np.int64) for at in (2, 3))
    ranges = []
    for part in parts:
        spans = list(_iter_spans(part, -1))
        first, last = (spans[0][1], spans[-1][2]) if spans else (0, -1)
        near = np.flatnonzero((lows <= last) & (highs >= first))
        found = tuple(groups[at][:2] for at in near)
        ranges.append(RowRange(groups=found, first=first, last=last, schema=schema))
    return ranges


def _iter_spans(file: str, column: int) -> Iterator[tuple[int, int, int]]:
    """Yield the number, first id and last id of each row group that has rows."""
    stored = pq.read_metadata(file)
    for number in range(stored.num_row_groups):
        group = stored.row_group(number)
        if group.num_rows:
            ids = group.column(column % group.num_columns).statistics
            yield number, ids.min, ids.max
