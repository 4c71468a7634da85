"""Detects the collapse of a measure whose days vary too much for the test in `alarm`.

That test must allow for a storm in the latest labels and for another in the hold-out. This one
requires a large loss against the hold-out, and a separate proof that storms do not explain it.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np
from scipy.special import betainc, betaincinv, expit, logit, stdtr
from sluice_package.holdout import Kind
from sluice_package.shares import Floats
from sluice_package.variation import DAY

from sluice_monitor.performance.alarm import TINY, Alarm, AlarmState
from sluice_monitor.performance.history import History
from sluice_monitor.performance.plan import ABOVE, BELOW, ROWS, Plan
from sluice_monitor.performance.ratio import MAX_CHANGE, RatioTest, list_bounds

MIN_CHANGE: Final = 0.25
NOISE_ERRORS: Final = 2
"""A collapse exceeds `MIN_CHANGE` by this many sampling errors of the labels and the hold-out."""
CHANCES: Final = 120
"""The effective number of tests of one measure per month.

Source: tools/bench/monitor/objectives.py
"""
GUESSING_CHANCES: Final = 20
"""The same for the test of skill. It is lower because a healthy model is far from that limit."""
WEEK: Final = 7
MIN_EARLIER_WEEKS: Final = 3
MIN_DAYS: Final = 3
RECOVERY_DAYS: Final = 14
QUIET_QUANTILE: Final = 1 / 6
"""The second lowest day of a week. Storms raise some days, but a fault also moves quiet ones."""
BASELINE_ALPHA: Final = 0.05


@dataclass(frozen=True, kw_only=True)
class CollapseTest:
    """One measure, by day.

    Shapes: unless stated otherwise, arrays are (days,) or (days, columns), newest first. Entry `k`
    of a result describes the stretch of the days up to `k`.
    """

    test: RatioTest
    plan: Plan
    labels: History
    """The sums of `Plan.score`."""
    predicted: History
    """All predictions by class."""

    def update(self, state: AlarmState) -> AlarmState:
        """Run the ordinary test, and then this one. Each ends only the alarms that it raised."""
        if state.alarm and state.alarm.is_collapse:
            is_over = self._has_recovered(state.alarm)
            return AlarmState(cleared_at=self._recovery_start) if is_over else state
        state = self.test.comparison.update(state)
        if state.alarm:
            return state
        return AlarmState(alarm=self._find(state.cleared_at), cleared_at=state.cleared_at)

    def _has_recovered(self, alarm: Alarm) -> bool:
        """Return whether the latest days, all after the start of the alarm, are like the hold-out.

        The proof of the collapse is not repeated, because its healthy weeks leave the history.
        """
        history = self.test.history
        latest = history.select(history.ends >= self._recovery_start)
        # an alarm can begin in the future if the clock was set back
        is_new = self._recovery_start < alarm.since <= history.ends[0] + DAY
        return not is_new and self.test.measure_change(latest.sums.sum(axis=0)) <= self.test.margin

    @property
    def _recovery_start(self) -> float:
        """The start of the latest days, or earlier if they have too few labels to be tested."""
        history = self.test.history
        enough = history.select_latest(self.test.min_rows)
        return float(min(history.ends[0] - RECOVERY_DAYS * DAY, enough.starts[-1]))

    def _find(self, cleared_at: float) -> Alarm | None:
        """Return the stretch with the clearest proof of a collapse, if any."""
        starts = self._days * DAY
        is_large = self._find_large() & (starts >= cleared_at)[:, None]
        is_large[: MIN_DAYS - 1] = False
        budget = self.test.comparison.false_alarms
        for score in np.flatnonzero(is_large.any(axis=0)):
            if self.test.baseline.is_share:
                rates = np.minimum(
                    CHANCES * self._compare_flags(),
                    GUESSING_CHANCES * self._compare_with_guessing(),
                )
            else:
                rates = CHANCES * self._compare_ratios(list_bounds(self.test.baseline)[0][score])
            rates = np.where(is_large[:, score], rates, np.inf)
            if rates.min() < min(budget, 1):
                return Alarm(score=int(score), since=starts[rates.argmin()], is_collapse=True)
        return None

    def _find_large(self) -> np.ndarray:
        """Return the stretches that are much worse than the hold-out, for each direction."""
        found, known = self.test.comparison, self.test.baseline
        rows = np.cumsum(found.history.rows)[:, None]
        variances = found.own_errors**2 + known.variance / known.rows
        least = max(MIN_CHANGE, self.test.margin) * self.test.expected
        is_large = found.excess > least + NOISE_ERRORS * np.sqrt(variances)
        windows = np.searchsorted(-found.history.starts, -self._days * DAY, "right")
        return np.asarray(
            (is_large & (rows >= found.min_rows))[windows - 1] & (windows > 0)[:, None]
        )

    def _compare_with_guessing(self) -> Floats:
        """Return p-values for a detector that has kept at least half of its skill.

        Skill is the log odds ratio of flagging a positive and of flagging any row. A storm raises
        both rates. The day with the most positives is left out, because it may be one attack.
        """
        recall = self.plan.recall
        flagged = next((one for one in self.plan.measures if one.kind is Kind.PRECISION), None)
        if not (recall and recall.value and flagged and flagged.rows):
            return np.ones(len(self._days))
        known = recall.value * recall.rows
        lowest = betaincinv(known, recall.rows - known + 1, BASELINE_ALPHA)
        skill = max(logit(lowest) - logit(flagged.rows / self.plan.measures[0].rows), 0)
        labels = self._sum_days(self.plan.select(self.labels, recall))[:, [ROWS, ABOVE]]
        days = np.hstack([labels, self._flags]) * (self._flags[:, :1] > 0)
        is_largest = days[:, 0] >= np.maximum.accumulate(days[:, 0])
        largest = np.maximum.accumulate(np.where(is_largest, np.arange(len(days)), 0))
        positives, hits, rows, flags = (np.cumsum(days, axis=0) - days[largest]).T
        least = expit(logit(np.clip(flags / np.maximum(rows, 1), 0, 1)) + skill / 2)
        chances = betainc(np.maximum(positives - hits, TINY), hits + 1, 1 - least)
        p_values: Floats = np.where((positives > hits) & (skill > 0), chances, 1)
        return p_values

    def _compare_flags(self) -> Floats:
        """Return p-values for a flag rate like that of the model's own earlier weeks.

        Fewer flags cost recall, and more cost precision. Those two are not compared themselves,
        because they are near zero in some calm weeks.
        """
        rows, flags = self._sum_weeks(self._flags).T
        rates = np.log((flags + 1) / np.where(rows > 0, rows, np.nan))
        sign = 1 if self.test.baseline.kind is Kind.PRECISION else -1
        return self._spread(_test_step(sign * rates, self.test.margin)[0])

    def _compare_ratios(self, sign: float) -> Floats:
        """Return p-values for a total or calibration like that of the model's own earlier weeks.

        Either the ratio has changed, or the predictions have and the labels have not followed.
        """
        sums = self._sum_weeks(self._sum_days(self.test.history))
        ratios = sums[:, ABOVE] / np.maximum(sums[:, BELOW], TINY)
        ratios = np.log(np.clip(ratios, 1 / MAX_CHANGE, MAX_CHANGE))
        ratios[sums[:, ROWS] < self.test.min_rows] = np.nan
        own, changes = _test_step(sign * ratios, self.test.margin)
        moved, shifts = _test_step(sign * self._measure_quiet_days(), self.test.margin)
        return self._spread(np.minimum(own, np.where(changes >= shifts / 2, moved, 1)))

    def _measure_quiet_days(self) -> Floats:
        """Return the log of the mean prediction on a quiet day of each week."""
        days = sum(self._sum_days(self.plan.select(self.labels, m)) for m in self.plan.measures[1:])
        rows, totals = np.asarray(days)[:, [ROWS, ABOVE]].T
        is_whole = (rows > 0) & (2 * rows >= np.median(rows))
        means = np.where(is_whole, totals / np.maximum(rows, TINY), np.nan)
        weeks = (one[~np.isnan(one)] for one in np.split(means, self._weeks[1:]))
        quiet = np.array([np.quantile(one, QUIET_QUANTILE) if len(one) else 0 for one in weeks])
        return np.asarray(np.log(np.where(quiet > 0, quiet, np.nan)))

    def _spread(self, weeks: Floats) -> Floats:
        """Return each week's p-value at its oldest day, and 1 at the other days."""
        chances = np.ones(len(self._days))
        chances[np.append(self._weeks[1:], len(chances)) - 1] = weeks
        return chances

    @cached_property
    def _flags(self) -> Floats:
        """Return the number of all predictions, and of those of the class of interest."""
        if self.predicted.sums.shape[1] != len(self.plan.groups) + 1:
            return np.zeros((len(self._days), 2))
        counts, name = self._sum_days(self.predicted), self.test.baseline.subject
        return np.column_stack([counts.sum(1), counts[:, (*self.plan.groups, name).index(name)]])

    @cached_property
    def _days(self) -> Floats:
        """Return the days with labels, and those between them that have only predictions."""
        labelled, served = self.labels.starts // DAY, self.predicted.starts // DAY
        between = served[(served < labelled[0]) & (served > labelled[-1])]
        return np.asarray(np.union1d(labelled, between)[::-1])

    @cached_property
    def _weeks(self) -> np.ndarray:
        """Return the index of the newest day of each week."""
        return np.unique((self._days[0] - self._days) // WEEK, return_index=True)[1]

    def _sum_days(self, history: History) -> Floats:
        return np.asarray((self._days[:, None] == history.starts // DAY) @ history.sums)

    def _sum_weeks(self, days: Floats) -> Floats:
        return np.add.reduceat(days, self._weeks)


def _test_step(weeks: Floats, margin: float) -> tuple[Floats, Floats]:
    """Return p-values and sizes for a rise of the first week, the first two, and so on.

    `weeks` are logs, or NaN to be skipped. Source: Student (1908), the two-sample t-test.
    """
    chances, steps = np.ones(len(weeks)), np.full(len(weeks), np.nan)
    known = np.flatnonzero(~np.isnan(weeks))
    values, count = weeks[known], len(known)
    if count <= MIN_EARLIER_WEEKS:
        return chances, steps
    late = np.arange(1, count - MIN_EARLIER_WEEKS + 1)
    weights = 1 / late + 1 / (count - late)
    step = np.cumsum(values - values.mean())[late - 1] * weights
    variances = np.maximum(count * values.var() - step**2 / weights, TINY) / (count - 2)
    scores = (np.log1p(margin) - step) / np.sqrt(variances * weights)
    chances[known[late - 1]] = stdtr(count - 2, scores)
    steps[known[late - 1]] = step
    return chances, steps
