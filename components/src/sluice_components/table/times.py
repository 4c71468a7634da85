"""Converts the many forms of times to UTC timestamps, even outside the years 1 to 9999.

Python and Arrow cannot format times outside those years.
"""

from collections.abc import Iterator
from datetime import timedelta
from decimal import Decimal
from typing import Any, Final
from zoneinfo import ZoneInfo

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.portable.number_text import PLAIN
from sluice_package.portable.time_text import (
    COMPACT_HOUR,
    NAMED_ZONE,
    SPREADSHEET_DAYS,
    SPREADSHEET_EPOCH,
    UNIX_RANGE,
    UNIX_UNITS,
    list_zones,
)

ZONE_PATTERN: Final = r"[ T][0-9:.,]+ ?(?:Z|UTC|GMT|[-+][0-9]{1,2}(?::?[0-9]{2})?)$"
"""Matches the text of a timestamp that has a time zone."""
_FIRST, _END = -62_135_596_800, 253_402_300_800
"""The starts of the years 1 and 10000, in seconds since 1970."""
_ZONED: Final = (94_694_400, _END - 86_400)
"""Before 1973, some offsets had seconds, which Arrow omits. The last day may end in 10000."""
_PER_SECOND: Final = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
_UNIT_DIGITS: Final = {"s": 0, "ms": 3, "us": 6, "ns": 9}
_DAY_SECONDS: Final = 86_400

_MICROSECOND: Final = timedelta(microseconds=1)
_LARGEST: Final = 9e18
"""Every number below this fits into 64 bits."""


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


def read_unix_times(text: pa.ChunkedArray, unit: int | None) -> pa.ChunkedArray:
    """Parse Unix times, with null for other cells. Without a unit, each cell's size shows it."""
    is_number = pc.match_substring_regex(text, PLAIN)
    if not pc.any(is_number).as_py():  # the usual case, which needs none of the arrays below
        return pa.chunked_array([pa.nulls(len(text), pa.timestamp("us"))])
    if unit is None:
        is_number = pc.and_not(is_number, pc.match_substring_regex(text, COMPACT_HOUR))
    floats = pc.if_else(is_number, text, None).cast(pa.float64()).to_numpy()
    units = np.full(len(text), unit) if unit else find_unix_units(floats)
    scaled = floats.clip(-_LARGEST, _LARGEST) * (10**6 / np.maximum(units, 1))
    is_valid = (units > 0) & (np.abs(floats) < _LARGEST) & (np.abs(scaled) < _LARGEST)
    # Floats cannot hold nanoseconds, so integers are converted exactly.
    is_whole = pc.match_substring_regex(text, "^-?[0-9]+$").fill_null(fill_value=False).to_numpy()
    ticks = pc.if_else(pa.array(is_whole & is_valid), text, "0").cast(pa.int64()).to_numpy()
    exact = ticks * np.maximum(10**6 // np.maximum(units, 1), 1) // np.maximum(units // 10**6, 1)
    micros = np.where(is_whole, exact, np.where(is_valid, scaled, 0).round().astype(np.int64))
    return drop_far_times(pa.chunked_array([pa.array(micros, pa.timestamp("us"), mask=~is_valid)]))


def read_day_numbers(text: pa.ChunkedArray) -> pa.ChunkedArray:
    """Parse the day numbers of spreadsheets as local times, with null for other cells."""
    days = pc.if_else(pc.match_substring_regex(text, PLAIN), text, None).cast(pa.float64())
    is_valid = (SPREADSHEET_DAYS[0] <= np.asarray(days)) & (np.asarray(days) < SPREADSHEET_DAYS[1])
    millis = np.rint((np.where(is_valid, days, 0) - SPREADSHEET_EPOCH) * 86_400_000)
    micros = millis.astype(np.int64) * 1000
    return pa.chunked_array([pa.array(micros, pa.timestamp("us"), mask=~is_valid)])


def split_zones(text: pa.ChunkedArray) -> Iterator[tuple[str, pa.ChunkedArray]]:
    """Yield each time zone that cells name, and their local times with null for other cells."""
    if not pc.any(pc.match_substring_regex(text, ":[0-9.]+ .*[A-Za-z]/")).as_py():
        return
    local, zones = pc.extract_regex(text, NAMED_ZONE).flatten()
    for zone in list_zones().intersection(zones.unique().to_pylist()):
        yield zone, pc.if_else(pc.equal(zones, zone), local, None)


def find_unix_units(numbers: Any) -> Any:
    """Return the ticks per second that the size of each number implies, or 0."""
    (first, end), units = UNIX_RANGE, list(UNIX_UNITS.values())
    return np.select([(first * one <= numbers) & (numbers < end * one) for one in units], units)


def to_utc(local: pa.ChunkedArray, timezone: str) -> pa.ChunkedArray:
    """Convert local times as Python does, so that a model server gets the same result.

    A time that a clock change repeats or skips gets the offset that applied before the change.
    """
    zone, local = ZoneInfo(timezone), drop_far_times(local)

    def find_offsets(times: Any) -> Any:
        offsets = ((zone.utcoffset(one) or timedelta()) // _MICROSECOND for one in times.tolist())
        return np.fromiter(offsets, np.int64, len(times))

    times = local.fill_null(0).to_numpy()
    days, places = np.unique(times.astype("datetime64[D]"), return_inverse=True)
    early, late = (find_offsets(days + np.timedelta64(at, "s")) for at in (0, 86_399))
    offsets, has_change = early[places], (early != late)[places]
    offsets[has_change] = find_offsets(times[has_change])
    # 9999-12-31 often stands for an open end, and must not become invalid.
    return pc.coalesce(
        drop_far_times(pc.subtract(local, pa.array(offsets, pa.duration("us")))), local
    )
