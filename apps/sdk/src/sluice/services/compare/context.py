"""Reads the columns that describe a row: its time, its group and its segments."""

import re
from typing import Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_base.text import Text
from sluice_components.ranges import split_into_ranges
from sluice_components.table.local_times import find_offsets
from sluice_core.text import format_count
from sluice_judge.e_values import FloatArray
from sluice_judge.pairs.rows import Values
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_package.portable.time_text import SPREADSHEET_DAYS
from sluice_package.segments import MAX_VALUES, MISSING, OTHER, name_ranges

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Column, encode
from sluice.services.compare.predictions import to_texts

_SHORTER_THAN_DAY: Final = re.compile(
    r"hour|minute|sec|step|(^|_)(hr|min|ms)s?($|_)", re.IGNORECASE
)
_LAST_CLOCK_TIME, _HOUR_MINUTES, _FEWEST_CLOCK_HOURS = 2400, 60, 6
_CALENDAR: Final = (-62_135_596_800, 253_402_300_800)
"""The years 1 to 9999 in seconds since 1970."""


def read_times(column: Column, notes: list[str]) -> FloatArray:
    """Return local times in seconds since 1970, or NaN. Small numbers count days."""
    first, end = SPREADSHEET_DAYS
    are_numbers = column.is_numeric and not column.format.dates and np.nanmax(column.numbers) < end
    if not are_numbers or np.nanmin(column.numbers) >= first:
        if are_numbers:
            notes.append(f"The numbers in {column.name!r} are read as spreadsheet dates.")
        times = column.read_times()
        times = times + find_offsets(column.cells, times, column.format.timezone)
    else:
        _require_day_numbers(column)
        notes.append(
            f"The numbers in {column.name!r} are read as days, and day 0 is shown as 1970-01-01."
        )
        times = column.numbers * DAY_SECONDS
    if (is_far := (times < _CALENDAR[0]) | (times >= _CALENDAR[1])).any():
        raise column.refuse_cell(int(is_far.argmax()), "a time in the years 1 to 9999")
    return times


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
