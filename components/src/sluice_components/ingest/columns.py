"""Converts the columns of a source to the types of the contract."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_package.schema import Column, ColumnType

from sluice_components.credentials import strip_login
from sluice_components.dataset import find_dtype
from sluice_components.ingest.source_file import join_address
from sluice_components.project.config import UNREADABLE
from sluice_components.project.source import Source
from sluice_components.table.convert import convert_without_doubt
from sluice_components.table.format import TableFormat
from sluice_components.table.local_times import OFFSETS_KEY, find_latest_offset
from sluice_components.table.spellings import Facts, observe_column

Contract = Mapping[str, Column]
Columns = dict[str, pa.ChunkedArray]

_QUOTED: Final = re.compile(r'^"(.+)"$')


def find_column(contract: Contract, name: str) -> Column:
    """Return a column of the contract. Other columns, such as join keys, are text."""
    return contract.get(name) or Column(name=name, type=ColumnType.STRING)


def convert_columns(
    columns: Columns,
    contract: Contract,
    where: str,
    formats: Mapping[str, TableFormat],
    stored: Mapping[str, str] | None = None,
    *,
    facts: Facts | None = None,
) -> pd.DataFrame:
    """Convert columns to the contract's types, given the format of each.

    Each column is removed from `columns` as it is converted, to avoid holding two copies.
    Messages use the names in `stored`, if the source has other names than the contract.
    `facts` receives the spelling of each column that it does not have yet.
    """
    series, offsets = dict[str, "pd.Series[Any]"](), dict[str, float]()
    for name in tuple(columns):
        column, shown = find_column(contract, name), (stored or {}).get(name, name)
        if facts is not None and name not in facts:
            facts[name] = observe_column(columns[name], column.type, formats[name])
        found = convert_without_doubt(
            columns[name], column.type, f"{where}: the column {shown!r}", formats[name]
        )
        is_time = column.type is ColumnType.TIMESTAMP
        if is_time and (offset := find_latest_offset(columns[name], found.values)):
            offsets[name] = offset
        del columns[name]
        values = to_series(found.values, find_dtype(column, nullable=True))
        padded = find_padded_categories(column)
        series[name] = values.replace(padded) if padded else values
        if found.unreadable.null_count < len(found.unreadable):
            series[f"{UNREADABLE}{name}"] = to_series(found.unreadable, "str")
    frame = pd.DataFrame(series, copy=False)
    frame.attrs = {OFFSETS_KEY: offsets} if offsets else {}
    return frame


def find_padded_categories(column: Column) -> dict[str, str]:
    """Map trimmed text to the contract's categories that have surrounding spaces or quotes.

    Files with a space after each comma contain such categories, and clients send them that way.
    """
    stated = column.categories or ()
    read = {_QUOTED.sub(r"\1", text.strip()): text for text in stated}
    return {text: padded for text, padded in read.items() if text not in stated}


def name_source(source: Source, base: Path | str) -> str:
    """Return a source's address without its login, for messages."""
    return strip_login(join_address(base, source.path))


def to_series(values: pa.ChunkedArray, dtype: str) -> "pd.Series[Any]":
    """Convert typed cells to a series, without passing integers through floats."""
    series: pd.Series[Any] = values.to_pandas(types_mapper=_PANDAS_TYPES.get)
    return series.astype(pd.api.types.pandas_dtype(dtype))


_TEXT = pd.StringDtype(na_value=np.nan)
_PANDAS_TYPES = {
    pa.int64(): pd.Int64Dtype(),
    pa.bool_(): pd.BooleanDtype(),
    pa.string(): _TEXT,
    pa.large_string(): _TEXT,
}
