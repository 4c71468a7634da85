"""Cycles of live traffic that the package does not know of. Pure.

Training data are a mixture of all hours and days, so a share that follows a cycle swings to both
sides of its value in training. A fault or a trend stays on one side. So a swing is learned as usual
only once the share has swung to the other side.
"""

from typing import Final, Self

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.shares import Deviations, Floats
from sluice_package.variation import DAY, HOUR, SCALES, find_scales, measure_excess

from sluice_monitor.arrays import Array

MIN_SWING_SECONDS: Final = HOUR
"""What turns sooner is no cycle of days or weeks."""
HALF_LIFE_SECONDS: Final = 180 * DAY
"""Of a swing that does not come again."""
_DILUTION: Final = np.minimum(1, 2 * SCALES / SCALES[:, None])[:, :, None]
"""How much a stretch of one scale shows of a swing of another."""


class Cycles(BaseModel):
    """Shapes: swings, peaks: (scales, shares); sides, seconds: (shares,)."""

    model_config = ConfigDict(frozen=True, use_attribute_docstrings=True)

    swings: Array
    """Greatest deviations that are usual."""
    peaks: Array
    """Greatest deviations of the swing that is under way."""
    sides: Array
    """Where it goes: 1, -1, or 0 before the first."""
    seconds: Array
    """How long it has lasted."""

    @classmethod
    def start(cls, shares: int) -> Self:
        """None is known."""
        zeros = np.zeros((len(SCALES), shares))
        return cls(swings=zeros, peaks=zeros, sides=zeros[0], seconds=zeros[0])

    def update(self, found: Deviations, durations: Floats, passed: float) -> "Cycles":
        """With the deviations of the stretches that end now, the shortest first."""
        excess = measure_excess(found) * np.sign(found.angles)
        if not (excess.any() or self.sides.any()):
            return self
        latest = np.sign(excess[(excess != 0).argmax(axis=0), np.arange(excess.shape[1])])
        sides = np.where(latest != 0, latest, self.sides)
        has_turned = sides != self.sides
        ended = self.peaks * (has_turned & (self.seconds + passed >= MIN_SWING_SECONDS))
        faded = self.swings * 0.5 ** (passed / HALF_LIFE_SECONDS)
        peaks = self.peaks * ~has_turned
        np.maximum.at(peaks, find_scales(durations), excess * sides)
        return Cycles(
            swings=np.maximum(faded, (_DILUTION * ended).max(axis=1)),
            peaks=peaks,
            sides=sides,
            seconds=(self.seconds + passed) * ~has_turned,
        )

    def discard_swing(self) -> "Cycles":
        """The swing that is under way is not to be learned."""
        return self.model_copy(update={"peaks": np.zeros_like(self.peaks)})
