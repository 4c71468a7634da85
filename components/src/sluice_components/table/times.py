"""Dates and timestamps outside the years 1 to 9999, which Python and Arrow cannot format."""

from decimal import Decimal
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

ZONE_PATTERN: Final = r"[ T][0-9:.,]+ ?(?:Z|UTC|GMT|[-+][0-9]{1,2}(?::?[0-9]{2})?)$"
"""Matches the text of a timestamp that has a time zone."""
_FIRST, _END = -62_135_596_800, 253_402_300_800
"""The starts of the years 1 and 10000, in seconds since 1970."""
_ZONED: Final = (94_694_400, _END - 86_400)
"""Before 1973, some offsets had seconds, which Arrow omits. The last day may end in 10000."""
_PER_SECOND: Final = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
_UNIT_DIGITS: Final = {"s": 0, "ms": 3, "us": 6, "ns": 9}
_DAY_SECONDS: Final = 86_400


class FarTime(str):
    """The text of a date or timestamp that Python's types cannot hold."""

    __slots__ = ()


def is_time(kind: pa.DataType) -> bool:
    """Return whether the type is a date or a timestamp."""
    return bool(pa.types.is_timestamp(kind) or pa.types.is_date(kind))


def to_ticks(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return the integers that a temporal column stores."""
    is_narrow = column.type.bit_width == pa.int32().bit_width
    return column.cast(pa.int32() if is_narrow else pa.int64()).cast(pa.int64())


def drop_far_times(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Replace infinite times, and those outside the years 1 to 9999, with null."""
    is_near = _is_between(column, _FIRST, _END)
    return column if pc.all(is_near).as_py() is not False else pc.if_else(is_near, column, None)


def has_far_times(column: pa.ChunkedArray) -> bool:
    """Return whether a time is infinite, or outside the years 1 to 9999."""
    return bool(drop_far_times(column).null_count > column.null_count)


def to_safe_zone(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Convert zoned timestamps to UTC if some cannot be written exactly in their own zone."""
    if getattr(column.type, "tz", None) and pc.all(_is_between(column, *_ZONED)).as_py() is False:
        return column.cast(pa.timestamp(column.type.unit, "UTC"))
    return column


def format_times(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format dates or timestamps. Far ones are written as PostgreSQL writes them."""
    near = drop_far_times(column)
    texts = to_safe_zone(near).cast(pa.string())
    if near.null_count == column.null_count:
        return texts
    ticks = pc.if_else(near.is_null(), to_ticks(column), None).to_pylist()
    far = [None if tick is None else format_far(tick, column.type) for tick in ticks]
    return pc.coalesce(texts, pa.array(far, pa.string()))


def format_durations(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format durations in ISO 8601. Arrow writes a number without its unit."""
    ticks, digits = column.cast(pa.int64()).to_pylist(), _UNIT_DIGITS[column.type.unit]
    texts = [None if one is None else f"PT{Decimal(one).scaleb(-digits):f}S" for one in ticks]
    return pa.chunked_array([texts], pa.string())


def _find_unit(kind: pa.DataType) -> str:
    return "D" if kind == pa.date32() else getattr(kind, "unit", "ms")


def _is_between(column: pa.ChunkedArray, first: int, end: int) -> pa.ChunkedArray:
    unit, ticks = _find_unit(column.type), to_ticks(column)
    if unit == "D":
        least, most = first // _DAY_SECONDS, end // _DAY_SECONDS - 1
    else:
        least, most = first * _PER_SECOND[unit], end * _PER_SECOND[unit] - 1
    largest = 2**63 - 2  # the next value means infinity
    return pc.and_(
        pc.greater_equal(ticks, max(least, -largest)), pc.less_equal(ticks, min(most, largest))
    )


def format_far(tick: int, kind: pa.DataType) -> str:
    """Format the stored integer of a far date or timestamp."""
    if abs(tick) >= 2 ** (kind.bit_width - 1) - 1:  # how DuckDB and PostgreSQL store infinity
        return "infinity" if tick > 0 else "-infinity"
    text = str(np.array(tick).astype(f"datetime64[{_find_unit(kind)}]")).replace("T", " ")
    cut = text.index("-", 1)
    year, rest = int(text[:cut]), text[cut:] + ("Z" if getattr(kind, "tz", None) else "")
    return f"{year}{rest}" if year > 0 else f"{1 - year:04}{rest} BC"
