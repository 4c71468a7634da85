"""Stores the recent history of one column in bounded memory, and learns its cycles. No I/O.

Older windows hold more rows. Source: Datar, Gionis, Indyk, Motwani, Maintaining stream statistics
over sliding windows (2002).

`Cycles` learns the cycles in live traffic that the package does not describe. Training data mixes
all hours and days, so a cyclic share swings to both sides of its training value. A fault or a trend
stays on one side. Swings therefore count as usual only in a column with proven deviations on both
sides, and each swing counts only after it has reversed.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, Self

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.shares import Deviations, Floats
from sluice_package.variation import DAY, HOUR, SCALES, find_scales, measure_excess, to_duration

from sluice_monitor.arrays import Array

MAX_WINDOWS: Final = 24
MAX_AGE_SECONDS: Final = 35 * DAY
MIN_KEPT_ROWS: Final = 5000
"""This many rows are kept however old they are, for models with little traffic."""

MIN_SWING_SECONDS: Final = HOUR
"""A swing that reverses sooner is not a daily or weekly cycle."""
HALF_LIFE_SECONDS: Final = 180 * DAY
"""The half-life of a swing that does not recur."""
_DILUTION: Final = np.minimum(1, 2 * SCALES / SCALES[:, None])[:, :, None]
"""The fraction of a swing at one scale that is visible in a stretch of another scale."""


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


class Cycles(BaseModel):
    """The learned cycles of one column.

    Shapes: swings, peaks: (scales, shares); sides, seconds: (shares,).
    """

    model_config = ConfigDict(frozen=True)

    swings: Array
    """The largest deviations that have reversed."""
    peaks: Array
    """The largest signed deviations of the swings in progress."""
    sides: Array
    """The side of the last proven deviation: 1, -1, or 0 before the first."""
    seconds: Array
    """The time since a deviation was first proven on that side."""
    is_cyclic: bool = False

    @classmethod
    def start(cls, shares: int) -> Self:
        """Return the initial state, without any known cycle."""
        zeros = np.zeros((len(SCALES), shares))
        return cls(swings=zeros, peaks=zeros, sides=zeros[0], seconds=zeros[0])

    @property
    def usual(self) -> Floats:
        """Return the swings that do not count as drift."""
        return self.swings * self.is_cyclic

    def update(self, found: Deviations, durations: Floats, passed: float) -> "Cycles":
        """Update with the deviations of the stretches that end now, given shortest first."""
        excess = measure_excess(found) * np.sign(found.angles)
        if not (excess.any() or self.sides.any()):
            return self
        latest = np.sign(excess[(excess != 0).argmax(axis=0), np.arange(excess.shape[1])])
        sides = np.where(latest != 0, latest, self.sides)
        has_turned = (sides * self.sides < 0) & (self.seconds + passed >= MIN_SWING_SECONDS)
        present = _find_extremes(found, durations)
        is_back = present * self.peaks < 0
        faded = self.swings * 0.5 ** (passed / HALF_LIFE_SECONDS)
        return Cycles(
            swings=np.maximum(faded, (_DILUTION * np.abs(self.peaks) * is_back).max(axis=1)),
            peaks=np.where(is_back | (np.abs(present) > np.abs(self.peaks)), present, self.peaks),
            sides=sides,
            seconds=(self.seconds + passed) * (sides == self.sides),
            is_cyclic=self.is_cyclic or bool(has_turned.any()),
        )


def _find_extremes(found: Deviations, durations: Floats) -> Floats:
    """Return the deviation furthest beyond its standard error, by scale and share."""
    beyond = np.sign(found.angles) * np.maximum(np.abs(found.angles) - found.errors, 0)
    is_of_scale = find_scales(durations) == np.arange(len(SCALES))[:, None]
    by_scale = is_of_scale[:, :, None] * beyond
    highest, lowest = by_scale.max(axis=1), by_scale.min(axis=1)
    extremes: Floats = np.where(highest >= -lowest, highest, lowest)
    return extremes
