"""How much the training data varied by themselves, over hours, days and weeks.

Rows of one hour are alike: they share the weather and the time of day. A monitor that took them for
independent would find drift in every hour.
"""

from typing import Any, Final, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.bins import MISSING, Bins, NumberBins, Values
from sluice_package.shares import Deviations, Floats, Shares

HOUR: Final = 3600.0
DAY: Final = 24 * HOUR
SCALES: Final = HOUR * np.array([1, 3, 8, 20, 60, 144, 400])
"""Seconds from which on a stretch of time belongs to each scale; shorter ones are of the first."""
MAX_SLOTS: Final = 10_000
MIN_STRETCHES: Final = 4
"""The longest stretch fits so often into the data."""
PROOF_ERRORS: Final = 4.5
"""Standard errors from which on a share is taken to vary by more than chance."""
CHANCE_ERRORS: Final = 2.0
"""Standard errors of such a deviation that are put down to chance."""
THIN_TAIL: Final = 0.01
"""Share of an outermost bin up to which the range is taken to end by chance, not at a limit."""
Swings: TypeAlias = tuple[tuple[float, ...], ...]
"""Greatest deviation as an angle, by scale and share."""


class Variation(BaseModel):
    """`sluice/variation.json`. Only projects that name a time column have swings."""

    model_config = ConfigDict(frozen=True)

    seconds: float = 0
    """From the first training row to the last."""
    inputs: dict[str, Swings] = Field(default_factory=dict)
    answers: dict[str, Swings] = Field(default_factory=dict)
    training_answers: dict[str, tuple[int, ...]] = Field(default_factory=dict)
    """Predictions and confidences for the training rows, counted in the hold-out's bins.

    A model is more confident about rows that it has learned, and that is not drift.
    """


class Timeline:
    """The times of rows, and the stretches of time into which they fall."""

    def __init__(self, seconds: Floats) -> None:
        """`seconds` since the epoch, one for each row, in any order."""
        self._seconds = seconds
        width = max(HOUR, float(np.ptp(seconds)) / MAX_SLOTS)
        slots, self._slots = np.unique(seconds // width, return_inverse=True)
        self._starts, self._ends = _list_stretches(len(slots))
        since, rows = (slots - slots[0]) * width, np.bincount(self._slots)
        sums = self._sum_stretches(np.column_stack([rows, rows * since, rows * since**2]))
        variance = sums[:, 2] / sums[:, 0] - (sums[:, 1] / sums[:, 0]) ** 2
        self._scales = find_scales(to_duration(variance))

    def measure_swings(self, bins: Bins, values: Values) -> Swings:
        """How far stretches of each scale deviate from all rows; 0 where chance explains it."""
        places, shares, size = bins.assign(values), Shares.from_bins(bins), len(bins.counts)
        by_slot = _count_groups(self._slots, places, size)
        whole = by_slot.sum(axis=0)
        swings = np.zeros((len(SCALES), len(shares.names)))
        excess = _bound_swings(shares.compare(self._sum_stretches(by_slot), whole))
        for scale in np.unique(self._scales):
            stretches = np.flatnonzero(self._scales == scale)
            swings[scale:] = excess[stretches].max(axis=0)  # longer ones are unknown
            # values that were missing once were an outage: only what two thirds show is usual
            thirds = np.array_split(
                stretches[np.argsort(self._starts[stretches], kind="stable")], 3
            )
            swings[scale:, MISSING] = np.median([excess[k, MISSING].max(initial=0) for k in thirds])
        # hours of the day and days of the week show also where single hours have few rows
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
    """The part of each deviation that is no chance."""
    apart = np.abs(found.angles)
    return np.where(apart > PROOF_ERRORS * found.errors, apart - CHANCE_ERRORS * found.errors, 0)


def to_duration(variance: Floats) -> Floats:
    """How long even traffic lasts whose times have this variance: a burst counts as short."""
    seconds: Floats = np.sqrt(12 * np.maximum(variance, 0))
    return seconds


def find_scales(seconds: Floats) -> NDArray[np.intp]:
    """The scale of each duration."""
    return np.searchsorted(SCALES[1:], seconds, side="right")


def _bound_swings(found: Deviations) -> Floats:
    """Where one share of a set is proven to deviate, all may, by a little more than was seen."""
    is_proven = measure_excess(found).any(axis=1, keepdims=True)
    return np.where(is_proven, np.abs(found.angles) + found.errors, 0)


def _allow_records(swings: Floats, shares: Floats) -> None:
    """The coldest day of training is not the last record: beyond a thin tail it swings as in it."""
    for beyond, tail in ((1, 2), (-2, -3)):
        if shares[tail] <= THIN_TAIL:
            swings[:, beyond] = swings[:, tail]


def _list_stretches(slots: int) -> tuple[NDArray[np.intp], NDArray[np.intp]]:
    """First slots and ends of overlapping stretches of all lengths."""
    lengths = np.unique(np.geomspace(1, max(1, slots // MIN_STRETCHES), 20).round().astype(np.intp))
    starts = [np.arange(0, slots - length + 1, max(1, length // 4)) for length in lengths]
    ends = [start + length for start, length in zip(starts, lengths, strict=True)]
    return np.concatenate(starts), np.concatenate(ends)


def _count_groups(groups: NDArray[np.intp], places: NDArray[np.intp], bins: int) -> NDArray[Any]:
    """Rows by group and bin, without empty groups."""
    cells = np.bincount(groups * bins + places, minlength=(int(groups.max()) + 1) * bins)
    counts = cells.reshape(-1, bins)
    return counts[np.flatnonzero(counts.any(axis=1))]
