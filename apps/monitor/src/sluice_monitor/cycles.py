"""Learns cycles in live traffic that the package does not describe. Performs no I/O.

Training data mixes all hours and days, so a cyclic share swings to both sides of its training
value. A fault or a trend stays on one side. Swings therefore count as usual only in a column with
proven deviations on both sides, and each swing counts only after it has reversed.
"""

from typing import Final, Self

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.shares import Deviations, Floats
from sluice_package.variation import DAY, HOUR, SCALES, find_scales, measure_excess

from sluice_monitor.arrays import Array

MIN_SWING_SECONDS: Final = HOUR
"""A swing that reverses sooner is not a daily or weekly cycle."""
HALF_LIFE_SECONDS: Final = 180 * DAY
"""The half-life of a swing that does not recur."""
_DILUTION: Final = np.minimum(1, 2 * SCALES / SCALES[:, None])[:, :, None]
"""The fraction of a swing at one scale that is visible in a stretch of another scale."""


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
