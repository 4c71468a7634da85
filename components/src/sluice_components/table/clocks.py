"""Convert columns of Unix times, spreadsheet day numbers and local times to UTC."""

from collections.abc import Iterator
from datetime import timedelta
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

from sluice_components.table.times import drop_far_times

_MICROSECOND: Final = timedelta(microseconds=1)
_LARGEST: Final = 9e18
"""Every number below this fits into 64 bits."""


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
