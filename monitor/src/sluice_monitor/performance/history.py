"""Sums by the time of the answers, in bounded memory: the older a window, the longer it is.

Unlike inputs, labels come in any order, so windows lie on a fixed grid of time.
"""

from datetime import UTC, datetime
from math import isclose
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict
from sluice_operator.api.modelmonitor import MAX_POINTS, Measurement
from sluice_package.correlation import PERIODS, count_periods, find_starts, measure_correlation
from sluice_package.shares import Floats
from sluice_package.variation import DAY, HOUR

from sluice_monitor.arrays import Array

WIDTHS: Final = {1: 0, 10: 10, 60: 60, 600: 600, HOUR: HOUR, DAY: 2 * DAY}
"""Seconds of a window, and the age from which on windows are so long."""
MAX_DAYS: Final = 100
"""Days without a row do not count."""
MIN_ROWS: Final = 100
"""Fewer are not judged, and make no point of their own."""
FIRST_SECOND: Final = datetime(1000, 1, 1, tzinfo=UTC).timestamp()
LAST_SECOND: Final = datetime(9999, 1, 1, tzinfo=UTC).timestamp()
ROUNDING: Final = 1e-6
INTERVAL_ERRORS: Final = 1.645
"""Standard errors to either side of a 90 % interval."""


class History(BaseModel):
    """Windows, newest first.

    Shapes: starts, ends: (windows,); sums: (windows, columns), of which the first counts rows.
    """

    model_config = ConfigDict(frozen=True)

    starts: Array = np.zeros(0)
    """When the first row of each was answered."""
    ends: Array = np.zeros(0)
    sums: Array = np.zeros((0, 1))

    @property
    def rows(self) -> Floats:
        """Of each window."""
        return self.sums[:, 0]

    def add(self, times: Floats, sums: Floats) -> "History":
        """With some more sums, each of one moment."""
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
        """Without what a clock that was far ahead has written: it would stay the newest."""
        return self.select(self.starts <= now + DAY)

    def select(self, windows: NDArray[Any] | slice) -> "History":
        """Some of the windows."""
        starts, ends = self.starts[windows], self.ends[windows]
        return History(starts=starts, ends=ends, sums=self.sums[windows])

    def select_latest(self, rows: float) -> "History":
        """The fewest of the newest windows that hold so many rows, or all."""
        return self.select(slice(np.searchsorted(np.cumsum(self.rows), rows) + 1))

    def merge(self, firsts: NDArray[np.intp]) -> "History":
        """Each of these windows together with those that follow it."""
        return History(
            starts=np.minimum.reduceat(self.starts, firsts),
            ends=np.maximum.reduceat(self.ends, firsts),
            sums=np.add.reduceat(self.sums, firsts),
        )

    def merge_to_points(self) -> "History":
        """Windows for a plot: of one length where they have enough rows, and oldest first."""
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
        """Independent hours and days in the first window, in the first two, and so on."""
        return count_periods(self.starts, self.rows, self.ends - self.starts)

    def measure_correlations(self, totals: Floats, squares: Floats) -> Floats:
        """Within hours and within days; a change in the newest of them is not yet usual.

        Shapes: totals, squares: (windows, scores); result: (periods, scores).
        """
        found = []
        for period in PERIODS:
            slots = self.starts // period.seconds
            fits = (slots == self.ends // period.seconds) & (slots < slots[0])
            sets = (self.starts[fits], self.rows[fits], totals[fits], squares[fits])
            found.append(measure_correlation(period, *sets))
        # hours are kept for two days, which may have been calm; they vary no less than days
        return np.maximum(found, found[-1])

    def to_measurements(
        self, values: Floats, lower: Floats, upper: Floats
    ) -> tuple[Measurement, ...]:
        """One for each window; values that are all the same tell no interval."""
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
