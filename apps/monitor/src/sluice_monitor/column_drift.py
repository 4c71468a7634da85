"""Tests whether a column has drifted beyond noise, its usual variation and a minimum size.

Every time span (stretch) that ends now is compared with the training data, so a large change is
detected in few rows and a small one in many. Performs no I/O. See
docs/internals/monitoring-statistics.md for the rationale.

`Dispersion` estimates the effective sample size from adjacent blocks of rows. If each user sends
ten rows, blocks differ more than independent rows would. If the same customers are scored every
night, they differ less. The estimate is a median, so a sudden change does not affect it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from statistics import median
from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from scipy.special import ndtri
from sluice_package.bins import MISSING, Bins, NumberBins
from sluice_package.shares import Deviations, Floats, Shares, to_angle
from sluice_package.variation import DAY, SCALES, Swings, find_scales

from sluice_monitor.windows import Cycles, Stretches, Windows

MONTH: Final = 30 * DAY
MIN_ROWS: Final = 200
"""The minimum number of rows to test."""
MARGIN: Final = 1.5
"""The tolerated deviation, as a multiple of the largest usual swing."""
CHANCES: Final = 40
"""The effective number of independent tests among the overlapping stretches: four within the
duration of each stretch, times ten lengths."""
SIZE_ERRORS: Final = 3.5
"""Standard errors by which a change must exceed the minimum size."""
MAX_TRAINING_FACTOR: Final = 10
"""Training rows are assumed to be as correlated as live rows, up to this variance factor."""
GROWTH: Final = 1.5
"""An alarm is measured again when its deviation has grown by this factor."""
LEARNING_SECONDS: Final = 15 * DAY
"""During this initial period, swings that raised an alarm are also learned if they reverse."""
RECOVERY_SHARE: Final = 0.75
RECOVERY_ERRORS: Final = 4.0
"""An alarm ends when its deviation is this many standard errors below `RECOVERY_SHARE` of it."""
HOLD_ERRORS: Final = 2.0
"""An alarm also ends when no stretch exceeds the usual swings by this many standard errors."""
WIDE_SWING: Final = 1.0
"""The angle by which a share swings within hours when rows have a value in common, such as the
weather. It corresponds to a move from 25% to 75% of the rows."""
YEAR: Final = 365 * DAY
WEEKLY_SWING: Final = 0.4
"""The angle by which weeks differ in a column that follows the seasons, as from 40% to 60%."""
STUCK_SHARE: Final = 0.99
MAX_SHARE_BEFORE: Final = 0.25
"""A bin that suddenly grows from less than this to `STUCK_SHARE` suggests a fault."""

BLOCK_ROWS: Final = 200
MIN_EXPECTED: Final = 3
"""The minimum expected rows of a bin in the smaller block. Rarer bins are excluded."""
MAX_PAIRS: Final = 31
PROOF: Final = 8
"""The log of the median has a standard error of about 2 / sqrt(total degrees of freedom). This
threshold is four standard errors."""
REPEATED: Final = 0.5
"""Below this factor, blocks are mostly the same rows."""


class Dispersion(BaseModel):
    """Chi-squared tests of each block of rows against the one before."""

    model_config = ConfigDict(frozen=True)

    last: tuple[int, ...] = ()
    filling: tuple[int, ...] = ()
    ratios: tuple[float, ...] = ()
    """The ratio of each statistic to its median for independent rows."""
    freedom: int = 0
    """The degrees of freedom of the latest test."""

    def add(self, counts: Sequence[int]) -> "Dispersion":
        """Return the state updated with the counts of one more window."""
        block = tuple(np.add(counts, self.filling or 0).tolist())
        ratios, freedom = self.ratios, self.freedom
        if sum(block) < BLOCK_ROWS:
            return Dispersion(last=self.last, filling=block, ratios=ratios, freedom=freedom)
        if self.last and (found := _compare_blocks(np.array([self.last, block], dtype=np.float64))):
            ratios, freedom = (*ratios, found[0])[-MAX_PAIRS:], found[1]
        return Dispersion(last=block, ratios=ratios, freedom=freedom)

    @cached_property
    def factor(self) -> float:
        """Return the variance relative to independent rows, or 1 unless a difference is proven."""
        # a transient fault makes two pairs differ, which must not determine the result
        factor = max(median((*self.ratios, 1, 1, 1)), 1e-6)
        is_proven = abs(np.log(factor)) * (len(self.ratios) * self.freedom) ** 0.5 > PROOF
        return factor if is_proven else 1

    def compute_weights(self, rows: Floats) -> Floats:
        """Return the weight of a row in stretches with the given numbers of rows."""
        if self.factor < REPEATED:
            return np.minimum(max(sum(self.last), BLOCK_ROWS) / rows, 1)
        return np.full_like(rows, 1 / max(self.factor, 1))


def _compare_blocks(table: Floats) -> tuple[float, int] | None:
    """Return the ratio of chi-squared to its median and the degrees of freedom, if any.

    Source: Wilson, Hilferty, The distribution of chi-square (1931), for the median.
    """
    expected = np.outer(table.sum(axis=1), table.sum(axis=0)) / table.sum()
    is_filled = expected.min(axis=0) >= MIN_EXPECTED
    freedom = int(is_filled.sum()) - 1
    if freedom < 1:
        return None
    statistic = ((table - expected)[:, is_filled] ** 2 / expected[:, is_filled]).sum()
    return round(float(statistic) / (freedom * (1 - 2 / (9 * freedom)) ** 3), 3), freedom


class Alarm(BaseModel):
    """The deviation that raised a drift alarm."""

    model_config = ConfigDict(frozen=True)

    share: int
    angle: float
    rows: float


class ColumnState(BaseModel):
    """The stored drift state of one column."""

    model_config = ConfigDict(frozen=True)

    windows: Windows
    cycles: Cycles
    dispersion: Dispersion = Dispersion()
    seconds: float = 0
    """How long the column has been monitored."""
    alarm: Alarm | None = None
    has_drifted: bool = False
    """Whether the column had an earlier alarm, under any revision."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """The change in the stretch that deviates most clearly."""

    rows: int
    size: float
    """The fraction of the rows that has moved."""
    share: str
    """The group of rows that shows the change best, such as `missing` or `above 17`."""
    observed: float
    expected: float
    counts: Floats
    differences: Floats
    """The absolute difference of each tested share from what is expected."""
    baseline: Floats
    """The share of each bin in the baseline that is nearer to these rows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Comparison:
    """The comparison of all stretches with the baseline.

    Shapes: expected, tolerated, beyond: (stretches, shares); others: (stretches,).
    """

    stretches: Stretches
    weights: Floats
    found: Deviations
    expected: Floats
    tolerated: Floats
    beyond: Floats
    """Standard errors beyond the tolerated deviation."""
    sizes: Floats


@dataclass(frozen=True, kw_only=True)
class DriftTest:
    """The drift test of one column."""

    bins: Bins
    false_alarms: float
    """The allowed false alarms per month for this column."""
    min_size: float
    swings: Swings = ()
    """The swings observed in the training data."""
    own_counts: tuple[int, ...] = ()
    """Counts of the training rows themselves, where they differ from what fresh rows should show.

    Traffic may be any mixture of both, so a share between the two baselines has not moved.
    """
    proven_counts: tuple[int, ...] = ()
    """Counts of the traffic on which the model was proven, which is such a baseline too."""
    row_weight: float = 1
    """The maximum weight of a row, relative to an independent row."""
    allows_seasons: bool = False
    """Whether the column may have seasonality that the package does not describe."""

    def start(self, before: ColumnState | None = None) -> ColumnState:
        """Return the initial state, with what `before` learned about the column in other bins."""
        windows, cycles = Windows.start(len(self.bins.counts)), Cycles.start(len(self._expected))
        if before is None:
            return ColumnState(windows=windows, cycles=cycles)
        # the first two shares, of missing and of unseen values, mean the same in any bins
        same, others = np.hsplit(before.cycles.usual, [2])
        swings = np.hstack([same, np.outer(others.max(axis=1), self._expected[2:] > 0)])
        return ColumnState(
            windows=windows,
            cycles=cycles.model_copy(
                update={"swings": swings, "is_cyclic": before.cycles.is_cyclic}
            ),
            dispersion=Dispersion(
                ratios=before.dispersion.ratios, freedom=before.dispersion.freedom
            ),
            seconds=before.seconds,
            has_drifted=before.has_drifted or bool(before.alarm),
        )

    def update(
        self, state: ColumnState, counts: Sequence[int], start: float, end: float
    ) -> ColumnState:
        """Return the state updated with one more non-empty window."""
        passed = max(end - (state.windows.end or start), 0)
        windows = state.windows.add(counts, start, end)
        after = state.model_copy(
            update={"windows": windows, "dispersion": state.dispersion.add(counts)}
        )
        seen = self._compare(after)
        # the first check happens only once, so it may use a full day's false alarm budget
        surplus = self._measure_surplus(seen, passed if state.windows.end else DAY)
        alarm = _find_alarm(seen, surplus, state.alarm)
        cycles = state.cycles
        if not alarm or state.seconds <= LEARNING_SECONDS:
            cycles = cycles.update(seen.found, seen.stretches.seconds, passed)
        healthy = alarm and state.alarm and _count_recovered(alarm, seen, surplus, self.min_size)
        if healthy:
            alarm, windows = None, windows.keep(healthy)
            after = after.model_copy(update={"has_drifted": True})
        seconds = state.seconds + passed
        return after.model_copy(
            update={"windows": windows, "cycles": cycles, "seconds": seconds, "alarm": alarm}
        )

    def describe(self, state: ColumnState) -> Change | None:
        """Describe the clearest stretch during an alarm, and otherwise all retained rows.

        Return None if there are too few rows.
        """
        if state.windows.counts.sum() < MIN_ROWS:
            return None
        seen = self._compare(state)
        stretch = _locate_change(seen) if state.alarm else -1
        apart = np.abs(seen.found.shares[stretch] - seen.expected[stretch])
        clarity = apart * np.maximum(seen.beyond[stretch], 1)
        share = int(clarity[: -1 if self._has_rank else None].argmax())
        counts = seen.stretches.counts[stretch]
        baselines = [one / one.sum() for one in self._baselines]
        return Change(
            rows=int(seen.stretches.rows[stretch]),
            size=float(seen.sizes[stretch]),
            share=self._shares.names[share],
            observed=float(seen.found.shares[stretch, share]),
            expected=float(seen.expected[stretch, share]),
            counts=counts,
            differences=apart,
            baseline=min(baselines, key=lambda one: np.abs(one - counts / counts.sum()).sum()),
        )

    def is_seasonal(self, state: ColumnState) -> bool:
        """Return whether the column swings so widely that only seasonal bounds are tested."""
        return self.allows_seasons and bool(state.cycles.usual[0, 2:].max() > WIDE_SWING)

    def is_recurring(self, state: ColumnState, change: Change) -> bool:
        """Return whether an alarm looks like one more season, and not like a fault."""
        varies = self._usual[-1, 2:].max() > WEEKLY_SWING or self.is_seasonal(state)
        is_missing = 2 * change.differences[MISSING] > change.size
        return state.has_drifted and varies and not is_missing and not _has_jumped(state.windows)

    def _bound_seasons(self, found: Deviations, seconds: Floats) -> Floats:
        """Return the largest deviations that seasonality can explain (Markov's inequality).

        Values that make up a tenth of a year can make up all of five weeks.
        """
        times, expected = YEAR / np.clip(seconds, 1, MONTH)[:, None], self._expected
        bounds = np.where(found.angles > 0, times * expected, 1 - times * (1 - expected))
        angles: Floats = np.abs(to_angle(bounds) - to_angle(expected))
        angles[:, :2] = 0  # missing and unseen values are not seasonal
        return angles

    def _compare(self, state: ColumnState) -> _Comparison:
        stretches, cycles = state.windows.stretches, state.cycles
        weights = np.minimum(state.dispersion.compute_weights(stretches.rows), self.row_weight)
        factor = min(max(state.dispersion.factor, 1), MAX_TRAINING_FACTOR)
        found = self._deviate(stretches.counts * weights[:, None], factor)
        expected = np.clip(found.shares, *self._expected_range)
        tolerated = MARGIN * np.maximum(self._usual, cycles.usual)[find_scales(stretches.seconds)]
        if self.is_seasonal(state):
            tolerated = np.maximum(tolerated, self._bound_seasons(found, stretches.seconds))
        return _Comparison(
            stretches=stretches,
            weights=weights,
            found=found,
            expected=expected,
            tolerated=tolerated,
            beyond=(np.abs(found.angles) - tolerated) / found.errors,
            sizes=self._sum_moved(found.shares - expected),
        )

    def _measure_surplus(self, seen: _Comparison, passed: float) -> Floats:
        """Return the standard errors beyond the limit. A positive value raises an alarm."""
        stretches, found = seen.stretches, seen.found
        months = np.clip(stretches.seconds, min(max(passed, 1), MONTH), MONTH) / MONTH
        alpha = np.outer(months * self.false_alarms / CHANCES, self._weights)
        least = np.maximum(np.abs(found.angles) - SIZE_ERRORS * found.errors, 0)
        angles = to_angle(seen.expected) + np.sign(found.angles) * least
        proven = np.sin(angles / 2) ** 2 - seen.expected
        is_judged = (stretches.rows >= MIN_ROWS) & (self._sum_moved(proven) >= self.min_size)
        surplus = seen.beyond + ndtri(np.minimum(alpha / 2, 0.01))
        return np.where(is_judged[:, None], surplus, -np.inf)

    def _deviate(self, counts: Floats, factor: float) -> Deviations:
        """Return the deviations from the nearer baseline, which are zero between the two."""
        found, *others = (self._shares.compare(counts, one / factor) for one in self._baselines)
        for other in others:
            angles = np.clip(0, *np.sort([found.angles, other.angles], axis=0))
            found = Deviations(found.shares, angles, np.maximum(found.errors, other.errors))
        return found

    def _sum_moved(self, apart: Floats) -> Floats:
        """Return the minimum fraction of rows that explains the differences, per stretch."""
        if self._has_rank:
            moved: Floats = np.abs(apart).max(axis=1)
        else:
            moved = np.maximum(np.maximum(apart, 0).sum(axis=1), np.maximum(-apart, 0).sum(axis=1))
        return moved

    @property
    def _has_rank(self) -> bool:
        return isinstance(self.bins, NumberBins)

    @cached_property
    def _shares(self) -> Shares:
        return Shares.from_bins(self.bins)

    @cached_property
    def _baselines(self) -> Floats:
        """Return the counts expected of new rows, then those of the other baselines."""
        fresh, others = self.bins.counts, (self.own_counts, self.proven_counts)
        known = (one for one in others if len(one) == len(fresh) and any(one))
        return np.array([fresh, *known], dtype=np.float64)

    @cached_property
    def _expected(self) -> Floats:
        return self._shares.compute(self._baselines[0])

    @cached_property
    def _expected_range(self) -> tuple[Floats, Floats]:
        shares = self._shares.compute(self._baselines)
        return shares.min(axis=0), shares.max(axis=0)

    @cached_property
    def _weights(self) -> Floats:
        """Split the false alarm budget among shares. The sensitive mean rank gets half."""
        weights = np.ones(len(self._shares.names))
        weights[-1] = len(weights) - 1 if self._has_rank else 1
        return weights / float(weights.sum())

    @cached_property
    def _usual(self) -> Floats:
        swings, shape = np.array(self.swings), (len(SCALES), len(self._shares.names))
        return swings if swings.shape == shape else np.zeros(shape)


def _has_jumped(windows: Windows) -> bool:
    """Return whether all rows have moved to one bin for a day, as after a change of units."""
    counts, rows, seconds = windows.stretches
    place = counts[0].argmax()
    stuck = int(np.minimum.accumulate(counts[:, place] >= STUCK_SHARE * rows).sum())
    # the window after the last stuck one contains the change itself
    before = windows.counts[stuck + 1 : stuck + 3].sum(axis=0)
    is_lasting = stuck and seconds[stuck - 1] >= DAY
    return bool(is_lasting and before[place] < MAX_SHARE_BEFORE * before.sum())


def _locate_change(seen: _Comparison) -> int:
    """Return the index of the stretch that begins at the change.

    A longer stretch varies less and may prove the change, but dilutes it.
    """
    beyond, is_judged = seen.beyond, seen.stretches.rows[:, None] >= MIN_ROWS
    longest, share = np.unravel_index(np.where(is_judged, beyond, -np.inf).argmax(), beyond.shape)
    if beyond[longest, share] < SIZE_ERRORS:
        return -1  # the alarm is only being held, and a short stretch would report noise
    clarity = np.where(is_judged, np.abs(seen.found.angles) / seen.found.errors, -np.inf)
    return int(clarity[: longest + 1, share].argmax())


def _find_alarm(seen: _Comparison, surplus: Floats, before: Alarm | None) -> Alarm | None:
    place = np.unravel_index(surplus.argmax(), surplus.shape)
    least = GROWTH * abs(before.angle) if before else 0
    if surplus[place] <= 0 or abs(seen.found.angles[place]) < least:
        return before
    rows = seen.stretches.rows[place[0]]
    return Alarm(share=int(place[1]), angle=seen.found.angles[place], rows=rows)


def _count_recovered(alarm: Alarm, seen: _Comparison, surplus: Floats, min_size: float) -> int:
    """Return how many of the newest windows prove recovery, or 0 if the alarm continues."""
    rows, tolerated = seen.stretches.rows, seen.tolerated[:, alarm.share]
    angles = np.sign(alarm.angle) * seen.found.angles[:, alarm.share]
    is_calm = np.maximum.accumulate(surplus.max(axis=1)) <= 0
    is_usual = angles <= tolerated + HOLD_ERRORS * seen.found.errors[:, alarm.share]
    is_small = (seen.sizes[rows >= alarm.rows] < min_size).all()
    if is_calm[-1] and (is_usual.all() or is_small) and rows[-1] >= alarm.rows:
        return len(rows)
    highest = angles + tolerated + RECOVERY_ERRORS / np.sqrt(rows * seen.weights)
    is_over = is_calm & (rows >= MIN_ROWS) & (highest < RECOVERY_SHARE * abs(alarm.angle))
    return int(is_over.argmax()) + 1 if is_over.any() else 0
