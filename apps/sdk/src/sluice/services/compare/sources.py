"""Collects the columns of a comparison from files, DataFrames and arrays."""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from glob import iglob
from itertools import combinations
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from pydantic import ValidationError
from sluice_base.text import Option, Text
from sluice_components.errors import SourceError
from sluice_components.ingest.source_file import find_files
from sluice_components.table.batches import iter_batches
from sluice_components.table.cells import NumberEvidence, clean_text
from sluice_components.table.declared import has_text
from sluice_components.table.file import TableFile
from sluice_components.table.format import MISSING_WORDS, FileType, TableFormat
from sluice_components.table.layout import respell_header
from sluice_components.table.read import choose_type, find_filled_rows
from sluice_components.table.stream import iter_pieces
from sluice_package.portable.problems import format_names

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Classes, Column, count_separators
from sluice.services.compare.options import NUMERIC, REQUIRED
from sluice.services.tables.frames import decode_column, is_table, narrow_integers, to_arrow_table

_DATABASE_NULL: Final = "\\N"
"""What MySQL, PostgreSQL and Snowflake export for a missing value."""
_SHARED_ROWS: Final = 0.5
"""Two indexes with this share of common values are taken to identify the same rows."""

_EVIDENCE_ROWS: Final = 256
_FIRST_ROWS: Final = 2**12


def is_source(data: object) -> bool:
    """Return whether a value has named columns."""
    return is_table(data) or isinstance(data, str | os.PathLike | Mapping)


def name_segments(given: Any) -> dict[str, Any]:
    """Return the column name or the values of each segment column."""
    if isinstance(given, Mapping | pd.DataFrame):
        return {str(name): values for name, values in given.items()}
    if is_table(given):
        table = to_arrow_table(given)
        return dict(zip(table.column_names, table.columns, strict=True))
    names = [given] if isinstance(given, str) else () if given is None else given
    if isinstance(names, list | tuple) and all(isinstance(one, str) for one in names):
        return {name: name for name in names}
    return {str(getattr(given, "name", "") or "segment"): given}


def read_columns(
    data: Any, given: Mapping[str, tuple[str, Any]], source: Mapping[str, Any]
) -> dict[str, Column]:
    """Return columns of equal length.

    Args:
        data: A path, an in-memory table or None.
        given: For each key, a name for messages, and a column of `data` or an array.
        source: The format options.
    """
    stated = parse_format(source)
    locate: Callable[[int], str] = _locate_row
    in_text: list[str] = []
    files: list[TableFile] = []
    names = list(dict.fromkeys(one for _, one in given.values() if isinstance(one, str)))
    if isinstance(data, str | os.PathLike) and names:
        files = list_files(os.fspath(data))
        texts = [
            one for key, (_, one) in given.items() if key not in NUMERIC and isinstance(one, str)
        ]
        table, locate = (
            read_files(files, stated, names, texts),
            partial(_locate_line, files, stated, names),
        )
        named = {name: _simplify(name, table[name]) for name in names}
        if _are_text(files, stated):
            in_text = [key for key, (_, one) in given.items() if isinstance(one, str)]
    else:
        if is_table(data) and not isinstance(data, pd.DataFrame):
            data = to_arrow_table(data, names)
        named = {name: to_cells(name, _select(data, name)) for name in names}
    selected = [data[name] for name in names] if isinstance(data, Mapping) else [data]
    _require_same_order([*selected, *(one for _, one in given.values())])
    columns = {
        key: Column(name=one, cells=named[one], format=stated, locate=locate)
        if isinstance(one, str)
        else Column(name=name, cells=to_cells(name, one), format=stated, locate=_locate_row)
        for key, (name, one) in given.items()
    }
    for key in (key for key in NUMERIC if key in columns and columns[key].holds_text):
        if pc.any(is_null := pc.equal(cells := columns[key].cells, _DATABASE_NULL)).as_py():
            columns[key] = replace(columns[key], cells=pc.if_else(is_null, None, cells))
    _require_rows(columns.values())
    if files and "missing" not in source:
        _refuse_missing_class(files, [columns[key] for key in REQUIRED], names)
    found = count_separators(columns[key] for key in in_text if key in {*NUMERIC, "weight"})
    return columns | {key: replace(columns[key], table_numbers=found) for key in in_text}


def read_inputs(
    data: Any, names: Sequence[str], used: Sequence[str], stated: TableFormat
) -> dict[str, Column]:
    """Return further columns, for the rows that `read_columns` returns for the `used` ones."""
    if isinstance(data, str | os.PathLike):
        files = list_files(os.fspath(data))
        data = read_files(files, stated, [*dict.fromkeys((*used, *names))], used)
        if used and all(data[one].null_count for one in used):
            data = data.filter(find_filled_rows(data.select(used)))
    elif is_table(data) and not isinstance(data, pd.DataFrame):
        data = to_arrow_table(data, names)
    columns = {}
    for name in names:
        with suppress(InvalidInputError):  # such as a column of lists
            cells = to_cells(name, _select(data, name))
            columns[name] = Column(name=name, cells=cells, format=stated, locate=_locate_row)
    return columns


def _refuse_missing_class(
    files: Sequence[TableFile], columns: Sequence[Column], names: Collection[str]
) -> None:
    """Reject a word such as NA among named classes, if it is both a label and a prediction."""
    label, *models = columns
    lacking = [one.name for one in models if one.cells.null_count and one.name in names]
    if not (lacking and label.cells.null_count and label.name in names):
        return
    if label.is_numeric or Classes(label).is_ordered:
        return
    read = list(dict.fromkeys((label.name, *lacking)))
    table = read_files(files, label.format.model_copy(update={"missing": ()}), read, read)
    labels, *predictions = (set(table[one].unique().to_pylist()) for one in (label.name, *lacking))
    for word in MISSING_WORDS:
        if word in labels and any(word in one for one in predictions):
            raise InvalidInputError(
                f"{word!r} in {label.name!r} and in the predictions can be a class or a missing"
                " value",
                hint=Text(
                    "use {--source missing=} if it is a class, or else {}",
                    Option("--source", f"missing={word}"),
                ),
                code="InvalidValue",
            )


def _locate_row(row: int) -> str:
    return f"position {row}"


def parse_format(source: Mapping[str, Any]) -> TableFormat:
    """Return the format that the `source` options state."""
    lists = {
        key: [word.strip(" \"'") for word in value.strip("[]").split(",")]
        for key in ("header", "missing")
        if isinstance(value := source.get(key), str)
    }
    try:
        return TableFormat.model_validate({**source, **lists})
    except ValidationError as error:
        first = error.errors()[0]
        problem = first["msg"].removeprefix("Value error, ")
        if first["type"] == "extra_forbidden":
            problem = f"unknown option; use {', '.join(TableFormat.model_fields)}"
        where = "".join(f" {key}" for key in first["loc"][:1])
        raise InvalidInputError(
            Text("{--source}{}: {}", where, problem), code="InvalidOptions"
        ) from None


def _select(data: Any, name: str) -> Any:
    if not (is_table(data) or isinstance(data, Mapping)):
        raise InvalidInputError(
            f"{name!r} is the name of a column, but `data` is not a table",
            hint="pass a DataFrame or a path as the first argument, or pass the values themselves",
            code="NotATable",
        )
    known = data.column_names if isinstance(data, pa.Table) else list(data)
    if isinstance(data, pd.DataFrame) and name not in known and name in data.index.names:
        return data.index.get_level_values(name)
    if name in (spelled := respell_header(list(map(str, known)), [name])):
        name = known[spelled.index(name)]
    if known.count(name) > 1:
        raise InvalidInputError(
            f"`data` has several columns named {name!r}", code="DuplicateColumn"
        )
    if name not in known:
        listed = format_names(list(map(str, known)))
        raise InvalidInputError(
            f"`data` has no column {name!r}; it has {listed}", code="UnknownColumn"
        )
    return data[name]


def to_cells(name: str, values: Any) -> pa.ChunkedArray:
    """Return an array or a series as a column."""
    shape = getattr(values, "shape", (len(values),) if hasattr(values, "__len__") else ())
    if shape[1:] == (1,):
        values = (values if np.ma.isMaskedArray(values) else np.asarray(values))[:, 0]
    elif len(shape) != 1 or isinstance(values, set | Mapping):
        raise InvalidInputError(
            f"`{name}` must be a column name or one value for each row, not"
            f" {type(values).__name__} with the shape {tuple(shape)}",
            hint="pass `predict(X)`, or `predict_proba(X)[:, 1]` for two classes",
            code="InvalidValue",
        )
    if not isinstance(values, pa.Array | pa.ChunkedArray):
        values = _to_arrow(values)
    cells = values if isinstance(values, pa.ChunkedArray) else pa.chunked_array([values])
    return clean_text(_simplify(name, cells), ())


def _to_arrow(values: Any) -> Any:
    if hasattr(values, "to_arrow"):
        return narrow_integers(values).to_arrow()
    if not isinstance(values, pd.Series | pd.Index | pd.api.extensions.ExtensionArray | np.ndarray):
        values = np.asarray(values) if hasattr(values, "__array__") else list(values)
    kind = getattr(values, "dtype", None)
    if isinstance(kind, pd.DatetimeTZDtype):
        local = pa.array(pd.DatetimeIndex(values).tz_localize(None).to_numpy(), from_pandas=True)
        return local.cast(pa.timestamp(kind.unit, "UTC")) if str(kind.tz) == "UTC" else local
    if isinstance(kind, pd.CategoricalDtype):
        kind = kind.categories.dtype
    if not isinstance(kind, pd.IntervalDtype | pd.PeriodDtype):
        with suppress(pa.ArrowException, OverflowError, TypeError):  # such as mixed types
            return pa.array(values, from_pandas=True)
    return pa.array(pd.Series(values).astype("string"))


def _simplify(name: str, cells: pa.ChunkedArray) -> pa.ChunkedArray:
    cells = decode_column(cells)
    if pa.types.is_nested(cells.type) or not has_text(cells.type):
        raise InvalidInputError(
            f"column {name!r} has the unsupported type {cells.type}",
            hint="use one number, text or time for each row",
            code="UnsupportedColumnType",
        )
    if pa.types.is_floating(cells.type) and pc.any(is_nan := pc.is_nan(cells)).as_py():
        return pc.if_else(is_nan, None, cells)
    return cells


def _require_same_order(given: Sequence[Any]) -> None:
    """Rows are matched by position, whereas users of pandas may expect a match by index."""
    indexes = [one.index for one in given if isinstance(one, pd.Series | pd.DataFrame)]
    for first, second in combinations(indexes, 2):
        if len(first) != len(second) or first.equals(second):
            continue
        # A default index identifies no rows, and overlaps that of any random split.
        is_default = any(one.equals(pd.RangeIndex(len(one))) for one in (first, second))
        if first.isin(second).mean() >= (1 if is_default else _SHARED_ROWS):
            raise InvalidInputError(
                "two of the arguments have the same index values in a different order",
                hint="align them with `reindex()`, or match them by position with `to_numpy()`",
                code="InvalidValue",
            )


def _require_rows(columns: Collection[Column]) -> None:
    if len({len(one.cells) for one in columns}) > 1:
        lengths = ", ".join(f"{one.name} has {len(one.cells):,}" for one in columns)
        raise InvalidInputError(
            f"the columns have different numbers of rows: {lengths}", code="InvalidValue"
        )
    for one in columns:
        if one.cells.null_count == len(one.cells):
            raise InvalidInputError(f"column {one.name!r} has no values", code="EmptyTable")


def list_files(address: str) -> list[TableFile]:
    """Return a file, the files of a folder, or the matches of a pattern."""
    try:
        return find_files(os.path.expanduser(address))  # noqa: PTH111 - it may be a URL
    except pa.ArrowInvalid:  # Arrow takes a relative path such as 2026-03-01T10:00.csv for a URL
        if not (Path(address).exists() or any(iglob(address))):  # noqa: PTH207 - any pattern
            raise SourceError(f"{address}: file not found", code="FileNotFound") from None
        return find_files(str(Path(address).absolute()))
    except SourceError as error:
        if error.code != "FileNotFound":
            raise
        raise SourceError(error.problem, code=error.code) from None  # its hint is for projects


def _are_text(files: Sequence[TableFile], stated: TableFormat) -> bool:
    """Return whether the files store their numbers as text."""
    return all(choose_type(one, stated) is FileType.CSV for one in files)


def read_files(
    files: Sequence[TableFile], stated: TableFormat, names: Sequence[str], texts: Collection[str]
) -> pa.Table:
    """Return the rows that have a value in any of the columns. `texts` never become numbers.

    The first of the names is that of the labels.

    Line numbers are not kept, which saves memory.
    """
    if stated == TableFormat() and _are_text(files, stated):
        with suppress(pa.ArrowInvalid):  # the general reader handles or reports all other cases
            return pa.concat_tables(map(_drop_empty, _iter_plain(files, stated, names, texts)))
    return pa.concat_tables(_drop_empty(one.table) for one in iter_batches(files, stated, names))


def _locate_line(
    files: Sequence[TableFile], stated: TableFormat, names: Sequence[str], row: int
) -> str:
    """Return the file and line of a row, by reading the files again."""
    for batch in iter_batches(files, stated, names):
        lines = batch.line[find_filled_rows(batch.table)]
        if row < len(lines):
            return f"{batch.names[batch.file[0]]}:{lines[row]}"
        row -= len(lines)
    return files[-1].name


def _drop_empty(table: pa.Table) -> pa.Table:
    return (
        table.filter(find_filled_rows(table))
        if all(one.null_count for one in table.columns)
        else table
    )


def _iter_plain(
    files: Sequence[TableFile], stated: TableFormat, names: Sequence[str], texts: Collection[str]
) -> Iterator[pa.Table]:
    """Convert the columns that begin with plain fractions at once, because their text is large."""
    numbers = None
    for piece in (one for file in files for one in iter_pieces(file, stated, names, ())):
        if numbers is None:
            numbers = {
                one for one in names if one not in texts and _has_fractions(piece[one], stated)
            }
            if names[0] in numbers and _may_be_codes(piece[names[0]]):
                numbers.clear()
        yield pa.table(
            {
                one: _parse(piece[one], stated)
                if one in numbers
                else clean_text(piece[one], stated.missing)
                for one in names
            }
        )


def _may_be_codes(labels: pa.ChunkedArray) -> bool:
    """Codes such as `1.1` and `1.10` repeat often, and only their text tells them apart."""
    first = labels[:_FIRST_ROWS]
    return 2 * len(first.unique()) <= len(first)


def _parse(text: pa.ChunkedArray, stated: TableFormat) -> pa.ChunkedArray:
    with suppress(pa.ArrowInvalid):
        return text.cast(pa.float64())
    return clean_text(text, stated.missing).cast(pa.float64())


def _has_fractions(text: pa.ChunkedArray, stated: TableFormat) -> bool:
    """Return whether the first cells have fractions whose point cannot separate thousands."""
    text = text[:_FIRST_ROWS]
    with suppress(pa.ArrowInvalid):
        numbers = _parse(text, stated)
        fractions = text.filter(pc.greater(numbers, pc.floor(numbers)))
        return NumberEvidence.count(fractions[:_EVIDENCE_ROWS]).point > 0
    return False
