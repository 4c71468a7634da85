"""The event times of a set of rows, as a few quantiles that can be merged."""

from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple, TypeAlias

import numpy as np

from sluice_package.arrays import Values
from sluice_package.variation import DAY

LEVELS: Final = np.linspace(0, 1, 17)
MAX_GAP_SECONDS: Final = 4 * DAY
"""A long weekend. Times that lie further from the others can be outliers."""
GAP_FACTOR: Final = 8
"""Sparse data may have gaps of this many times the median gap."""
EventTimes: TypeAlias = tuple[int, ...]
"""Ascending quantiles in seconds since the epoch, or empty if no row has a time."""


class EventPeriod(NamedTuple):
    """The time that most rows of a set fall into, in seconds since the epoch."""

    first: float
    last: float


def measure_event_times(values: Values) -> EventTimes:
    """Return the quantiles of a timestamp column, rounded down to the minute."""
    if isinstance(values, np.ndarray) and values.dtype.kind == "M":
        times = values[~np.isnat(values)].astype("datetime64[s]")
    else:
        import pandas as pd  # noqa: PLC0415 - compiled models are served without it

        times = pd.DatetimeIndex(values).dropna().to_numpy("datetime64[s]")
    seconds = times.astype(np.int64)
    if not seconds.size:
        return ()
    return tuple(map(int, np.quantile(seconds // 60 * 60, LEVELS, method="nearest")))


def merge_event_times(*parts: tuple[EventTimes, int]) -> EventTimes:
    """Approximate the quantiles of several sets, each given with its number of rows."""
    points = sorted((time, rows / len(times)) for times, rows in parts for time in times)
    if not points:
        return ()
    below = np.cumsum([weight for _, weight in points])
    return tuple(points[place][0] for place in np.searchsorted(below, LEVELS * below[-1]))


def find_event_period(times: EventTimes) -> EventPeriod | None:
    """Return the longest run of quantiles without a large gap, so that stray dates do not count."""
    if not times:
        return None
    gaps = [later - earlier for earlier, later in pairwise(times)]
    limit = max(MAX_GAP_SECONDS, GAP_FACTOR * median(gaps or [0]))
    cuts = [0, *(place for place, gap in enumerate(gaps, 1) if gap > limit), len(times)]
    start, end = max(pairwise(cuts), key=lambda run: run[1] - run[0])
    return EventPeriod(times[start], times[end - 1])
