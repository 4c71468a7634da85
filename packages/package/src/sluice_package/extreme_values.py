"""Finds out whether a failed prediction was caused by an extreme or unseen input value.

The limits in this module never reject a value that the model can predict. They only select the
suspects after a failure. See docs/internals/serving-design.md.
"""

import json
from bisect import bisect_left
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

import numpy as np

from sluice_package.arrays import find_missing
from sluice_package.buckets import bucket_middle
from sluice_package.portable.columns import Array, Columns
from sluice_package.portable.problems import RequestProblem
from sluice_package.profile import Profile
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.sketch import CategorySketch, NumberSketch

FACTOR: Final = 100
"""A number is extreme if its magnitude is over this many times the largest one in training."""
DEFAULT_LIMIT: Final = 1e15
"""The largest ordinary magnitude in a column whose training values are unknown or all zero."""
TINY: Final = 1e-30
"""Dividing by a smaller magnitude can overflow a 32-bit float."""
ORDINARY_DAYS: Final = ("1900-01-01", "2099-12-31")
"""Timestamps in this period are never extreme. The training data can extend it."""
_ORDINARY_DAY: Final = "2020-01-15"
_SHOWN_LENGTH: Final = 60
_TEXT: Final = "is too far outside the training data for the model to predict (ExtremeValue)"


class _Suspects(NamedTuple):
    """The extreme or unseen values of one column."""

    mask: Array
    substitute: Any
    """An ordinary value of the column."""


class ExtremeValueFinder:
    """Diagnoses the failed predictions of one model."""

    def __init__(self, inputs: Schema, profile: Profile) -> None:
        self._inputs, self._profile = inputs, profile

    def find(
        self, columns: Columns, can_predict: Callable[[Columns], bool]
    ) -> RequestProblem | None:
        """Return the first value that causes the failure, or None if the model is at fault.

        The problem omits the value, which can be personal or come from a feature view.

        Args:
            columns: Validated inputs on which the model has failed.
            can_predict: Runs the model, and returns whether it succeeded.
        """
        suspects = self._list_suspects(columns)
        if not suspects or not can_predict(_substitute(columns, suspects)):
            return None
        rows = np.flatnonzero(np.any([one.mask for one in suspects.values()], axis=0))
        while half := len(rows) // 2:
            is_sound = can_predict({name: one[rows[:half]] for name, one in columns.items()})
            rows = rows[half:] if is_sound else rows[:half]
        row = {name: one[rows] for name, one in columns.items()}
        suspects = self._list_suspects(row)
        names = list(suspects)

        def fails_with_first(count: int) -> bool:
            return not can_predict(_substitute(row, {n: suspects[n] for n in names[count:]}))

        count = bisect_left(range(len(names) + 1), x=True, key=fails_with_first)
        if not 0 < count <= len(names):  # the model does not fail consistently
            return None
        field = names[count - 1]
        return RequestProblem(field=field, text=_TEXT, code="ExtremeValue", row=int(rows[0]))

    def find_unseen(
        self, columns: Columns, can_predict: Callable[[Columns], bool], *, is_anonymous: bool
    ) -> str:
        """Return the condition on an input that causes a failure, or "" if none is found.

        The suspects are categories and missing values that the training data lacks. A category is
        named only if the contract lists it, or if the request is about no known person.
        """
        public = (one for one in self._inputs.columns if not one.personal)
        found = {one: self._inspect_unseen(one, columns[one.name]) for one in public}
        unseen = {column: one for column, one in found.items() if one and one.mask.any()}
        suspects = [(column.name, one) for column, one in unseen.items()]

        def works_without_first(count: int) -> bool:
            return not suspects or can_predict(_substitute(columns, dict(suspects[:count])))

        count = bisect_left(range(len(suspects) + 1), x=True, key=works_without_first)
        if not 0 < count <= len(suspects):
            return ""
        column = [*unseen][count - 1]
        values = columns[column.name][unseen[column].mask]
        if find_missing(values).all():
            return f"{column.name} is missing"
        first, is_single = str(values[0]), (values == values[0]).all()
        if is_single and (is_anonymous or first in (column.categories or ())):
            return f"{column.name} = {json.dumps(first[:_SHOWN_LENGTH], ensure_ascii=False)}"
        return f"{column.name} has a new value"

    def _inspect_unseen(self, column: Column, values: Array) -> _Suspects | None:
        sketch = self._profile.columns.get(column.name)
        if isinstance(sketch, NumberSketch) and not sketch.missing and sketch.maximum is not None:
            return _Suspects(find_missing(values), sketch.maximum)
        if column.type is not ColumnType.STRING or not isinstance(sketch, CategorySketch):
            return None
        if sketch.overflow or not (seen := sketch.categories):
            return None
        is_new = np.array([one not in seen for one in values.tolist()], dtype=bool)
        mask = np.where(find_missing(values), not sketch.missing, is_new)
        return _Suspects(mask, max(seen, key=seen.__getitem__))

    def _list_suspects(self, columns: Columns) -> dict[str, _Suspects]:
        found = {one.name: self._inspect(one, columns[one.name]) for one in self._inputs.columns}
        return {name: one for name, one in found.items() if one and one.mask.any()}

    def _inspect(self, column: Column, values: Array) -> _Suspects | None:
        sketch = self._profile.columns.get(column.name)
        if column.type is ColumnType.TIMESTAMP:
            days = sketch.categories if isinstance(sketch, CategorySketch) else {}
            return _inspect_times(values, days)
        if column.type in {ColumnType.INTEGER, ColumnType.FLOAT}:
            numbers = sketch if isinstance(sketch, NumberSketch) else NumberSketch()
            return _inspect_numbers(values, numbers)
        return None


def _inspect_numbers(values: Array, sketch: NumberSketch) -> _Suspects:
    largest = max(sketch.minimum or 0.0, sketch.maximum or 0.0, key=abs)
    sizes = np.abs(values.astype(np.float64))
    mask = sizes > (FACTOR * abs(largest) or DEFAULT_LIMIT)
    if (tiny := (sizes > 0) & (sizes < TINY)).any():
        trained = (abs(bucket_middle(key, sketch.precision)) for key in sketch.buckets if key)
        mask |= tiny & (sizes < min(trained, default=1.0) / FACTOR)
    return _Suspects(mask, largest)


def _inspect_times(values: Array, trained: Mapping[str, int]) -> _Suspects:
    days, ordinary = values.astype("datetime64[D]"), [*ORDINARY_DAYS, *trained]
    mask = (days < np.datetime64(min(ordinary))) | (days > np.datetime64(max(ordinary)))
    return _Suspects(mask, np.datetime64(max(trained, default=_ORDINARY_DAY)))


def _substitute(columns: Columns, suspects: Mapping[str, _Suspects]) -> Columns:
    """Return the columns with each suspect replaced by an ordinary value."""
    changed = {name: columns[name].copy() for name in suspects}
    for name, (mask, substitute) in suspects.items():
        changed[name][mask] = substitute
    return {**columns, **changed}
