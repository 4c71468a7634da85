"""Chooses the column with the time at which each row would have been predicted."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

import numpy as np
import pyarrow.compute as pc
from sluice_package.portable.time_text import SPREADSHEET_DAYS, UNIX_UNITS
from sluice_package.schema import ColumnType

from sluice_components.draft.columns import find_date_flaw, find_time
from sluice_components.draft.names import (
    is_change_name,
    is_label_name,
    is_quantity_name,
    is_time_name,
    split_words,
)
from sluice_components.draft.sample import Sample
from sluice_components.errors import DataError
from sluice_components.table.convert import convert_column
from sluice_components.table.profile import ColumnProfile, TableProfile
from sluice_components.table.settle import ColumnEvidence
from sluice_components.table.times import find_unix_units

_CUTOFF: Final = re.compile(
    r"snapshot|cut_?off|as_?of|scored|scoring|predict|observation|ref(erence)?_?date", re.IGNORECASE
)
_ORIGIN: Final = re.compile(
    r"sign|join|regist|since|first|hire|member|account|customer|built|prev", re.IGNORECASE
)
_MOSTLY: Final = 0.95
_SHORT: Final = 0.25
"""Two times that differ by less than this share of the table's period belong to one process."""

_RECENT: Final = (1_262_304_000, 2_051_222_400)
"""From 2010 to 2034. Numbers that all lie in this range are times, even without such a name."""
_COMPACT: Final = (19_000_101, 21_001_231)
_LEAST_SPAN: Final = 86_400
_LEAST_VALUES: Final = 20


def choose_row_time(
    profile: TableProfile, stated: str | None, target: str | None, now: datetime, *, has_links: bool
) -> TableProfile:
    """Mark the stated column, a cutoff date, or the start of a process that has several times.

    Raises:
        DataError: The stated column does not have a time in every row.
    """
    complete = [
        c
        for c in profile.columns
        if c.type is ColumnType.TIMESTAMP and not c.missing and c.name != target
    ]
    names = [one.name for one in complete]
    if stated and stated not in names:
        raise DataError(
            f"--time: {stated!r} is not a column with a time in every row",
            hint=f"use {' or '.join(names)}"
            if names
            else "state its format with --source dates=PATTERN; write a quarter as its first day",
            code="MissingTimeColumn",
        )
    cutoff = next(filter(_CUTOFF.search, names), None) if has_links else None
    chosen = stated or cutoff or _find_start(Sample(profile), complete, target, now)
    return replace(
        profile,
        columns=tuple(
            replace(c, is_row_time=True) if c.name == chosen else c for c in profile.columns
        ),
    )


def _find_start(
    sample: Sample, columns: Sequence[ColumnProfile], target: str | None, now: datetime
) -> str | None:
    """Return a time that precedes the first one, as an admission precedes its discharge."""
    if (
        len(columns) <= 1
        or not (time := find_time(sample, target, now))
        or _CUTOFF.search(time.name)
    ):
        return None
    times: Any = sample.read(time)
    leads = {}
    for one in columns:
        if not (
            _ORIGIN.search(one.name) or is_change_name(one.name) or find_date_flaw(sample, one, now)
        ):
            lead = (times - sample.read(one)) / (times.max() - times.min())
            if (lead >= 0).mean() >= _MOSTLY and 0 < lead.median() < _SHORT:
                leads[one.name] = lead.median()
    return max(leads, key=leads.__getitem__, default=None)


def recognize_times(profile: TableProfile, target: str | None) -> TableProfile:
    """Return the profile with the type `timestamp` for the numeric columns that hold times."""
    sample, columns = Sample(profile), []
    for column in profile.columns:
        is_time = column.name != target and (_has_days(column) or _looks_like_time(sample, column))
        columns.append(_to_time(profile, column) if is_time else column)
    return replace(profile, columns=tuple(columns))


def _has_days(column: ColumnProfile) -> bool:
    """Return whether a column of dates has the day numbers of a spreadsheet."""
    first, end = SPREADSHEET_DAYS
    is_named = split_words(column.name)[-1:] in (["date"], ["day"], ["datetime"], ["timestamp"])
    is_in_range = first <= (column.minimum or 0) and (column.maximum or 0) < end
    return is_named and is_in_range and not is_quantity_name(column.name)


def _looks_like_time(sample: Sample, column: ColumnProfile) -> bool:
    is_named = is_time_name(column.name)
    is_text = column.is_category and column.example.isdecimal()  # Protobuf's JSON quotes integers
    if is_quantity_name(column.name) or not (is_text or (column.maximum or 0) >= _COMPACT[0]):
        return False
    numbers = sample.read_numbers(replace(column, type=ColumnType.FLOAT)).to_numpy()
    if not len(numbers := numbers[numbers > 0]):  # 0 and -1 mean that a time is not set
        return False
    if numbers.min() >= _COMPACT[0] and numbers.max() <= _COMPACT[1]:
        return is_named
    if is_label_name(column.name):
        return False
    units = find_unix_units(numbers)
    if is_named:
        return sample.profile.format.dates in UNIX_UNITS or bool((units > 0).mean() >= _MOSTLY)
    seconds = numbers / np.maximum(units, 1)
    is_recent = _RECENT[0] <= seconds.min() <= seconds.max() - _LEAST_SPAN <= _RECENT[1]
    return bool(is_recent) and column.distinct >= _LEAST_VALUES


def _to_time(profile: TableProfile, column: ColumnProfile) -> ColumnProfile:
    written = ColumnEvidence().settle(profile.format)
    found = convert_column(profile.sample[column.name], ColumnType.TIMESTAMP, column.name, written)
    odd = Counter(found.unreadable.drop_null().to_pylist())
    if len(odd) > max(2, (1 - _MOSTLY) * column.distinct) or not pc.count(found.values).as_py():
        return column
    return replace(
        column,
        type=ColumnType.TIMESTAMP,
        minimum=None,
        maximum=None,
        is_category=False,
        odd=tuple(odd.most_common(5)),
    )
