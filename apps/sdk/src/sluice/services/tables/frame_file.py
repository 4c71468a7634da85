"""Passes DataFrames to and from the stages, which read and write files."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir
from typing import Any, Final

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
from sluice_components.imported.pandas_reader import keep_categories
from sluice_components.predict.full_disk import name_full_disk

_NULLABLE: Final = {pa.int64(): pd.Int64Dtype(), pa.bool_(): pd.BooleanDtype()}


@contextmanager
def write_temporarily(frame: pd.DataFrame) -> Iterator[Path]:
    """Yield a Parquet file with the columns of a frame. A column of mixed types becomes text."""
    with TemporaryDirectory(prefix="sluice-table-") as folder:
        file = Path(folder, "table.parquet")
        table = pa.table({name: _to_arrow(frame[name]) for name in frame.columns})
        with name_full_disk(f"{gettempdir()} (temporary files; set TMPDIR to use another folder)"):
            pq.write_table(keep_categories(table), file)
        yield file


def _to_arrow(column: "pd.Series[Any]") -> pa.Array:
    try:
        cells = pa.array(column, from_pandas=True)
        if pa.types.is_nested(cells.type):  # Parquet cannot store some, such as empty dicts
            pq.write_table(pa.table({"cells": cells[:0]}), pa.MockOutputStream())
    except (pa.ArrowException, OverflowError):
        return pa.array(column.map(str, na_action="ignore"), pa.string(), from_pandas=True)
    return cells


def to_pandas(table: pa.Table) -> pd.DataFrame:
    """Convert a table. Integers and Booleans get a nullable type only if values are missing."""
    return pd.DataFrame(
        {
            name: column.to_pandas(types_mapper=_NULLABLE.get if column.null_count else None)
            for name, column in zip(table.column_names, table.columns, strict=True)
        }
    )


def read_frame(file: Path) -> pd.DataFrame:
    """Read a Parquet file that a stage has written."""
    return to_pandas(pq.read_table(file))
