"""The normalized type of a column, and what its source declares beyond the Arrow type.

Types are normalized because Arrow has three for text alone. The declared type is an SQL type name
in the metadata of the Arrow field. It lets a batch write a UUID as a UUID, and a date column as
dates although `infinity` has turned it into text.
"""

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from math import prod
from typing import Any, Final
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc
from sluice_topics.metadata import ALL_METADATA

from sluice_components.table.cells import EXACT_FLOAT
from sluice_components.table.times import FarTime, drop_far_times, format_times, is_time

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

_DECIMALS: Final = ((38, pa.decimal128), (76, pa.decimal256))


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


def simplify_type(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Decode dictionaries and unify text types: pandas writes large strings, others views."""
    kind = column.type.value_type if pa.types.is_dictionary(column.type) else column.type
    if isinstance(kind, pa.BaseExtensionType):
        return _read_extension(column)
    if pa.types.is_float16(kind):  # Arrow cannot count values of this type
        return column.cast(pa.float32())
    if pa.types.is_decimal32(kind) or pa.types.is_decimal64(kind):  # few functions support them
        return column.cast(pa.decimal128(kind.precision, kind.scale))
    if pa.types.is_binary_view(kind):
        return column.cast(pa.binary())
    is_text = pa.types.is_large_string(kind) or pa.types.is_string_view(kind)
    return column.cast(pa.string() if is_text else kind)


def _read_extension(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Convert UUIDs to their usual text, tensors to lists, and other types to their storage."""
    if column.type == pa.uuid():
        texts = [None if value is None else str(value) for value in column.to_pylist()]
        return pa.chunked_array([texts], pa.string())
    if column.type == pa.bool8():
        return pa.chunked_array([column.to_pylist()], pa.bool_())
    stored = [chunk.storage for chunk in column.chunks]
    if isinstance(column.type, pa.FixedShapeTensorType) and stored and all(column.type.shape):
        return pa.chunked_array([_reshape(chunk, column.type.shape) for chunk in stored])
    return simplify_type(pa.chunked_array(stored, column.type.storage_type))


def _reshape(flat: pa.Array, shape: list[int]) -> pa.Array:
    """Convert the flat lists that store tensors to nested lists."""
    size = flat.type.list_size
    items = flat.values.slice(flat.offset * size, len(flat) * size)
    for length in reversed(shape[1:]):
        items = pa.FixedSizeListArray.from_arrays(items, length)
    return pa.FixedSizeListArray.from_arrays(items, size // prod(shape[1:]), mask=flat.is_null())


def has_text(kind: pa.DataType) -> bool:
    """Return whether values of this type can be written as text, unlike lists and bytes."""
    types = pa.types
    is_binary = types.is_binary(kind) or types.is_large_binary(kind) or types.is_binary_view(kind)
    return not (types.is_nested(kind) or is_binary or types.is_fixed_size_binary(kind))


def build_decimal_type(precision: int, scale: int) -> pa.DataType | None:
    """Return the decimal type with these digits, or None if Arrow has none."""
    fitting = (build for most, build in _DECIMALS if 0 <= scale <= precision <= most)
    return next((build(precision, scale) for build in fitting), None)


def join_types(found: Collection[pa.DataType]) -> pa.DataType:
    """Return a type that holds the values of all given types exactly, which may be text."""
    if len(found) == 1:
        return next(iter(found))
    if not found:
        return pa.string()
    if all(map(pa.types.is_decimal, found)):
        scale = max(kind.scale for kind in found)
        whole = max(kind.precision - kind.scale for kind in found)
        return build_decimal_type(whole + scale, scale) or pa.string()
    if all(map(pa.types.is_integer, found)) and pa.uint64() not in found:
        return pa.int64()
    if all(map(pa.types.is_timestamp, found)) and all(kind.tz for kind in found):
        units = {kind.unit for kind in found}
        return pa.timestamp(units.pop(), "UTC") if len(units) == 1 else pa.string()
    return pa.float64() if all(map(pa.types.is_floating, found)) else pa.string()


def to_text(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format cells as in a text file, with all digits and with no time for plain dates.

    Arrow writes the float 4006381333931 as `4.006381333931e+12`, and workbooks store every number
    as a float.
    """
    if pa.types.is_floating(column.type):
        return _write_floats(column)
    if pa.types.is_timestamp(column.type) and column.type.tz is None:
        return _write_moments(column)
    if pa.types.is_decimal(column.type):
        return _write_decimals(column)
    return format_times(column) if is_time(column.type) else column.cast(pa.string())


def _write_decimals(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format decimals without an exponent. Arrow writes a zero with 18 decimals as `0E-18`."""
    texts = column.cast(pa.string())
    if not pc.any(pc.match_substring(texts, "E")).as_py():
        return texts
    plain = [text and f"{Decimal(text):f}" for text in texts.to_pylist()]
    return pa.chunked_array([plain], pa.string())


def _write_floats(column: pa.ChunkedArray) -> pa.ChunkedArray:
    known = pc.if_else(pc.is_nan(column), None, column)
    is_whole = pc.and_(pc.equal(pc.floor(known), known), pc.less(pc.abs(known), EXACT_FLOAT))
    digits = pc.if_else(is_whole, known, None).cast(pa.int64()).cast(pa.string())
    return pc.coalesce(digits, known.cast(pa.string()))


def _write_moments(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if drop_far_times(column).null_count > column.null_count:
        return format_times(column)
    shorter: Any
    for kind in (pa.date32(), pa.timestamp("s")):
        shorter = column.cast(kind, safe=False)
        if pc.all(pc.equal(shorter.cast(column.type, safe=False), column)).as_py() is not False:
            return shorter.cast(pa.string())
    return column.cast(pa.string())
