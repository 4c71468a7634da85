"""Counts days in a quality gate on split traffic.

A day that is hard for both models cancels in the test on rows, but a day on which only one of them
is worse does not. If such days occur, a verdict of the rows must also hold in a t-test on the days.
"""

from dataclasses import replace
from datetime import UTC, datetime
from itertools import groupby
from math import log, sqrt

import numpy as np
from sluice_core.api.metric import LABEL_METRICS
from sluice_core.types import Verdict, Window

from sluice_judge.e_values import FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Evidence, SplitDays
from sluice_judge.hypothesis import RELATIVE, GateHypotheses
from sluice_judge.late_harm import SUSPICIOUS_E
from sluice_judge.pairs.unit_choice import (
    FEWEST_DAYS,
    FEWEST_VARYING_DAYS,
    LIKELY_DEPENDENCE,
    MOMENT_SECONDS,
)
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.pairs.units import Unit, Units, find_residuals, measure_days, measure_groups

_MAX_PERIODS, _UNUSUAL_DAYS = 32, 2
_GROSS_RATIO, _GROSS_SCORE = 1.5, 3.0
"""A loss is gross if it exceeds this ratio by so many standard errors."""
_LASTING_RATIO = 1.25
"""An equal model can lose 10% on each day of a week. Source: `tools/bench/judge/canary_days.py`."""


def count_days(
    test: GateHypotheses, before: Evidence, after: Evidence, window: Window, now: float
) -> Evidence:
    """Add a window to the periods, and withhold a new verdict that the days do not support."""
    if test.kind not in LABEL_METRICS or test.comparison != RELATIVE or test.min_days == 0:
        return after
    if (days := _add_window(before.days, window, int(now))) is None:
        return replace(after, verdict=before.verdict) if test.min_days else after
    verdict = after.verdict
    if verdict is not before.verdict and not SplitPeriods(test, days).support(verdict):
        verdict = before.verdict
    has_loss = after.verdict is Verdict.HARM or (days.has_loss and after.e_harm > SUSPICIOUS_E)
    return replace(after, verdict=verdict, days=replace(days, has_loss=has_loss))


def _add_window(days: SplitDays | None, window: Window, now: int) -> SplitDays | None:
    if window.worth:
        sums = [n for one in window.worth for n in (one.count, one.total, one.squares)]
    else:
        arms = (window.stable, window.candidate)
        sums = [n for one in arms if one for n in (one.total, one.bad, one.bad)]
    if not any(sums):
        return days
    days = days or SplitDays(since=now, length=MOMENT_SECONDS)
    newest, length = max(now - days.since, days.newest), days.length
    periods = days.periods[:-1] + _merge((*days.periods[-1:], (newest, *sums)), length)
    while len(periods) > _MAX_PERIODS:
        length = max(2 * length, DAY_SECONDS)
        periods = _merge(periods, length)
    return replace(days, newest=newest, length=length, periods=periods)


def _merge(periods: tuple[tuple[float, ...], ...], length: int) -> tuple[tuple[float, ...], ...]:
    return tuple(
        (float(key * length), *map(float, map(sum, zip(*(one[1:] for one in alike), strict=True))))
        for key, alike in groupby(periods, lambda one: one[0] // length)
    )


def _weigh(periods: tuple[tuple[float, ...], ...]) -> FloatArray:
    """Return each period's weight, both weighted means, their variances, and its start."""
    rows = np.array([one for one in periods if one[1] and one[4]]).reshape(-1, 7)
    counts, totals, squares = rows[:, 1::3], rows[:, 2::3], rows[:, 3::3]
    both = counts.sum(axis=1, keepdims=True)
    weight, means = counts.prod(axis=1, keepdims=True) / both, totals / counts
    # A small arm can lack any error, so it gets at least the variance of both together.
    pooled = (squares - totals * totals.sum(axis=1, keepdims=True) / both).sum(axis=1)
    variances = np.maximum(squares / counts - means**2, pooled[:, None] / both)
    return np.hstack((weight, weight * means, weight**2 * variances / counts, rows[:, :1]))


def _sum_moments(units: FloatArray) -> FloatArray:
    """Return the moments of pairs that have the same sums and variances as the two arms."""
    weight, stable, candidate, first, second, _ = units.sum(axis=0)
    products = np.array((stable**2, candidate**2, stable * candidate)) / weight
    return np.array((weight, stable, candidate, *(products + np.array((first, second, 0.0)))))


def _score_dependence(units: FloatArray) -> float:
    if len(units) <= 1 or not units[:, 1].any():
        return 0.0
    total = _sum_moments(units)
    gain = Gain(total[2] / total[1], -1.0, 0.0)
    return measure_groups(units[:, 0], find_residuals(units, total), total, gain).dependence


def _score_excess(units: FloatArray, ratio: float) -> float:
    """Return the normal score of the rows against "the ratio of the errors is at most this"."""
    _, stable, candidate, first, second, _ = units.sum(axis=0)
    return float(candidate - ratio * stable) / sqrt(max(second + ratio**2 * first, 0.0) or 1.0)


class SplitPeriods:
    """Tests the periods of one gate."""

    def __init__(self, test: GateHypotheses, days: SplitDays) -> None:
        self._test, self._since, self._length = test, days.since, days.length
        self._periods, self._days = _weigh(days.periods), _weigh(_merge(days.periods, DAY_SECONDS))
        longest = len(self._days) * max(days.length // DAY_SECONDS, 1)
        self.days = min(longest, days.newest // DAY_SECONDS + 1)
        self.lacking = (test.min_days or FEWEST_VARYING_DAYS) - self.days

    def support(self, verdict: Verdict) -> bool:
        """Return whether a verdict of the rows stands."""
        test = self._test
        dependence = max(map(_score_dependence, (self._periods, self._days)))
        if not test.min_days and dependence <= LIKELY_DEPENDENCE:
            return True
        if verdict is Verdict.SAFE:
            return self._proves(Gain(test.margin, -1.0, 0.0), test.alpha_safe)
        if self._is_gross() or self._is_lasting():
            return True
        return self._proves(Gain(-test.harm_ratio, 1.0, 0.0), test.alpha_harm)

    def describe_worst(self) -> str:
        """Name the day with the clearest loss, and count the others with a loss."""
        days = self._days[self._days[:, 1] > 0]
        if not len(days):
            return "the candidate has more errors"
        worst = max(days, key=lambda one: _score_excess(one[None], self._test.harm_ratio))
        start = datetime.fromtimestamp(self._since + worst[-1], UTC)
        length = max(self._length // DAY_SECONDS, 1)
        span, unit = ("day", "days") if length == 1 else (f"{length} days", "such periods")
        losses = int((days[:, 2] > self._test.harm_ratio * days[:, 1]).sum())
        others = f", and exceeded the tolerance in {losses} of {len(days)} {unit}" * (losses > 1)
        return (
            f"the candidate had {worst[2] / worst[1]:.2f} times stable's error on the labels that"
            f" were counted in the {span} from {start:%Y-%m-%d %H:%M} UTC{others}"
        )

    def _is_gross(self) -> bool:
        """Return whether the whole loss is gross, or that of the latest days without the worst."""
        ratio, days = max(_GROSS_RATIO, self._test.margin), self._days
        order = np.argsort(days[:, 2] - ratio * days[:, 1], kind="stable")
        latest = (days[order[order >= first][:-_UNUSUAL_DAYS]] for first in range(len(days)))
        return any(_score_excess(one, ratio) > _GROSS_SCORE for one in (self._periods, *latest))

    def _is_lasting(self) -> bool:
        """Return whether each of the latest seven days has a large loss.

        The t-test takes a regression after a good start for correlated noise, and needs months.
        """
        week = self._days[-FEWEST_VARYING_DAYS:]
        losses = int((week[:, 2] > max(_LASTING_RATIO, self._test.margin) * week[:, 1]).sum())
        return self.lacking <= 0 and losses == FEWEST_VARYING_DAYS

    def _proves(self, gain: Gain, alpha: float) -> bool:
        if self.lacking > 0 or len(self._days) < FEWEST_DAYS:
            return self.lacking <= 0  # the gate accepts fewer days than show their variance
        total = _sum_moments(self._days)
        residuals = find_residuals(self._days, total)
        spread = measure_days(self._days[:, 0], residuals, total, gain, np.zeros_like(residuals))
        units = Units(days=self.days, losses={Unit.DAY: spread})
        return units.weigh(Unit.DAY, units.score(total, gain)[Unit.DAY]) >= -log(alpha)
