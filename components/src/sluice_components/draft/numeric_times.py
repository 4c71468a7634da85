"""Detection of times that are written as numbers: Unix time, 20240131, or a spreadsheet's 45322."""

from collections import Counter
from dataclasses import replace
from typing import Final

import numpy as np
import pyarrow.compute as pc
from sluice_package.portable.time_text import SPREADSHEET_DAYS, UNIX_UNITS
from sluice_package.schema import ColumnType

from sluice_components.draft.names import is_label_name, is_quantity_name, is_time_name, split_words
from sluice_components.draft.sample import Sample
from sluice_components.table.clocks import find_unix_units
from sluice_components.table.convert import convert_column
from sluice_components.table.profile import ColumnProfile, TableProfile
from sluice_components.table.settle import ColumnEvidence

_RECENT: Final = (1_262_304_000, 2_051_222_400)
"""From 2010 to 2034. Numbers that all lie in this range are times, even without such a name."""
_COMPACT: Final = (19_000_101, 21_001_231)
_LEAST_SPAN: Final = 86_400
_LEAST_VALUES: Final = 20
_MOSTLY: Final = 0.95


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
