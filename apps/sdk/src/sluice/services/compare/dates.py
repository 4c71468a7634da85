"""Finds the time column of a comparison that names none. Rows of one day are not independent."""

import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.errors import CodedError
from sluice_base.text import Option, Text
from sluice_components.draft.names import is_quantity_name, is_time_name, split_words
from sluice_components.table.arrow_types import has_text, to_text
from sluice_components.table.cells import DateEvidence, NumberEvidence, clean_text, to_moments
from sluice_components.table.format import TableFormat
from sluice_components.table.stream import iter_pieces
from sluice_components.table.times import is_time
from sluice_package.portable.fields import fold_name

from sluice.errors import InvalidInputError
from sluice.services.compare.files import list_files
from sluice.services.compare.options import ROLES, CompareOptions
from sluice.services.compare.result import ComparisonResult
from sluice.services.compare.sources import is_source, parse_format, to_cells
from sluice.services.tables.frames import to_arrow_table

NO_TIME: Final = "none"
"""The value of `time` which states that the rows are independent of their dates."""
_PLAIN_NAMES: Final = frozenset({"date", "day", "time", "timestamp", "datetime", "ts", "ds", "dt"})
_OTHER_TIME: Final = re.compile(r"birth|born|dob|expir|export|extract|ingest|loaded", re.IGNORECASE)
_INDEX: Final = "index"
_SAMPLE_ROWS, _MOSTLY, _YEAR_DIGITS = 2**10, 0.9, 4
_CHOOSE: Final = Text(
    "name the column that has each row's time with {--time}, or use {} if there is none",
    Option("--time", NO_TIME),
)


def compare_by_date(
    data: Any, options: CompareOptions, compare: Callable[[CompareOptions], ComparisonResult]
) -> ComparisonResult:
    """Compare with the stated time column, or else with each one that the table seems to have.

    Raises:
        InvalidInputError: The verdict depends on which column is the time.
    """
    if isinstance(options.time, str) and options.time == NO_TIME:
        return compare(replace(options, time=None))
    if options.time is not None or not (found := _find_dates(data, options)):
        return compare(options)
    results = {
        name: _compare_with(replace(options, time=one), compare) for name, one in found.items()
    }
    if len({one.verdict for one in results.values()}) > 1:
        verdicts = ", ".join(f"{one.verdict} by {name!r}" for name, one in results.items())
        problem = f"the table has several dates, and the verdict is {verdicts}"
        raise InvalidInputError(problem, hint=_CHOOSE, code="InvalidTime")
    name, result = next(iter(results.items()))
    note = Text("The time of each row is read from {}. If that is wrong, {}.", repr(name), _CHOOSE)
    return replace(result, notes=(note, *result.notes))


def _compare_with(
    options: CompareOptions, compare: Callable[[CompareOptions], ComparisonResult]
) -> ComparisonResult:
    try:
        return compare(options)
    except InvalidInputError as error:
        if not (isinstance(options.time, str) and repr(options.time) in error.problem):
            raise
        hint = Text("{}; or {}", error.hint, _CHOOSE)
        raise InvalidInputError(error.problem, hint=hint, code=error.code) from None


def _find_dates(data: Any, options: CompareOptions) -> dict[str, Any]:
    """Return the name or the values of each column that may be the time of a row."""
    stated, found = parse_format(options.source), dict[str, Any]()
    given = (getattr(options, role) for role in ROLES if role != "group")
    used = {fold_name(one) for one in given if isinstance(one, str)}
    with suppress(
        CodedError, InvalidInputError
    ):  # the comparison reports whatever concerns its own columns
        for name, cells in iter_first_rows(data, stated):
            is_free = fold_name(name) not in used and not _OTHER_TIME.search(name)
            if is_free and _holds_dates(name, cells, stated):
                found[name] = name
    index = getattr(options.label if data is None else data, "index", None)
    if isinstance(index, pd.DatetimeIndex) and not _OTHER_TIME.search(str(index.name)):
        found.setdefault(str(index.name or _INDEX), index)
    return {name: one for name, one in found.items() if fold_name(name) in _PLAIN_NAMES} or found


def iter_first_rows(data: Any, stated: TableFormat) -> Iterator[tuple[str, pa.ChunkedArray]]:
    """Yield the name and the first cells of each column."""
    if isinstance(data, pd.DataFrame | Mapping):
        for name, values in ((key, one) for key, one in data.items() if isinstance(key, str)):
            with suppress(InvalidInputError, TypeError):  # such as a column of lists
                first = values.iloc if isinstance(values, pd.Series) else values
                yield name, to_cells(name, first[:_SAMPLE_ROWS])
        return
    table = pa.table({})
    if isinstance(data, str | os.PathLike):
        table = next(iter_pieces(list_files(os.fspath(data))[0], stated, ()), table)
    elif is_source(data):
        table = to_arrow_table(data.head(_SAMPLE_ROWS) if hasattr(data, "lazy") else data)
    yield from zip(table.column_names, table.slice(0, _SAMPLE_ROWS).columns, strict=True)


def _holds_dates(name: str, cells: pa.ChunkedArray, stated: TableFormat) -> bool:
    """Only the name shows that 1.2.10 or 45292 is a date, and not a version or an amount."""
    needed = _MOSTLY * max(len(cells), 1)
    if is_time(cells.type):
        return bool(len(cells) - cells.null_count >= needed)
    if not has_text(cells.type):
        return False
    text = clean_text(to_text(cells), stated.missing)
    signs = DateEvidence.count(text)
    is_named = (is_time_name(name) or fold_name(name) in _PLAIN_NAMES) and not is_quantity_name(
        name
    )
    if not (
        is_named or signs.year_first >= needed or pc.all(pc.match_substring(text, "/")).as_py()
    ):
        return False
    if NumberEvidence.count(text).numbers:  # short ones are years, durations or days of a month
        has_date_name = _PLAIN_NAMES.union(["at"]).intersection(split_words(name)[-1:])
        is_long = pc.greater(
            pc.utf8_length(pc.replace_substring_regex(text, r"\..*", "")), _YEAR_DIGITS
        )
        text = text.filter(is_long) if has_date_name else text[:0]
    times = to_moments(text, stated.dates or signs.order or "day-first", stated.last_year)
    return bool(len(times) - times.null_count >= needed)
