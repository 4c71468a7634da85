"""Reads the keys and the time of a request, in the form that the online store expects."""

from collections.abc import Mapping
from typing import Any

import numpy as np
from sluice_package.portable.columns import Array, Columns, count_rows
from sluice_package.portable.spelling import Spelling, find_spelling, has_lost_digits
from sluice_package.portable.table_parser import MAX_EXACT_INTEGER
from sluice_package.schema import Column, ColumnType
from sluice_package.views import PackagedViews

from sluice_serving.column_parser import InvalidValueError, parser_for
from sluice_serving.errors import RejectedRequestError, RequestProblem
from sluice_serving.request_parser import Inputs, read_extra_input

_TIME = Column(name="time", type=ColumnType.TIMESTAMP, nullable=True)


class LookupFields:
    """The key and time fields of one model."""

    def __init__(self, views: PackagedViews, spellings: Mapping[str, Any] | None) -> None:
        self._keys = [(key, find_spelling(spellings, key.name) or Spelling()) for key in views.keys]
        self._time = time = views.time
        self._parse_times = parser_for(
            _TIME, (), find_spelling(spellings, time.name) if time else None
        )

    def read_keys(self, tensors: Inputs, sent: Columns) -> dict[str, list[Any]]:
        """Return the values of each key as training read them, with None for a missing one.

        Raises:
            RejectedRequestError: An integer cannot be read exactly.
        """
        return {
            key.name: _read_key(key, spelling, tensors, sent[key.name])
            for key, spelling in self._keys
        }

    def read_times(self, tensors: Inputs, sent: Columns) -> list[int | None]:
        """Return each row's time in microseconds since 1970, or None where the client sent none.

        Raises:
            RejectedRequestError: A time is invalid, or there is not one time per row.
        """
        column, rows = self._time, count_rows(sent)
        if column is not None and column.name in sent:
            return to_microseconds(sent[column.name])
        if column is None or not (values := read_extra_input(tensors, column.name)):
            return [None] * rows
        if len(values) != rows:
            raise _reject(
                column, f"has {len(values)} rows, but the keys have {rows}", "LengthMismatch"
            )
        try:
            return to_microseconds(self._parse_times(list(values)))
        except InvalidValueError as error:
            raise RejectedRequestError([error.to_problem(column.name)]) from None


def _read_key(key: Column, spelling: Spelling, tensors: Inputs, values: Array) -> list[Any]:
    if key.type is ColumnType.TIMESTAMP:
        return to_microseconds(values)
    if key.type is ColumnType.STRING:
        return [(one.strip() or None) if isinstance(one, str) else None for one in values]
    listed: list[Any] = values.tolist()
    if key.type is ColumnType.INTEGER and (np.abs(values) > MAX_EXACT_INTEGER).any():
        # A nullable column is parsed as floats, which cannot hold every 64-bit ID.
        exact = spelling.read_all(read_extra_input(tensors, key.name), key.type)
        if any(map(has_lost_digits, exact)):
            raise _reject(key, "is too large for a float; send it as an integer", "Overflow")
        if len(exact) == len(values):
            listed = exact
        elif values.dtype.kind == "f":
            raise _reject(key, "is too large for a row without names; send objects", "Overflow")
    if values.dtype.kind != "f":
        return listed
    convert = bool if key.type is ColumnType.BOOLEAN else int
    return [
        None if gap else convert(one) for one, gap in zip(listed, np.isnan(values), strict=True)
    ]


def to_microseconds(times: Array) -> list[int | None]:
    """Return times in microseconds since 1970, with None for a missing one."""
    numbers = times.astype(np.int64).tolist()
    return [None if gap else one for one, gap in zip(numbers, np.isnat(times), strict=True)]


def _reject(column: Column, text: str, code: str) -> RejectedRequestError:
    return RejectedRequestError([RequestProblem(field=column.name, text=text, code=code)])
