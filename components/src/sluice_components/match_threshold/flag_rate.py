"""Compares the flag rates of two models on the same rows, and selects a threshold that matches.

See docs/internals/thresholds.md for measurements.
"""

from dataclasses import dataclass
from math import log
from typing import Final

import numpy as np
from numpy.typing import NDArray

from sluice_components.evaluation_report import MAX_FLAG_FACTOR, TunedThreshold

Mask = NDArray[np.bool_]

ENOUGH_FLAGS: Final = 1000
"""This many flags give the ratio to about 3%, so older rows would only hide drift."""
MIN_FLAGS: Final = 10
BAND: Final = (0.98, 1.05)
"""The accepted multiples of the champion's flag rate. Every retraining moves towards its own choice
within them, which counteracts drift along a chain of retrainings."""
_SHORTFALL_WEIGHT: Final = 2
"""A rollout tolerates 20% more flags, but only 10% less recall."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Flags:
    """One model's decisions on the compared rows."""

    is_flagged: Mask
    is_seen: Mask | None
    """Which rows the model was trained on, or None if that is unknown."""

    def estimate(self, rows: slice, bias: float) -> tuple[float, float]:
        """Return the least and the most flags that the model would give as many new rows."""
        flagged = self.is_flagged[rows]
        seen = (
            (0, flagged.sum()) if self.is_seen is None else ((flagged & self.is_seen[rows]).sum(),)
        )
        counts = [float(flagged.sum() - one + one / bias) for one in seen]
        return min(counts), max(counts)


def compare_flags(
    new: Flags, champion: Flags, bias: float, *, is_chronological: bool
) -> tuple[float, float] | None:
    """Return the range of the champion's flag rate over the new model's, or None without data.

    Args:
        new: The decisions at the new model's own threshold.
        champion: The champion's decisions on the same rows.
        bias: `TunedThreshold.bias` of the new model. It is applied to both models, because two
            separate estimates would add more noise than they remove.
        is_chronological: Whether the rows are sorted by time, so that the latest can be preferred.
    """
    places = np.flatnonzero(champion.is_flagged)
    rows = slice(
        places[-ENOUGH_FLAGS] if is_chronological and len(places) > ENOUGH_FLAGS else 0, None
    )
    (own, _), (least, most) = new.estimate(rows, bias), champion.estimate(rows, bias)
    return (least / own, most / own) if min(own, least) >= MIN_FLAGS else None


def is_within_reach(ratios: tuple[float, float]) -> bool:
    """Return whether the flag rates are so close that the difference may be noise or slow drift."""
    return ratios[0] <= MAX_FLAG_FACTOR and ratios[1] >= 1 / MAX_FLAG_FACTOR


def select_threshold(tuned: TunedThreshold, ratios: tuple[float, float]) -> tuple[float, float]:
    """Return the entry of `tuned.alternatives` in the band that is closest to the model's own.

    If tied scores leave none in the band, return the one that is closest to the band.
    """
    low, high = ratios[0] * BAND[0], ratios[1] * BAND[1]

    def rank(option: tuple[float, float]) -> tuple[float, float]:
        factor = option[1]
        return max(0, _SHORTFALL_WEIGHT * log(low / factor), log(factor / high)), abs(log(factor))

    return min(tuned.alternatives, key=rank)
