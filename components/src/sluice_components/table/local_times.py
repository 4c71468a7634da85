"""Find the UTC offsets of a time column, so that its days can begin at local midnight."""

from contextlib import suppress
from typing import Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_package.portable.time_text import NAMED_ZONE

from sluice_components.table.times import split_zones

_OFFSET: Final = (
    r":[0-9.,]+ ?(?:[AP]M ?)?(?:UTC|GMT)?"
    r"(?P<sign>[-+])(?P<hours>[0-9]{1,2}?):?(?P<minutes>[0-9]{2})?\s*$"
)
OFFSETS_KEY: Final = "offsets"
"""The entry of a table's `attrs` with the nonzero result of `find_latest_offset` by column."""
_UTC: Final = frozenset({None, "UTC", "Etc/UTC", "+00:00"})
_SAMPLE_ROWS: Final = 2**10
_QUARTER_HOUR: Final = 900
"""Clocks change only at multiples of this many seconds."""
_FARTHEST: Final = 2**32
"""pandas cannot convert times near the years 1 and 9999."""


def find_offsets(
    cells: pa.ChunkedArray, times: NDArray[np.float64], timezone: str | None
) -> NDArray[np.float64]:
    """Return the seconds by which each cell's local time is ahead of UTC.

    Args:
        cells: The column as it was read.
        times: Its cells in seconds since 1970, or NaN.
        timezone: The zone of the cells that state none, or that state UTC.
    """
    own = getattr(cells.type, "tz", None)
    offsets = _find_zone_offsets(times, timezone if own in _UTC else own)
    if not pa.types.is_string(cells.type):
        return offsets
    if _has_match(cells, _OFFSET):
        written = _read_offsets(cells)
        offsets = np.where(written == 0, offsets, written)
    for zone, local in split_zones(cells) if _has_match(cells, NAMED_ZONE) else ():
        offsets = np.where(local.is_valid(), _find_zone_offsets(times, zone), offsets)
    return offsets


def find_latest_offset(cells: pa.ChunkedArray, times: pa.ChunkedArray) -> float:
    """Return the offset that the latest cell states, given the cells as timestamps in UTC."""
    if times.null_count == len(times):
        return 0.0
    numbers = times.cast(pa.timestamp("us")).cast(pa.int64())
    place = pc.index(numbers, latest := pc.max(numbers)).as_py()
    return float(find_offsets(cells.slice(place, 1), np.array([latest.as_py() / 1e6]), None)[0])


def _find_zone_offsets(times: NDArray[np.float64], zone: str | None) -> NDArray[np.float64]:
    if zone:
        seconds = np.nan_to_num(times).clip(-_FARTHEST, _FARTHEST).astype(np.int64)
        places, quarters = pd.factorize(seconds // _QUARTER_HOUR)
        utc = pd.to_datetime(quarters * _QUARTER_HOUR, unit="s")
        with suppress(KeyError, ValueError):  # a file can name an unknown zone
            local = utc.tz_localize("UTC").tz_convert(zone).tz_localize(None)
            return np.asarray((local - utc).total_seconds().to_numpy()[places])
    return np.zeros(len(times))


def _has_match(text: pa.ChunkedArray, pattern: str) -> bool:
    samples = (one[:: max(len(text) // _SAMPLE_ROWS, 1)] for one in text.chunks)
    return any(pc.any(pc.match_substring_regex(one, pattern)).as_py() for one in samples)


def _read_offsets(text: pa.ChunkedArray) -> NDArray[np.float64]:
    sign, hours, minutes = pc.extract_regex(text, _OFFSET).flatten()
    hours, minutes = (pc.utf8_lpad(one, 1, "0").cast(pa.float64()) for one in (hours, minutes))
    seconds: NDArray[np.float64] = np.nan_to_num(
        3600 * np.asarray(hours) + 60 * np.asarray(minutes)
    )
    is_behind = np.asarray(pc.equal(sign, "-").fill_null(fill_value=False))
    return np.where(is_behind, -seconds, seconds)
