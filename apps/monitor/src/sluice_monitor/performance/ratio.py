"""Tests one measure of the objective against a hold-out, and describes the result."""

from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np
from scipy.special import betaincinv, ndtr, ndtri
from sluice_core.api.modelmonitor import FigureStatus
from sluice_package.holdout import Kind, Measure
from sluice_package.shares import Floats
from sluice_package.variation import DAY

from sluice_monitor.performance.alarm import (
    LATEST_ROWS,
    MIN_SUSPECT_ROWS,
    SUSPECT_ERRORS,
    TINY,
    Alarm,
    AlarmState,
    Comparison,
    compute_means,
    select_alarming,
    share_variance,
)
from sluice_monitor.performance.evidence import Evidence
from sluice_monitor.performance.figure import list_accuracies
from sluice_monitor.performance.history import INTERVAL_ERRORS, MIN_ROWS, History
from sluice_monitor.performance.plan import (
    ABOVE,
    ABOVE_SQUARES,
    BELOW,
    BELOW_SQUARES,
    PRODUCTS,
    ROWS,
)
from sluice_monitor.wording import Terms

MAX_CHANGE: Final = 100
"""The reported size of a change whose denominator is zero."""
RECENT_DAYS: Final = (7, 28)


@dataclass(frozen=True, kw_only=True)
class RatioTest:
    """The labels of one measure, and the baseline that they are compared with."""

    history: History
    baseline: Measure
    anchor: str = ""
    """The earlier revision that the baseline belongs to, if it is not the model's own."""
    margin: float
    evidence: Evidence
    overall: Comparison
    count: int
    """The number of tests that share the false alarm rate."""

    @property
    def name(self) -> str:
        """The name of the test in the stored state and in incidents."""
        name = self.baseline.name
        if self.baseline.kind is Kind.LOSS:
            name = "accuracy" if self.baseline.limit is None else "mae"
            name = "pinball" if self.baseline.quantile else name
        return f"{name} since {self.anchor}" if self.anchor else name

    @property
    def min_rows(self) -> int:
        """The fewest rows that are tested. Labels of a rare class are scarce."""
        return MIN_SUSPECT_ROWS if self.baseline.is_share else MIN_ROWS

    @cached_property
    def expected(self) -> Floats:
        """The size of the mean numerator that the baseline implies, by stretch and direction."""
        return np.abs(list_bounds(self.baseline)[1] * compute_means(self.history)[:, [BELOW]])

    @cached_property
    def comparison(self) -> Comparison:
        """Compare the numerators with the baseline's multiple of the denominators."""
        history, overall, baseline = self.history, self.overall, self.baseline
        means, (signs, values) = compute_means(history), list_bounds(baseline)
        apart, squares = _subtract(means, values)
        scales = np.abs(means[:, [BELOW]])
        learned = history.measure_correlations(*_subtract(history.sums, values))
        # with few rows, or in an older package, the measure's own correlations are unknown
        known = self._correlations if self._correlations.any() else overall.correlations
        # a stretch covers as much event time as the overall stretch that begins with it
        same = np.maximum(np.searchsorted(-overall.history.ends, -history.starts, "right") - 1, 0)
        return Comparison(
            history=history,
            excess=signs * apart,
            margins=self.margin * self.expected,
            variances=squares - apart**2,
            expected_variances=baseline.variance,
            baseline_errors=self._allowances * scales / INTERVAL_ERRORS,
            correlations=np.maximum(known, learned),
            design_effects=self.evidence.design_effects.max(axis=1, keepdims=True)[same],
            false_alarms=overall.false_alarms / self.count,
            least_periods=np.asarray(overall.least_periods)[same],
            least_seconds=np.asarray(overall.least_seconds)[same],
            min_rows=self.min_rows,
        )

    def find_suspect(self, state: AlarmState) -> Alarm | None:
        """Return a large change that neither the baseline nor the number of tests explains."""
        found = self.comparison
        chance = -ndtri(ndtr(-SUSPECT_ERRORS) / self.count) * found.own_errors
        chance = np.maximum(chance, found.errors)
        least = found.margins + np.hypot(chance, INTERVAL_ERRORS * found.baseline_errors)
        return found.find_suspect(state, least)

    def sum_up(self, shown: Alarm | None, state: AlarmState) -> Floats:
        """Return the sums since an alarm or suspicion began, or else the latest ones."""
        if shown:
            return np.asarray(select_alarming(self.history, shown).sums.sum(axis=0))
        latest = self.history.select_latest(LATEST_ROWS[0 if self.baseline.is_share else -1])
        count = max(np.count_nonzero(latest.ends >= state.cleared_at), 1)
        return np.asarray(latest.sums[:count].sum(axis=0))

    def sum_worst(self, state: AlarmState) -> Floats:
        """Return the worst of the latest sums and those of the latest weeks."""
        ends = self.history.ends
        starts = (max(ends[0] - days * DAY, state.cleared_at) for days in RECENT_DAYS)
        weeks = (self.history.sums[ends >= start].sum(axis=0) for start in starts)
        found = [self.sum_up(None, state), *(one for one in weeks if one[ROWS] >= self.min_rows)]
        return max(found, key=self.measure_change)

    def measure_change(self, sums: Floats) -> float:
        """Return how much worse the sums are, relative to the baseline."""
        signs, values = list_bounds(self.baseline)
        expected = values * sums[BELOW]
        changes = signs * (sums[ABOVE] - expected) / (np.abs(expected) + TINY)
        return float(min(changes.max(), MAX_CHANGE))

    def describe(self, sums: Floats, terms: Terms) -> str:
        """Return a sentence with the measure and both figures, without a full stop."""
        known, (rows, above, below) = self.baseline, sums[[ROWS, ABOVE, BELOW]]
        where = f"{terms.on_holdout} of {self.anchor}" if self.anchor else terms.on_holdout
        labels, name = f"on the latest {rows:,.0f} labels", repr(known.subject)
        if known.is_share:
            which = "that class" if known.kind is Kind.RECALL else "such predictions"
            return (
                f"{known.kind.title()} of class {name} is {above / rows:.1%} {labels} of {which},"
                f" and was {known.value:.1%} {where}"
            )
        if known.kind is Kind.LOSS:
            title = "Accuracy" if known.limit is None else "Mean absolute error"
            title = "Pinball loss" if known.quantile else title
            now, before = map(self.evidence.format_loss, (above / rows, known.value))
            return f"{title} is {now} {labels}, and was {before} {where}"
        if known.kind is Kind.CUSTOM:
            return (
                f"The custom loss is {above / rows:.4g} {labels}, and was {known.value:.4g} {where}"
            )
        if known.kind is Kind.TOTAL:
            now = f"{above / below:.0%} of" if below > 0 else f"{above:.4g} against {below:.4g} for"
            return (
                f"The predicted total is {now} the true total {labels}, and was"
                f" {known.value:.0%} of it {where}"
            )
        return (
            f"Calibration of the {'higher' if known.kind is Kind.HIGH else 'lower'} probabilities"
            f" of class {name}: {above / rows:.2%} predicted and {below / rows:.2%} observed"
            f" {labels}, compared with {known.value * known.scale:.2%} and {known.scale:.2%}"
            f" {where}"
        )

    def build_figure(self) -> FigureStatus:
        """Return the measure over time."""
        points = self.history.merge_to_points()
        points = points.select(points.sums[:, BELOW] > TINY**0.5)
        values = points.sums[:, ABOVE] / points.sums[:, BELOW]
        if self.baseline.is_share:
            measured = list_accuracies(points, 1 - values, points.rows)
        else:
            squares = np.maximum(_subtract(points.sums, values[:, None])[1][:, 0], 0)
            half = INTERVAL_ERRORS * np.sqrt(squares) / points.sums[:, BELOW]
            measured = points.to_measurements(values, values - half, values + half)
        return FigureStatus(
            name=self.name,
            expected=self.baseline.value,
            measured=self.evidence.replays.add_event_times(measured),
        )

    @property
    def _correlations(self) -> Floats:
        return np.array(self.baseline.correlations)[:, None]

    @cached_property
    def _allowances(self) -> Floats:
        """Return how much worse than its bounds the true baseline may be, for all tests together.

        Source: Clopper and Pearson (1934), for the limit of a share.
        """
        known, (signs, values) = self.baseline, list_bounds(self.baseline)
        level = ndtr(-INTERVAL_ERRORS) / self.count / len(signs)
        own = share_variance(self._correlations, np.array(self.evidence.holdout.periods))[0]
        shared = own + self.evidence.group_shares[0] if own else self.evidence.shared_variance
        deviation = -ndtri(level) * np.sqrt(known.variance) / known.scale
        half: Any = deviation / np.sqrt(known.rows)
        if known.is_share:
            hits = known.value * known.rows
            half = known.value - (betaincinv(hits, known.rows - hits + 1, level) if hits else 0)
        else:  # the limits of a ratio are multiplicative
            half = half + signs * (np.hypot(known.value, half) - abs(known.value))
        whole = np.hypot(half, deviation * np.sqrt(shared))
        return np.asarray(np.maximum(whole - np.abs(values - known.value), 0))


def list_bounds(measure: Measure) -> tuple[Floats, Floats]:
    """Return the directions in which a measure can get worse, and the value where each begins.

    A total or a calibration that moves towards 1 has improved.
    """
    if measure.is_share or measure.is_loss:
        return np.array([-1.0 if measure.is_share else 1.0]), np.array([measure.value])
    return np.array([1.0, -1.0]), np.array([max(measure.value, 1), min(measure.value, 1)])


def _subtract(sums: Floats, values: Floats) -> tuple[Floats, Floats]:
    """Return the sums of `above - value * below` and of its square, for each value."""
    squares = sums[:, [ABOVE_SQUARES]] - 2 * values * sums[:, [PRODUCTS]]
    return (
        sums[:, [ABOVE]] - values * sums[:, [BELOW]],
        squares + values**2 * sums[:, [BELOW_SQUARES]],
    )
