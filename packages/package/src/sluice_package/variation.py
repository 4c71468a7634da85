"""Natural variation of the training data over hours, days and weeks.

Rows from the same hour are correlated, because they share conditions such as the weather and the
time of day. A monitor that treated them as independent would report drift every hour.
"""

from operator import not_
from typing import Any, Final, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.arrays import Values
from sluice_package.bins import MISSING, Bins, NumberBins
from sluice_package.shares import Deviations, Floats, Shares
from sluice_package.text_baseline import TextBaseline

HOUR: Final = 3600.0
DAY: Final = 24 * HOUR
SCALES: Final = HOUR * np.array([1, 3, 8, 20, 60, 144, 400])
"""Minimum window length of each time scale, in seconds. Shorter windows use the first scale."""
MAX_SLOTS: Final = 10_000
MIN_STRETCHES: Final = 4
"""The longest window fits into the data this many times."""
PROOF_ERRORS: Final = 4.5
"""Number of standard errors above which a share's deviation is significant."""
CHANCE_ERRORS: Final = 2.0
"""Number of standard errors of a significant deviation that are attributed to noise."""
THIN_TAIL: Final = 0.01
"""An outermost bin with at most this share is treated as an open tail rather than a hard limit."""
Swings: TypeAlias = tuple[tuple[float, ...], ...]
"""Largest deviation as an angle, by scale and share."""


class Variation(BaseModel):
    """`sluice/variation.json`. Only projects that name a time column have swings."""

    model_config = ConfigDict(frozen=True)

    seconds: float = 0
    """Time from the first training row to the last."""
    inputs: dict[str, Swings] = Field(default_factory=dict)
    answers: dict[str, Swings] = Field(default_factory=dict)
    training_answers: dict[str, tuple[int, ...]] = Field(default_factory=dict)
    """Predictions and confidences for the training rows, counted in the hold-out's bins.

    A model is more confident about rows that it has learned, and that is not drift.
    """
    texts: dict[str, TextBaseline] = Field(default_factory=dict, exclude_if=not_)
    """The baselines of free text. A reference has them as bins instead."""


class Timeline:
    """The timestamps of rows, and the time windows that they fall into."""

    def __init__(self, seconds: Floats) -> None:
        """Take one timestamp per row, in seconds since the epoch and in any order."""
        self._seconds = seconds
        width = max(HOUR, float(np.ptp(seconds)) / MAX_SLOTS)
        slots, self._slots = np.unique(seconds // width, return_inverse=True)
        self._starts, self._ends = _list_stretches(len(slots))
        since, rows = (slots - slots[0]) * width, np.bincount(self._slots)
        sums = self._sum_stretches(np.column_stack([rows, rows * since, rows * since**2]))
        variance = sums[:, 2] / sums[:, 0] - (sums[:, 1] / sums[:, 0]) ** 2
        self._scales = find_scales(to_duration(variance))

    def measure_swings(self, bins: Bins, values: Values) -> Swings:
        """Return how far each scale's windows deviate from all rows, or 0 if not significant."""
        places, shares, size = bins.assign(values), Shares.from_bins(bins), len(bins.counts)
        by_slot = _count_groups(self._slots, places, size)
        whole = by_slot.sum(axis=0)
        swings = np.zeros((len(SCALES), len(shares.names)))
        excess = _bound_swings(shares.compare(self._sum_stretches(by_slot), whole))
        for scale in np.unique(self._scales):
            stretches = np.flatnonzero(self._scales == scale)
            swings[scale:] = excess[stretches].max(axis=0)  # also for longer scales
            # One burst of missing values is an outage, so take the median over three parts.
            thirds = np.array_split(
                stretches[np.argsort(self._starts[stretches], kind="stable")], 3
            )
            swings[scale:, MISSING] = np.median([excess[k, MISSING].max(initial=0) for k in thirds])
        # Group by hour of day and day of week to find cycles even if single hours have few rows.
        for part, cycle in ((HOUR, DAY), (DAY, 7 * DAY)):
            groups = _count_groups((self._seconds % cycle // part).astype(np.intp), places, size)
            cyclic = _bound_swings(shares.compare(groups, whole)).max(axis=0)
            swings = np.maximum(swings, np.outer(np.minimum(1, cycle / 3 / SCALES), cyclic))
        falling = np.maximum.accumulate(swings[::-1])[::-1] * (shares.compute(whole) > 0)
        if isinstance(bins, NumberBins):
            _allow_records(falling, shares.compute(whole))
        return tuple(map(tuple, falling.round(4).tolist()))

    def _sum_stretches(self, by_slot: NDArray[Any]) -> NDArray[Any]:
        before = np.vstack([np.zeros_like(by_slot[:1]), np.cumsum(by_slot, axis=0)])
        sums: NDArray[Any] = before[self._ends] - before[self._starts]
        return sums


def measure_excess(found: Deviations) -> Floats:
    """Return the part of each deviation that noise does not explain."""
    apart = np.abs(found.angles)
    return np.where(apart > PROOF_ERRORS * found.errors, apart - CHANCE_ERRORS * found.errors, 0)


def to_duration(variance: Floats) -> Floats:
    """Return the duration of uniform traffic with this time variance. A burst counts as short."""
    seconds: Floats = np.sqrt(12 * np.maximum(variance, 0))
    return seconds


def find_scales(seconds: Floats) -> NDArray[np.intp]:
    """Return the scale of each duration."""
    return np.searchsorted(SCALES[1:], seconds, side="right")


def _bound_swings(found: Deviations) -> Floats:
    """Bound all shares of a set slightly above their deviation if any deviation is significant."""
    is_proven = measure_excess(found).any(axis=1, keepdims=True)
    return np.where(is_proven, np.abs(found.angles) + found.errors, 0)


def _allow_records(swings: Floats, shares: Floats) -> None:
    """Let the bin beyond a thin tail vary like the tail, because new extremes are expected."""
    for beyond, tail in ((1, 2), (-2, -3)):
        if shares[tail] <= THIN_TAIL:
            swings[:, beyond] = swings[:, tail]


def _list_stretches(slots: int) -> tuple[NDArray[np.intp], NDArray[np.intp]]:
    """Return the start and end slots of overlapping windows of all lengths."""
    lengths = np.unique(np.geomspace(1, max(1, slots // MIN_STRETCHES), 20).round().astype(np.intp))
    starts = [np.arange(0, slots - length + 1, max(1, length // 4)) for length in lengths.tolist()]
    ends = [start + length for start, length in zip(starts, lengths, strict=True)]
    return np.concatenate(starts), np.concatenate(ends)


def _count_groups(groups: NDArray[np.intp], places: NDArray[np.intp], bins: int) -> NDArray[Any]:
    """Count the rows by group and bin, omitting empty groups."""
    cells = np.bincount(groups * bins + places, minlength=(int(groups.max()) + 1) * bins)
    counts = cells.reshape(-1, bins)
    return counts[np.flatnonzero(counts.any(axis=1))]
