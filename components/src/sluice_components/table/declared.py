"""The type that a source declares for a column, where the Arrow type alone does not show it.

The declared type is an SQL type name in the metadata of the Arrow field. It lets a batch write a
UUID as a UUID, and a date column as dates although `infinity` has turned it into text.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc
from sluice_topics.metadata import ALL_METADATA

from sluice_components.table.arrow_types import build_decimal_type, to_text
from sluice_components.table.times import FarTime, is_time

CATEGORY: Final = "category"
"""The declared type of an enum or another user-defined type that is read as text."""
TEXT: Final = "text"
INVALID_TEXT: Final = "invalid text"
"""The declared type of text in which U+FFFD has replaced bytes that are not UTF-8."""
JSON_NUMBER: Final = "json number"
"""The declared type of JSON numbers that have more digits than a float holds."""
_KEY: Final = b"sluice.type"
_NAMES: Final = re.compile(
    r"numeric(\([0-9]{1,2},[0-9]{1,2}\))?|smallint|integer|bigint|real|double precision|boolean|"
    r"date|time(stamp)?(tz)?|interval|uuid|bytea|inet|cidr|macaddr|"
    rf"(int4|int8|num|ts|tstz|date)range|{CATEGORY}|{TEXT}|{INVALID_TEXT}|{JSON_NUMBER}"
)
"""The metadata comes from files and ends up in CREATE TABLE, so only these names are accepted."""

Declared = tuple[pa.ChunkedArray, str]
"""A column and its declared type."""


def declare_field(name: str, kind: pa.DataType, declared: str) -> pa.Field:
    """Build a field with a declared type, which may be empty."""
    return pa.field(name, kind, metadata={_KEY: declared} if declared else None)


def find_declared(field: pa.Field) -> str:
    """Return a field's declared type, or an empty string."""
    if field.type == pa.uuid():
        return "uuid"
    declared: str = (field.metadata or {}).get(_KEY, b"").decode(errors="replace")
    return declared if _NAMES.fullmatch(declared) else ""


def build_declared(values: Sequence[Any]) -> Declared | None:
    """Build a column of decimals, UUIDs, dates or zoned times. Return None for other values."""
    known = [value for value in values if value is not None]
    kinds = set(map(type, known))
    if FarTime in kinds:
        return _build_far_times(values)
    if kinds == {Decimal}:
        return build_decimals(values), "numeric"
    if kinds == {UUID}:
        return pa.chunked_array([[one and str(one) for one in values]], pa.string()), "uuid"
    if kinds == {date}:
        return pa.chunked_array([values], pa.date32()), "date"
    if kinds == {datetime} and all(value.tzinfo for value in known):
        # Arrow ignores the zones of Python objects if PYARROW_IGNORE_TIMEZONE is set.
        utc = [value and value.astimezone(UTC) for value in values]
        return pa.chunked_array([utc], pa.timestamp("us", "UTC")), "timestamptz"
    return None


def _build_far_times(values: Sequence[Any]) -> Declared | None:
    """Build a text column of times, or return None if the values have several types."""
    near = [None if isinstance(value, FarTime) else value for value in values]
    kinds = {type(value) for value in near if value is not None}
    if kinds not in ({date}, {datetime}):
        return None
    times, declared = build_declared(near) or (pa.chunked_array([near]), "timestamp")
    far = [str(value) if isinstance(value, FarTime) else None for value in values]
    return pc.coalesce(to_text(times), pa.array(far, pa.string())), declared


def build_decimals(values: Sequence[Decimal | None]) -> pa.ChunkedArray:
    """Build a decimal column. With NaN, infinity or more than 76 digits, it is text."""
    known = [value for value in values if value is not None]
    if all(value.is_finite() for value in known):
        scale = max([0, *(-int(value.as_tuple().exponent) for value in known)])
        whole = max([1, *(value.adjusted() + 1 for value in known)])
        if kind := build_decimal_type(whole + scale, scale):
            return pa.chunked_array([values], kind)
    return pa.chunked_array([[None if one is None else f"{one:f}" for one in values]], pa.string())


def has_varying_type(field: pa.Field) -> bool:
    """Return whether the type that `to_input` gives a column depends on its values."""
    return find_declared(field).startswith(("numeric", JSON_NUMBER))


def to_input(column: pa.ChunkedArray, declared: str) -> pa.ChunkedArray:
    """Reduce a column with a declared type to what models read: numbers, and times in UTC."""
    if declared == INVALID_TEXT:  # no model reads bytes
        return column.cast(pa.binary()) if pa.types.is_string(column.type) else column
    if declared == JSON_NUMBER:
        with suppress(pa.ArrowInvalid):  # later pages of an API may have text
            return to_text(column).cast(pa.float64())
    if declared.startswith("numeric") and not pa.types.is_floating(column.type):
        return _to_numbers(to_text(column))
    if declared and is_time(column.type):
        return column.cast(pa.timestamp("us"), safe=False)
    if declared and pa.types.is_floating(column.type):
        return pc.if_else(pc.is_nan(column), None, column)
    return column


def read_input(column: pa.ChunkedArray, field: pa.Field, timezone: str | None) -> pa.ChunkedArray:
    """Apply `to_input`. If the source has a time zone, mark the times that are not local."""
    cells = to_input(column, find_declared(field))
    is_instant = getattr(column.type, "tz", None) or field.name in ALL_METADATA
    if timezone and is_instant and pa.types.is_timestamp(cells.type):
        return cells.cast(pa.timestamp(cells.type.unit, "UTC"))
    return cells


def _to_numbers(text: pa.ChunkedArray) -> pa.ChunkedArray:
    finite = pc.if_else(pc.match_substring_regex(text, "^(NaN|-?Infinity)$"), None, text)
    has_fractions = pc.any(pc.match_substring(finite, ".")).as_py()
    with suppress(pa.ArrowInvalid):  # integers beyond 64 bits stay text
        return finite.cast(pa.float64() if has_fractions else pa.int64())
    return finite
