"""Tests whether the mean of a score has risen beyond a margin, and when it has recovered.

The same test is used for losses, class shares and business metrics. Every time span (stretch) that
ends with the newest window is tested, so a large change is detected in few rows and a small one in
many.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from scipy.special import ndtri
from sluice_package.shares import Floats
from sluice_package.variation import DAY

from sluice_monitor.performance.history import INTERVAL_ERRORS, MIN_ROWS, History

MONTH: Final = 30 * DAY
CHANCES: Final = 40
"""The effective number of independent tests within the duration of each stretch."""
ALPHA_RANGE: Final = (1e-15, 0.01)
MINOR_FACTOR: Final = 2
"""A change is minor if it is smaller than this multiple of the minimum size."""
LATEST_ROWS: Final = (300, 3000)
"""The sizes of the stretches that represent the current state."""
SUSPECT_ERRORS: Final = 3
MIN_SUSPECT_ROWS: Final = 20
"""Fewer rows than `MIN_ROWS` never raise an alarm, but this many can raise a suspicion."""
RECOVERY_SHARE: Final = 0.1
"""A recovery needs this share of the alarm's rows, up to `MIN_ROWS`. A class is tested on few rows,
and one lucky day would otherwise end an alarm that rests on weeks."""
TINY: Final = 1e-150


class Alarm(BaseModel):
    """A score that has risen."""

    model_config = ConfigDict(frozen=True)

    score: int
    since: float
    """The start of the stretch that shows the rise."""
    is_collapse: bool = False
    """Whether `CollapseTest` raised the alarm."""


class AlarmState(BaseModel):
    """The stored state of one test."""

    model_config = ConfigDict(frozen=True)

    alarm: Alarm | None = None
    cleared_at: float = 0
    """Earlier rows belong to an alarm that has ended, and cannot raise another."""


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """Stretches compared with their expected values.

    Shapes: excess: (stretches, scores); correlations: (periods, scores); the others broadcast.
    """

    history: History
    excess: Floats
    """The mean score minus the expected score."""
    margins: Floats | float
    variances: Floats
    """The observed variances of a single row."""
    expected_variances: Floats | float
    baseline_errors: Floats | float
    """Standard errors of the expected means."""
    correlations: Floats
    false_alarms: float
    """The allowed false alarms per month for all scores together."""
    is_baseline_fixed: bool = True
    """Whether the baseline is fixed, so that its error is the same at every check."""
    design_effects: Floats | float = 1
    """How many rows of each stretch are worth one independent row, because they share a user."""
    least_periods: Floats | float = 1
    """Independent hours and days per stretch. Batches cover more than their timestamps show."""
    least_seconds: Floats | float = 1
    ceilings: Floats | float = np.inf
    """The excess beyond which a bad day is no longer an explanation."""
    min_rows: int = MIN_ROWS

    def update(self, state: AlarmState) -> AlarmState:
        """End the alarm if the score has recovered, and raise a new one if warranted."""
        starts = self.history.starts
        if state.alarm:
            healthy = self._count_recovered(state.alarm)
            if not healthy:
                return state
            state = AlarmState(cleared_at=starts[healthy - 1])
        cleared_at = self._find_cleared_at(state)
        is_judged = (starts[:, None] >= cleared_at) & (self._rows >= self.min_rows)
        clarity = np.where(is_judged, (self.excess - self.margins) / self._limits, 0)
        stretch, score = np.unravel_index(clarity.argmax(), clarity.shape)
        alarm = Alarm(score=int(score), since=starts[stretch]) if clarity.max() > 1 else None
        return AlarmState(alarm=alarm, cleared_at=cleared_at)

    def find_suspect(self, state: AlarmState, least: Floats | float = 0) -> Alarm | None:
        """Return a large recent change that exceeds noise but may be only a bad day, if any."""
        starts, rows = self.history.starts, self._rows[:, 0]
        count = max(int(np.sum(starts >= self._find_cleared_at(state))), 1)
        sizes = np.maximum(MINOR_FACTOR * self.margins, least)
        clarity = self.excess / (np.maximum(sizes, SUSPECT_ERRORS * self.own_errors) + TINY)
        if (today := int(np.sum(starts > self.history.ends[0] - DAY))) < len(starts):
            # otherwise the usual bad hours of a healthy day would keep an incident open forever
            hourly = np.sqrt(self.correlations[0] * self.expected_variances)
            is_bad_day = (self.excess > sizes)[min(today, count) - 1]
            clarity = clarity * (is_bad_day | (self.excess > SUSPECT_ERRORS * hourly))
        least_rows = self.min_rows if rows[-1] >= self.min_rows else MIN_SUSPECT_ROWS
        for stretch in np.minimum(np.searchsorted(rows, LATEST_ROWS), count - 1):
            if rows[stretch] >= least_rows and clarity[stretch].max() > 1:
                return Alarm(score=int(clarity[stretch].argmax()), since=starts[stretch])
        return None

    def _find_cleared_at(self, state: AlarmState) -> float:
        """Return `cleared_at`, or 0 if it is in the future because the clock was set back."""
        return state.cleared_at if state.cleared_at <= self.history.ends[0] + DAY else 0

    def _count_recovered(self, alarm: Alarm) -> int:
        """Return how many of the newest windows are healthy again, or 0 during the alarm."""
        last = len(select_alarming(self.history, alarm).rows) - 1
        rows, excess, margins, chance, limits, baseline = (
            np.broadcast_to(one, self.excess.shape)[: last + 1, alarm.score]
            for one in (
                self._rows,
                self.excess,
                self.margins,
                np.minimum(self._thresholds * self.errors, self._extremes),
                self._limits,
                self.baseline_errors,
            )
        )
        is_calm = ~np.maximum.accumulate((excess - margins > limits) & (rows >= self.min_rows))
        earlier = (excess[-1] * rows[-1] - excess * rows) / np.maximum(rows[-1] - rows, 1)
        least = max(self.min_rows, min(RECOVERY_SHARE * rows[-1], MIN_ROWS))
        is_usual = is_calm & (rows >= least) & (excess <= margins / 2 + baseline)
        if (is_over := is_usual & (excess + chance < earlier)).any():
            return int(is_over.argmax()) + 1
        # the alarm also ends if all rows since its start, taken together, show no excess
        return int(is_calm[-1] and excess[-1] <= margins[-1] + baseline[-1])

    @cached_property
    def _rows(self) -> Floats:
        return np.cumsum(self.history.rows)[:, None]

    @cached_property
    def own_errors(self) -> Floats:
        """Return standard errors from the larger variance, which is safe for rare events."""
        variances = np.maximum(self.variances, self.expected_variances)
        # The rows of one user can be identical, so that only the excess shows their variance.
        repeated = (self.design_effects - 1) * (variances + self.excess**2 / 4)
        return np.asarray(np.sqrt((variances + repeated) / self._rows))

    @cached_property
    def errors(self) -> Floats:
        """Return the standard errors of `excess`, which allow for bad hours and days."""
        periods = np.maximum(self.history.count_periods(), self.least_periods)
        shared = share_variance(self.correlations, periods)
        pooled = (np.maximum(self.variances, 0) + self.expected_variances) / 2 + self.excess**2 / 4
        return np.asarray(np.sqrt(self.own_errors**2 + shared * pooled))

    @cached_property
    def _extremes(self) -> Floats:
        """Return the excess that the worst day and sampling noise explain together."""
        chance = self._thresholds * self.own_errors + INTERVAL_ERRORS * self.baseline_errors
        return np.asarray(np.hypot(self.ceilings, chance))

    @cached_property
    def _thresholds(self) -> Floats:
        """Return thresholds in standard errors, higher for the more frequent short stretches."""
        ends = self.history.ends
        seconds = ends[0] - np.append(ends[1:], self.history.starts[-1])
        seconds = np.clip(np.maximum(seconds, self.least_seconds), 1, MONTH)
        alpha = self.false_alarms * seconds / MONTH / CHANCES / self.excess.shape[1]
        return np.asarray(-ndtri(np.clip(alpha, *ALPHA_RANGE))[:, None])

    @cached_property
    def _limits(self) -> Floats:
        """Return how far each stretch may exceed its margin by chance."""
        limits = self._thresholds * np.hypot(self.errors, self.baseline_errors)
        if self.is_baseline_fixed:
            apart = self._thresholds * self.errors + INTERVAL_ERRORS * self.baseline_errors
            limits = np.minimum(limits, apart)
        return np.asarray(np.maximum(np.minimum(limits, self._extremes), TINY))


def share_variance(correlations: Floats, periods: Floats) -> Floats:
    """Return the fraction of a row's variance that remains in a mean over the periods.

    Shapes: correlations: (periods, scores); periods: (..., periods); result: (..., scores).
    """
    return np.asarray((correlations / periods[..., None]).sum(axis=-2))


def select_alarming(history: History, alarm: Alarm) -> History:
    """Return the windows since the alarm began, or all if the clock was set back past it."""
    return history.select(slice(np.count_nonzero(history.ends >= alarm.since) or None))


def compute_means(history: History) -> Floats:
    """Return the mean of each column in every stretch that begins with the first window."""
    sums = np.cumsum(history.sums, axis=0)
    return sums / sums[:, :1]
