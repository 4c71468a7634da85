"""Stores sums by prediction time in bounded memory. Older windows are longer.

Unlike inputs, labels arrive in any order, so the windows lie on a fixed time grid.
"""

from datetime import UTC, datetime
from math import isclose
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict
from sluice_core.api.modelmonitor import MAX_POINTS, Measurement
from sluice_package.correlation import PERIODS, count_periods, find_starts, measure_correlation
from sluice_package.shares import Floats
from sluice_package.variation import DAY, HOUR

from sluice_monitor.arrays import Array

WIDTHS: Final = {1: 0, 10: 10, 60: 60, 600: 600, HOUR: HOUR, DAY: 2 * DAY}
"""Maps a window length in seconds to the age from which windows have that length."""
MAX_DAYS: Final = 100
"""The number of days to keep. Days without rows do not count."""
MIN_ROWS: Final = 100
"""The minimum number of rows for a test or for a separate point in a plot."""
FIRST_SECOND: Final = datetime(1000, 1, 1, tzinfo=UTC).timestamp()
LAST_SECOND: Final = datetime(9999, 1, 1, tzinfo=UTC).timestamp()
ROUNDING: Final = 1e-6
INTERVAL_ERRORS: Final = 1.645
"""Standard errors on each side of a 90% interval."""


class History(BaseModel):
    """Windows, newest first.

    Shapes: starts, ends: (windows,); sums: (windows, columns), of which the first counts rows.
    """

    model_config = ConfigDict(frozen=True)

    starts: Array = np.zeros(0)
    """When the first row of each window was predicted."""
    ends: Array = np.zeros(0)
    sums: Array = np.zeros((0, 1))

    @property
    def rows(self) -> Floats:
        """Return the number of rows in each window."""
        return self.sums[:, 0]

    def add(self, times: Floats, sums: Floats) -> "History":
        """Return the history with more sums, each at a single point in time."""
        times = np.clip(np.nan_to_num(times), 0, LAST_SECOND)
        starts, ends = np.append(self.starts, times), np.append(self.ends, times)
        sums = np.vstack([self.sums, sums]) if len(self.sums) else sums
        both = History(starts=starts, ends=ends, sums=sums).select(np.argsort(-starts))
        keys = np.floor(both.starts)
        for width, age in WIDTHS.items():
            slots = both.starts // width * width
            keys = np.where(slots + width + age <= ends.max(), slots, keys)
        merged = both.merge(find_starts(keys))
        days = find_starts(merged.starts // DAY)
        return merged.select(slice(days[MAX_DAYS])) if len(days) > MAX_DAYS else merged

    def discard_future(self, now: float) -> "History":
        """Drop windows written by a clock that was far ahead, which would stay the newest."""
        return self.select(self.starts <= now + DAY)

    def select(self, windows: NDArray[Any] | slice) -> "History":
        """Return the selected windows."""
        starts, ends = self.starts[windows], self.ends[windows]
        return History(starts=starts, ends=ends, sums=self.sums[windows])

    def select_latest(self, rows: float) -> "History":
        """Return just enough of the newest windows to hold `rows` rows, or all windows."""
        return self.select(slice(np.searchsorted(np.cumsum(self.rows), rows) + 1))

    def merge(self, firsts: NDArray[np.intp]) -> "History":
        """Merge each window in `firsts` with the following ones, up to the next in `firsts`."""
        return History(
            starts=np.minimum.reduceat(self.starts, firsts),
            ends=np.maximum.reduceat(self.ends, firsts),
            sums=np.add.reduceat(self.sums, firsts),
        )

    def merge_to_points(self) -> "History":
        """Return windows for a plot, oldest first, of equal length where they have enough rows."""
        if not len(self.rows):
            return self
        width = next((one for one in WIDTHS if np.ptp(self.ends) < one * MAX_POINTS), DAY)
        even = self.merge(find_starts(self.starts // width))
        total = np.cumsum(even.rows)
        firsts, before = [0], total - even.rows
        for place, rows in enumerate(before):
            if min(rows - before[firsts[-1]], total[-1] - rows) >= MIN_ROWS:
                firsts.append(place)
        return even.merge(np.array(firsts)).select(slice(MAX_POINTS - 1, None, -1))

    def count_periods(self) -> Floats:
        """Count the independent hours and days in the first window, the first two, and so on."""
        return count_periods(self.starts, self.rows, self.ends - self.starts)

    def measure_correlations(self, totals: Floats, squares: Floats) -> Floats:
        """Return the correlations within hours and days, excluding the newest of each.

        A change in the newest period does not count as usual variation yet.

        Shapes: totals, squares: (windows, scores); result: (periods, scores).
        """
        found = []
        for period in PERIODS:
            slots = self.starts // period.seconds
            fits = (slots == self.ends // period.seconds) & (slots < slots[0])
            sets = (self.starts[fits], self.rows[fits], totals[fits], squares[fits])
            found.append(measure_correlation(period, *sets))
        # hours are kept for only two days, which may have been calm; they vary at least as much as
        # days
        return np.maximum(found, found[-1])

    def to_measurements(
        self, values: Floats, lower: Floats, upper: Floats
    ) -> tuple[Measurement, ...]:
        """Return one measurement per window, without an interval if its values are all equal."""
        table = np.column_stack([self.ends, self.rows, values, lower, upper]).tolist()
        return tuple(
            Measurement(
                at=to_datetime(end),
                rows=round(rows),
                value=float(f"{value:.6g}"),
                lower=None if isclose(low, high, rel_tol=ROUNDING) else float(f"{low:.6g}"),
                upper=None if isclose(low, high, rel_tol=ROUNDING) else float(f"{high:.6g}"),
            )
            for end, rows, value, low, high in table
        )


def to_datetime(seconds: float) -> datetime:
    """Convert seconds since the epoch, clipped to the years that a status can hold."""
    return datetime.fromtimestamp(int(min(max(seconds, FIRST_SECOND), LAST_SECOND)), UTC)
