"""Stores the recent history of one column in bounded memory. Older windows hold more rows.

Source: Datar, Gionis, Indyk, Motwani, Maintaining stream statistics over sliding windows (2002).
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, Self

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.shares import Floats
from sluice_package.variation import DAY, to_duration

from sluice_monitor.arrays import Array

MAX_WINDOWS: Final = 24
MAX_AGE_SECONDS: Final = 35 * DAY
MIN_KEPT_ROWS: Final = 5000
"""This many rows are kept however old they are, for models with little traffic."""


class Stretches(NamedTuple):
    """Cumulative counts of the newest window, the newest two, and so on.

    Shapes: counts: (windows, bins); rows, seconds: (windows,).
    """

    counts: Floats
    rows: Floats
    seconds: Floats


class Windows(BaseModel):
    """Counts by window and bin, newest first."""

    model_config = ConfigDict(frozen=True)

    counts: Array
    ages: Array
    """For each window, the sum of its rows' ages in seconds and the sum of their squares."""
    end: float = 0
    """The time from which ages are measured."""

    @classmethod
    def start(cls, bins: int) -> Self:
        """Return an empty history."""
        return cls(counts=np.zeros((0, bins)), ages=np.zeros((0, 2)))

    def add(self, counts: Sequence[int], start: float, end: float) -> "Windows":
        """Add a non-empty window. If the clock was set back, the elapsed time counts as 0."""
        passed, length = max(end - self.end, 0), max(end - start, 0)
        rows, (total, squares) = self.counts.sum(axis=1), self.ages.T
        older = [total + rows * passed, squares + 2 * total * passed + rows * passed**2]
        newest = sum(counts) * np.array([length / 2, length**2 / 3])
        ages = np.vstack([newest, np.transpose(older)])
        return _compact(Windows(counts=np.vstack([counts, self.counts]), ages=ages, end=end))

    def keep(self, count: int) -> "Windows":
        """Return the newest `count` windows."""
        return Windows(counts=self.counts[:count], ages=self.ages[:count], end=self.end)

    @property
    def stretches(self) -> Stretches:
        """Return every time span that ends now."""
        counts = np.cumsum(self.counts, axis=0)
        rows = counts.sum(axis=1)
        mean, squares = np.cumsum(self.ages, axis=0).T / rows
        return Stretches(counts, rows, to_duration(squares - mean**2))


def _compact(windows: Windows) -> Windows:
    """Drop an expired window, or merge the pair that is smallest relative to newer windows."""
    rows = windows.counts.sum(axis=1)
    if windows.ages[-1, 0] / rows[-1] > MAX_AGE_SECONDS and rows[:-1].sum() >= MIN_KEPT_ROWS:
        return windows.keep(len(rows) - 1)
    if len(rows) <= MAX_WINDOWS:
        return windows
    older = 1 + np.argmin((rows[:-1] + rows[1:]) / np.cumsum(rows)[1:])
    starts = np.delete(np.arange(len(rows)), older)
    counts, ages = (np.add.reduceat(sums, starts) for sums in (windows.counts, windows.ages))
    return Windows(counts=counts, ages=ages, end=windows.end)
