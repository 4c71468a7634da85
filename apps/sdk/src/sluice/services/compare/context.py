"""Finds and reads the columns that describe a row: its time, its group and its segments."""

import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_base.errors import CodedError
from sluice_base.text import Option, Text
from sluice_components.draft.names import is_quantity_name, is_time_name, split_words
from sluice_components.ranges import split_into_ranges
from sluice_components.table.cells import DateEvidence, NumberEvidence, clean_text, to_moments
from sluice_components.table.declared import has_text, to_text
from sluice_components.table.format import TableFormat
from sluice_components.table.local_times import find_offsets
from sluice_components.table.stream import iter_pieces
from sluice_components.table.times import is_time
from sluice_core.text import format_count
from sluice_judge.e_values import FloatArray
from sluice_judge.pairs.rows import Values
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_package.portable.fields import fold_name
from sluice_package.portable.time_text import SPREADSHEET_DAYS
from sluice_package.segments import MAX_VALUES, MISSING, OTHER, name_ranges

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Column, encode
from sluice.services.compare.options import ROLES, CompareOptions
from sluice.services.compare.predictions import to_texts
from sluice.services.compare.result import ComparisonResult
from sluice.services.compare.sources import is_source, list_files, parse_format, to_cells
from sluice.services.tables.frames import to_arrow_table

_SHORTER_THAN_DAY: Final = re.compile(
    r"hour|minute|sec|step|(^|_)(hr|min|ms)s?($|_)", re.IGNORECASE
)
_LAST_CLOCK_TIME, _HOUR_MINUTES, _FEWEST_CLOCK_HOURS = 2400, 60, 6
_YEARS: Final = (1800, 2200)
_CALENDAR: Final = (-62_135_596_800, 253_402_300_800)
"""The years 1 to 9999 in seconds since 1970."""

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


def read_times(column: Column, notes: list[str]) -> FloatArray:
    """Return local times in seconds since 1970, or NaN. Small numbers count days."""
    first, end = SPREADSHEET_DAYS
    are_numbers = column.is_numeric and not column.format.dates and np.nanmax(column.numbers) < end
    if not are_numbers or np.nanmin(column.numbers) >= first:
        if are_numbers:
            notes.append(f"The numbers in {column.name!r} are read as spreadsheet dates.")
        times = column.read_times()
        times = times + find_offsets(column.cells, times, column.format.timezone)
    elif _are_years(column):
        notes.append(f"The numbers in {column.name!r} are read as years. Each counts as one day.")
        starts = (column.numbers - 1970).astype("M8[Y]")
        times = (starts - np.datetime64(0, "s")) / np.timedelta64(1, "s")
    else:
        _require_day_numbers(column)
        notes.append(
            f"The numbers in {column.name!r} are read as days, and day 0 is shown as 1970-01-01."
        )
        times = column.numbers * DAY_SECONDS
    if (is_far := (times < _CALENDAR[0]) | (times >= _CALENDAR[1])).any():
        raise column.refuse_cell(int(is_far.argmax()), "a time in the years 1 to 9999")
    return times


def _are_years(column: Column) -> bool:
    is_named = re.search(r"year|(^|_)yr($|_)", column.name, re.IGNORECASE)
    is_within = _YEARS[0] <= np.nanmin(column.numbers) <= np.nanmax(column.numbers) <= _YEARS[1]
    return bool(is_named and is_within and not column.has_fractions)


def _require_day_numbers(column: Column) -> None:
    """Reject hours, seconds and row numbers, with which one day would count as many."""
    repeats = 2 * len(column.cells.unique()) <= len(column.cells) and not column.has_fractions
    is_named = re.search(r"day|date|week|month|year", column.name, re.IGNORECASE)
    is_shorter = _SHORTER_THAN_DAY.search(column.name) or _are_clock_times(column.numbers)
    if is_shorter or not (repeats or is_named):
        raise InvalidInputError(
            f"the numbers in {column.name!r} do not seem to be dates, Unix times or day numbers",
            hint=Text("convert them to one of these, or use {--source dates=unix-s} for seconds"),
            code="InvalidTime",
        )


def _are_clock_times(numbers: FloatArray) -> bool:
    """Return whether the numbers look like 1745 for 17:45. Day numbers also end in 60 to 99."""
    values = pd.unique(numbers[~np.isnan(numbers)])
    hours, minutes = np.divmod(values, 100)
    is_valid = values.max() <= _LAST_CLOCK_TIME and minutes.max() < _HOUR_MINUTES
    return bool(is_valid) and len(set(hours)) >= _FEWEST_CLOCK_HOURS


def read_groups(column: Column, notes: list[str]) -> NDArray[np.uint64]:
    """Return a number for each row's group, which does not depend on the order of the rows.

    As in a backtest, case and surrounding spaces do not distinguish groups.
    """
    codes, values = encode(column.cells)
    names = pc.utf8_lower(pc.utf8_trim_whitespace(values.cast(pa.string())))
    ranks = np.asarray(pc.rank(names, tiebreaker="dense"))
    if missing := column.cells.null_count:
        notes.append(
            f"{column.name!r} is empty in {format_count(missing, 'row')}, which count as one group."
        )
    elif ranks.max(initial=0) == len(codes):
        notes.append(f"No two rows have the same value in {column.name!r}, so it groups nothing.")
    numbers: NDArray[np.uint64] = np.append(np.uint64(len(values) + 1), ranks)
    return numbers[codes]


def read_segments(column: Column) -> Values:
    """Return each row's segment as training defines them: frequent values, or quartiles."""
    if column.is_numeric and any(
        len(one.unique().drop_null()) > MAX_VALUES for one in (column.sample, column.cells)
    ):
        places, bounds = split_into_ranges(pd.Series(column.numbers))
        ranges: NDArray[np.intp] = places.fillna(-1).to_numpy(np.intp)
        return to_texts([*name_ranges(bounds.tolist()), MISSING])[ranges]
    codes, texts, counts = column.categories
    frequent = sorted(range(1, len(texts)), key=lambda at: (-counts[at], texts[at]))[:MAX_VALUES]
    names = {0: MISSING} | {at: texts[at] for at in frequent}
    return to_texts([names.get(at, OTHER) for at in range(len(texts))])[codes]


def compare_by_date(
    data: Any, options: CompareOptions, compare: Callable[[CompareOptions], ComparisonResult]
) -> ComparisonResult:
    """Compare with the stated time column, or else with each one that the table seems to have.

    The time column matters because the rows of one day are not independent.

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
            if is_free and holds_dates(name, cells, stated):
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


def holds_dates(name: str, cells: pa.ChunkedArray, stated: TableFormat) -> bool:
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
