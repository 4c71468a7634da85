"""Loads a sample with pandas, as the model's own code would, without Sluice's conversions."""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from sluice_components.table.file import TableFile, decode_stream, explain_encoding, open_content
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.layout import BLANKS
from sluice_components.table.read import choose_type, open_table

Loaded: TypeAlias = "dict[str, pd.Series[Any]]"
PANDAS_MISSING: Final = frozenset(
    {"", "NA", "N/A", "n/a", "<NA>", "#NA", "#N/A", "#N/A N/A", "None", "NULL", "null"}
    | {sign + word for sign in ("", "-") for word in ("NaN", "nan", "1.#IND", "1.#QNAN")}
)
"""The strings that `read_csv` reads as missing. Source: pandas, `read_csv`, `na_values`."""
_CATEGORIES: Final = b"sluice.categories"
"""Field metadata with numeric categories, which Parquet stores as plain numbers."""


def read_with_pandas(
    files: Sequence[TableFile],
    stated: TableFormat,
    missing: Mapping[str, Collection[str]],
    texts: Collection[str],
    rows: int,
) -> "Loaded | None":
    """Return the columns of CSV or Parquet files, or None if pandas does not find these rows.

    Args:
        files: The files of the sample.
        stated: Their layout.
        missing: The columns to read, each with the strings that mean a missing value in CSV.
        texts: The CSV columns that are strings even if they look like numbers.
        rows: The number of rows that Sluice has read.
    """
    try:
        parts = [
            _read_csv(file, stated, missing, texts)
            if choose_type(file, stated) is FileType.CSV
            else _read_parquet(file, missing)
            for file in files
        ]
        frame = pd.concat(parts, ignore_index=True)
    except (ValueError, TypeError, pa.ArrowException):
        return None
    if len(frame) != rows:
        frame = frame.dropna(how="all", ignore_index=True)
    return {name: frame[name] for name in missing if name in frame} if len(frame) == rows else None


def keep_categories(table: pa.Table) -> pa.Table:
    """Return the table with the metadata from which `read_with_pandas` restores its categories."""
    fields = list(table.schema)
    for place, field in enumerate(fields):
        if pa.types.is_dictionary(field.type):
            values = table[place].combine_chunks().dictionary
            if pa.types.is_integer(values.type) or pa.types.is_floating(values.type):
                kept = json.dumps([values.to_pylist(), bool(field.type.ordered)])
                fields[place] = field.with_metadata({_CATEGORIES: kept})
    return pa.table(table.columns, schema=pa.schema(fields))


def list_lost_categories(file: TableFile) -> Iterator[str]:
    """Yield the columns that were pandas categories, but that Parquet stores as plain values."""
    with file.open() as stream:
        schema = pq.read_schema(stream)
    plain = {field.name for field in schema if not pa.types.is_dictionary(field.type)}
    for one in (schema.pandas_metadata or {}).get("columns", ()):
        if one.get("pandas_type") == "categorical" and one.get("name") in plain:
            yield one["name"]


def _read_csv(
    file: TableFile,
    stated: TableFormat,
    missing: Mapping[str, Collection[str]],
    texts: Collection[str],
) -> pd.DataFrame:
    layout = open_table(file, stated, list(missing)).layout
    assert layout is not None
    wanted = {" ".join(name.split()): name for name in missing}
    names = [wanted.get(name, f"\0{place}") for place, name in enumerate(layout.names)]
    with explain_encoding(file, layout.encoding), open_content(file) as content:
        return pd.read_csv(
            decode_stream(content, layout.encoding),
            sep=r"\s+" if layout.separator == BLANKS else layout.separator,
            skiprows=layout.first_line,
            names=names,
            index_col=False,
            dtype=dict.fromkeys(texts, "str"),
            keep_default_na=False,
            na_values={name: sorted(missing.get(name, {""})) for name in names},
            low_memory=False,
        )


def _read_parquet(file: TableFile, names: Collection[str]) -> pd.DataFrame:
    with file.open() as stream:
        stored = [field for field in pq.read_schema(stream) if field.name in names]
        frame = pd.read_parquet(stream, columns=[field.name for field in stored])
    for field in stored:
        if kept := (field.metadata or {}).get(_CATEGORIES):
            frame[field.name] = frame[field.name].astype(pd.CategoricalDtype(*json.loads(kept)))
    return frame.reset_index([one for one in frame.index.names if one and one not in frame])
