"""Converts the in-memory tables of pandas, Polars and Arrow to one plain form."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import pandas as pd
import pyarrow as pa
from sluice_components.table.declared import simplify_type
from sluice_package.portable.fields import ABSENT, fill_absent, find_column, match_names

from sluice.errors import InvalidInputError

_RANGES: Final = (pd.IntervalDtype, pd.PeriodDtype)
"""Types that become text, such as the intervals of `pandas.cut`."""


def is_table(value: object) -> bool:
    """Return whether a value is a pandas or Polars DataFrame, or an Arrow table."""
    if isinstance(value, pd.DataFrame | pa.Table | pa.RecordBatch | pa.RecordBatchReader):
        return True
    kind = type(value)
    return kind.__module__.startswith("polars.") and kind.__name__ in {"DataFrame", "LazyFrame"}


def to_frame(table: Any, argument: str = "data") -> pd.DataFrame:
    """Return a table as a pandas DataFrame with unique string column names and plain types.

    The index is kept, and each of its named levels also becomes a column. Categorical columns are
    decoded, and intervals and periods become text. An integer or Boolean column with missing values
    holds Python objects and None, so that no digits are lost. The input is not modified.

    Args:
        table: A pandas or Polars DataFrame, or an Arrow table.
        argument: The name of the caller's argument, for error messages.

    Raises:
        InvalidInputError: The value is not a table, is empty, or has ambiguous column names.
    """
    if not is_table(table):
        raise InvalidInputError(
            f"`{argument}` must be a pandas or Polars DataFrame or an Arrow table, not"
            f" {type(table).__name__}",
            hint=_advise_conversion(table),
            code="NotATable",
        )
    frame = table if isinstance(table, pd.DataFrame) else _read_arrow(table, argument)
    names = _name_columns(list(frame.columns), argument)
    columns = {name: frame.iloc[:, number] for number, name in enumerate(names)}
    levels = {
        str(name): frame.index.get_level_values(number).to_series()
        for number, name in enumerate(frame.index.names)
        if name is not None and str(name) not in columns
    }
    if not len(frame) or not (columns or levels):
        missing = "columns" if len(frame) else "rows"
        raise InvalidInputError(
            f"`{argument}` has no {missing}",
            hint="check the filter or query that produced it",
            code="EmptyTable",
        )
    plain = {
        name: simplify_column(column.reset_index(drop=True))
        for name, column in (levels | columns).items()
    }
    return pd.DataFrame(plain).set_axis(frame.index)


def expose_inputs(frame: pd.DataFrame, names: Collection[str]) -> pd.DataFrame:
    """Return the frame with the inputs that are nested or have an untrimmed name as columns."""
    frame = frame.rename(
        columns={old: new for new, old in match_names(frame.columns, names).items()}
    )
    lacking = [name for name in names if name not in frame]
    outer = {
        key: frame[key].tolist()
        for key in frame.columns
        if any(one.startswith(f"{key}.") for one in lacking)
    }
    for name in lacking:
        values = find_column(outer, name) or []
        if any(one is not ABSENT for one in values):
            frame[name] = pd.Series(fill_absent(values), frame.index, dtype=object)
    return frame.drop(columns=[key for key in outer if key not in names])


def _advise_conversion(value: object) -> str:
    if isinstance(value, pd.Series):
        return "select a row with `df.iloc[[0]]`, or convert a column with `to_frame()`"
    if isinstance(value, Mapping) and all(map(pd.api.types.is_scalar, value.values())):
        return "convert a record with `pandas.DataFrame([record])`"
    return "convert it with `pandas.DataFrame(...)`"


def to_arrow_table(table: Any, names: Sequence[str] = ()) -> pa.Table:
    """Convert a Polars or Arrow table. If Polars has all the `names`, only those are computed."""
    if not hasattr(table, "lazy"):
        return pa.table(table)
    query = table.lazy()
    has_names = names and set(names) <= set(query.collect_schema().names())
    frame = (query.select(names) if has_names else query).collect()
    return pa.table(frame.with_columns(map(narrow_integers, frame.get_columns())))


def narrow_integers(series: Any) -> Any:
    """Return a Polars series without 128-bit integers, which Arrow lacks. Long IDs become text."""
    if str(series.dtype) not in {"Int128", "UInt128"}:
        return series
    narrow = series.cast(int, strict=False)
    return narrow if narrow.null_count() == series.null_count() else series.cast(str)


def _read_arrow(table: Any, argument: str) -> pd.DataFrame:
    whole = to_arrow_table(table)
    _name_columns(whole.column_names, argument)
    decoded = [decode_column(column) for column in whole.columns]
    plain = pa.table(decoded, names=whole.column_names, metadata=whole.schema.metadata)
    frame: pd.DataFrame = plain.to_pandas(integer_object_nulls=True, date_as_object=False)
    return frame


def decode_column(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return a column with a plain type, without dictionaries or views."""
    if pa.types.is_dictionary(column.type) and pa.types.is_string_view(column.type.value_type):
        # Polars writes categories in this form, which Arrow cannot decode in one step.
        column = column.cast(pa.dictionary(column.type.index_type, pa.string()))
    return simplify_type(column)


def _name_columns(labels: Sequence[object], argument: str) -> list[str]:
    if nested := [label for label in labels if isinstance(label, tuple)]:
        raise InvalidInputError(
            f"`{argument}` has column names with several levels, such as {nested[0]!r}",
            hint="give each column one name, for example with `df.columns ="
            " df.columns.map('_'.join)`",
            code="NestedColumnNames",
        )
    names = [str(label) for label in labels]
    if repeated := [name for name, count in Counter(names).items() if count > 1]:
        raise InvalidInputError(
            f"`{argument}` has several columns named {', '.join(map(repr, repeated))}",
            hint="rename or drop the duplicates",
            code="DuplicateColumn",
        )
    return names


def simplify_column(column: "pd.Series[Any]") -> "pd.Series[Any]":
    """Replace categorical, nullable, sparse and Arrow types with the default ones of pandas."""
    kind = column.dtype
    if isinstance(kind, pd.SparseDtype):
        return simplify_column(pd.Series(column.to_numpy()))
    if isinstance(kind, _RANGES):
        return simplify_column(column.astype("category"))
    if isinstance(kind, pd.CategoricalDtype):
        known = kind.categories
        if isinstance(known.dtype, _RANGES):
            # Decoding first would turn `(0, 10]` into `(0.0, 10.0]` if any value is missing.
            known = pd.Index([str(one) for one in known], dtype="string")
        values = pd.array(known.to_numpy()) if known.dtype.kind in "iub" else known.array
        return simplify_column(pd.Series(values.take(column.cat.codes.to_numpy(), allow_fill=True)))
    if isinstance(kind, pd.StringDtype):
        return column.astype(object).where(column.notna(), None).infer_objects()
    if isinstance(kind, pd.ArrowDtype) or hasattr(kind, "numpy_dtype"):
        cells = decode_column(pa.table({"cells": column})["cells"])
        plain: pd.Series[Any] = cells.to_pandas(integer_object_nulls=True, date_as_object=False)
        return plain
    return column.where(column.notna(), None) if kind == "object" else column
