"""Finds the rows that violate the model's contract, with the model server's messages."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_package.schema import Column, ColumnType

from sluice_components.ingest.columns import find_padded_categories
from sluice_components.personal import HIDDEN
from sluice_components.table.convert import Converted, find_deciding_key

REFUSAL: Final = "sluice:refusal"
"""An optional column with the reason why a row has no valid features."""
_SHOWN_LENGTH: Final = 60
_SHOWN_CATEGORIES: Final = 20
_NOT_OF_TYPE: Final = {
    ColumnType.INTEGER: "is not an integer",
    ColumnType.FLOAT: "is not a number",
    ColumnType.STRING: "is not a string",
    ColumnType.BOOLEAN: "is neither true nor false",
    ColumnType.TIMESTAMP: "is not a timestamp",
}


class Refusals:
    """The reasons why rows of one chunk were rejected."""

    def __init__(self) -> None:
        self.by_row = defaultdict[int, list[str]](list)
        self.by_reason = Counter[str]()
        """Row counts by reason. The reasons contain no cell values."""
        self.by_column = Counter[str]()
        self.hints = dict[str, str]()
        """For each column with ambiguous cells, the setting that resolves them."""

    def add_cells(
        self, column: Column, cells: pa.ChunkedArray, bad: pa.ChunkedArray, what: str
    ) -> None:
        """Reject the rows in which `bad` is true."""
        if not pc.any(bad).as_py():
            return
        rows = pc.indices_nonzero(bad)
        for row, cell in zip(rows.to_pylist(), cells.take(rows).to_pylist(), strict=True):
            shown = HIDDEN if column.personal else repr(cell)[:_SHOWN_LENGTH]
            said = what if cell is None else f"{shown} {what}"
            self.by_row[row].append(f"{column.name}: {said}")
        self.by_reason[f"{column.name}: {what}"] += len(rows)
        self.by_column[column.name] += len(rows)

    def add_row(self, row: int, reason: str) -> None:
        """Reject a row for a reason that is not specific to a column."""
        self.by_row[row].append(reason)
        self.by_reason[reason] += 1


def check_rows(
    cells: Mapping[str, Converted], columns: Sequence[Column]
) -> tuple[pd.DataFrame, Refusals]:
    """Return the valid rows, indexed by position and typed as in serving, and the rejections."""
    refusals, checked = Refusals(), {}
    for column in columns:
        unreadable = cells[column.name].unreadable
        values = checked[column.name] = _restore_padding(column, cells[column.name].values)
        refusals.add_cells(column, unreadable, unreadable.is_valid(), _NOT_OF_TYPE[column.type])
        for bad, what in _list_checks(column, values):
            refusals.add_cells(column, values, pc.and_(bad, unreadable.is_null()), what)
        first = None if column.personal else pc.first(unreadable).as_py()
        if first and (key := find_deciding_key(first, column.type)):
            refusals.hints[column.name] = f"{first[:_SHOWN_LENGTH]!r} was rejected; {key}"
    if REFUSAL in cells:
        reasons = cells[REFUSAL].values  # noqa: PD011 - Arrow
        for row in pc.indices_nonzero(reasons.is_valid()).to_pylist():
            refusals.add_row(row, reasons[row].as_py())
    table = pa.table(checked)
    positions = np.delete(np.arange(len(table)), list(refusals.by_row))
    sound = table.take(positions) if refusals.by_row else table
    arrays = {column.name: _to_array(column, sound[column.name]) for column in columns}
    return pd.DataFrame(arrays, index=positions, copy=False), refusals


def _restore_padding(column: Column, values: pa.ChunkedArray) -> pa.ChunkedArray:
    if column.type is ColumnType.STRING:
        for text, padded in find_padded_categories(column).items():
            values = pc.if_else(pc.equal(values, text), padded, values)
    return values


def _list_checks(column: Column, values: pa.ChunkedArray) -> Iterator[tuple[pa.ChunkedArray, str]]:
    if not column.nullable:
        yield values.is_null(), "is missing, but the column does not allow missing values"
    if column.type in {ColumnType.INTEGER, ColumnType.FLOAT}:
        numbers = values.cast(pa.float64(), safe=False)
        if column.minimum is not None:
            yield pc.less(numbers, column.minimum), f"is below the minimum {column.minimum:.15g}"
        if column.maximum is not None:
            yield pc.greater(numbers, column.maximum), f"is above the maximum {column.maximum:.15g}"
    if column.type is ColumnType.STRING and column.categories is not None:
        is_known = pc.is_in(values, value_set=pa.array([*column.categories, None], pa.string()))
        names = ", ".join(column.categories[:_SHOWN_CATEGORIES])
        more = len(column.categories) - _SHOWN_CATEGORIES
        yield (
            pc.invert(is_known),
            f"is not one of {names}" + (f" and {more} more" if more > 0 else ""),
        )


def _to_array(column: Column, values: pa.ChunkedArray) -> NDArray[Any]:
    """Convert a column. Nullable integers and booleans become floats, with NaN for missing."""
    if column.nullable and column.type in {ColumnType.INTEGER, ColumnType.BOOLEAN}:
        values = values.cast(pa.float64(), safe=False)
    array = np.array(values.to_numpy())
    if column.type is ColumnType.STRING and values.null_count:
        array[values.is_null().to_numpy()] = np.nan
    return array
