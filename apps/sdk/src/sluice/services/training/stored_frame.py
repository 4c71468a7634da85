"""Stores an in-memory table as a Parquet file, which the pipeline reads like any other source."""

import hashlib
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
from sluice_components.table.declared import CATEGORY, declare_field
from sluice_components.workspace import make_workspace

from sluice.errors import InvalidInputError
from sluice.services.tables.frames import to_frame

_DIGITS: Final = 16


def store_frame(table: Any, workspace: Path) -> str:
    """Write a table to the workspace, and return its path relative to the workspace.

    The file is named after its content. An unchanged table therefore reuses cached steps, and a
    changed one never replaces the data of an earlier model.

    Raises:
        InvalidInputError: The table is empty, or has ambiguous or unsupported columns.
    """
    frame, codes = to_frame(table), set(_list_categories(table))
    columns = {str(name): _to_arrow(str(name), cells) for name, cells in frame.items()}
    schema = pa.schema(
        declare_field(
            name, cells.type, CATEGORY if name in codes and pa.types.is_integer(cells.type) else ""
        )
        for name, cells in columns.items()
    )
    make_workspace(workspace)
    (workspace / "data").mkdir(exist_ok=True)
    with TemporaryDirectory(prefix=".writing-", dir=workspace / "data") as folder:
        written = Path(folder, "table.parquet")
        pq.write_table(pa.table(columns, schema=schema), written)
        with written.open("rb") as content:
            path = f"data/{hashlib.file_digest(content, 'sha256').hexdigest()[:_DIGITS]}.parquet"
        written.replace(workspace / path)
    return path


def _list_categories(table: Any) -> Iterator[str]:
    """Yield the categorical columns. Their integers are codes, which have no order or distance."""
    if isinstance(table, pd.DataFrame):
        kinds = table.dtypes.items()
        yield from (str(name) for name, kind in kinds if isinstance(kind, pd.CategoricalDtype))
    elif isinstance(table, pa.Table | pa.RecordBatch | pa.RecordBatchReader):
        yield from (field.name for field in table.schema if pa.types.is_dictionary(field.type))


def _to_arrow(name: str, cells: "pd.Series[Any]") -> pa.Array:
    try:
        found = pa.array(cells, from_pandas=True)
    except (pa.ArrowException, OverflowError, UnicodeError) as error:
        kinds = ", ".join(sorted({type(cell).__name__ for cell in cells.dropna()}))
        raise InvalidInputError(
            f"`data`: the column {name!r} cannot be stored, because its values ({kinds}) have no"
            " common column type",
            hint="convert it, for example with `astype('string')`, or drop it",
            code="UnsupportedColumn",
        ) from error
    if pa.types.is_duration(found.type):  # it would become text that depends on its resolution
        raise InvalidInputError(
            f"`data`: the column {name!r} contains durations, which a model cannot use",
            hint="convert it to numbers, for example with `.dt.total_seconds()`, or drop it",
            code="UnsupportedColumn",
        )
    if isinstance(found.type, pa.BaseExtensionType) and found.type != pa.uuid():
        found = pa.array(cells.astype("string"))
    return found.cast(pa.string()) if pa.types.is_large_string(found.type) else found
