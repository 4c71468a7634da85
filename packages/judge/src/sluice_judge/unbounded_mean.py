"""Test of the mean of unbounded values: a normal mixture with estimated variances.

Its error rates are asymptotic, because it relies on a time-uniform central limit theorem. It
therefore gives no evidence until both means have a sufficient effective sample size, and it uses
the larger of the two variances.

Source: Waudby-Smith, Arbour, Sinha, Kennedy, Ramdas: Time-uniform central limit theory and
asymptotic confidence sequences, 2024; Robbins 1970 (normal mixtures).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import erfc, log, sqrt
from typing import Any

import numpy as np
from sluice_core.types import KpiSums, Window

from sluice_judge.counts import Worths, add_kpi_sums, coverage_problem, format_kpi, kpi_problem
from sluice_judge.e_values import BoolArray, FloatArray, confidence_bound
from sluice_judge.evidence import Effect, Evidence, Spread
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.late_harm import add_late_gain
from sluice_judge.sequential_test import EvidenceUpdate

TUNED = 1_000.0
"""The harmonic sample size of both revisions at which the mixture bets half of its stakes. It is
most efficient at about ten times this size.
"""
MIN_EFFECTIVE_SIZE = 100.0
"""The effective sample size that each revision needs before the test gives any evidence. Source:
Kish's effective sample size, `(sum y)^2 / sum y^2`.
"""
_FARTHEST = 50.0
_DEEPEST = -37.0
"""Below this score, the tail of the normal distribution underflows."""


@dataclass(frozen=True, slots=True)
class UnboundedMeanTest:
    """Tests unbounded means, using weighted sums of both means and of their variance weights.

    A window with `n0` and `n1` predictions has weight `h = n0 n1 / (n0 + n1)`, so effects common to
    both revisions cancel.
    """

    less_is_better: bool = False
    """Whether the sums are errors instead of business values."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return kpi_problem(window) or coverage_problem(test.min_coverage, window)

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        assert window.worth
        return window.worth[1].count

    def changes(
        self, test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
    ) -> list[EvidenceUpdate]:
        """See `SequentialTest`."""
        return [
            self._change(test, one, window) for one, window in zip(evidence, windows, strict=True)
        ]

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the candidate's mean over stable's, with bounds where the tests stop rejecting."""
        stable, candidate, _, _ = evidence.spread
        if evidence.worth is None or stable <= 0 or candidate <= 0:
            return Effect()
        est = candidate / stable
        alphas = (test.alpha_safe, test.alpha_harm)
        variances = self._estimate_variances(test, evidence.worth)
        low, high = _bounds(
            evidence.spread, est, alphas[::-1] if self.less_is_better else alphas, variances
        )
        return Effect(est=est, lo=low, hi=high)

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        return format_kpi(test, evidence, self.effect(test, evidence))

    def _estimate_variances(self, test: GateHypotheses, worth: Worths) -> tuple[float, float]:
        """Return the variances for the tests of safety and of harm. 0 gives no evidence."""
        variance = estimate_variance(worth)
        return variance, variance

    def _change(self, test: GateHypotheses, evidence: Evidence, window: Window) -> EvidenceUpdate:
        assert window.worth
        worth = add_kpi_sums(evidence.worth, window.worth)
        more = _weighted_means(window.worth)
        spread, safe_spread = (
            add_spreads(evidence.spread, more),
            add_spreads(evidence.safe_spread, more),
        )
        variance, of_harm = self._estimate_variances(test, worth)
        if self.less_is_better:
            harm = log_more(spread, of_harm, np.array([test.harm_ratio]))
            safe = log_less(safe_spread, variance, np.array([test.margin]))
        else:
            harm = log_less(spread, of_harm, np.ones(1))
            safe = log_more(safe_spread, variance, np.array([1.0 / test.margin]))
        log_harm = float(harm[0])
        late: dict[str, Any] = {}
        if test.detects_late_harm:
            scaled = self._scale_gain(test, evidence, window.worth)
            late, log_harm = add_late_gain(evidence, log_harm, *scaled)
        return EvidenceUpdate(
            fields={"worth": worth, "spread": spread, "safe_spread": safe_spread, **late},
            log_harm=log_harm,
            log_safe=float(safe[0]),
        )

    def _scale_gain(
        self, test: GateHypotheses, evidence: Evidence, window: Worths
    ) -> tuple[float, float, float]:
        """Return the arguments of `add_late_gain`; zeros until earlier windows give the scale."""
        variance = self._estimate_variances(test, evidence.worth)[1] if evidence.worth else 0.0
        if evidence.worth is None or not variance or not (window[0].count and window[1].count):
            return 0.0, 0.0, 0.0
        ratio, sign = (test.harm_ratio, 1.0) if self.less_is_better else (1.0, -1.0)
        stable, candidate, weigh_stable, weigh_candidate = _weighted_means(window)
        weights = (ratio**2 * weigh_stable, weigh_candidate)
        mean = evidence.worth[0].total / evidence.worth[0].count
        squares = sum(
            weight * (compute_variance(sums) + (sums.total / sums.count - center) ** 2)
            for weight, sums, center in zip(weights, window, (mean, ratio * mean), strict=True)
        )
        gain = sign * (candidate - ratio * stable)
        return gain / sqrt(variance), squares / variance, sum(weights)


def log_mixture(gain: FloatArray, variance: FloatArray, size: FloatArray | float) -> FloatArray:
    """Return the log one-sided normal mixture against "the expected gain is at most 0".

    Shapes: all alike; result: the same.
    Source: the mean of exp(t gain - t^2 variance / 2) over t > 0, half normal with precision
    `variance * TUNED / size`.
    """
    shrunk = size / (size + TUNED)
    score = np.clip(gain / np.sqrt(np.where(variance > 0, variance, np.inf)), _DEEPEST, None)
    tail = np.array([log(erfc(-one / sqrt(2.0))) for one in np.ravel(score * np.sqrt(shrunk))])
    value: FloatArray = (
        0.5 * np.log1p(-shrunk) + 0.5 * score**2 * shrunk + tail.reshape(score.shape)
    )
    return np.where(variance > 0, value, 0.0)


def estimate_variance(worth: Worths) -> float:
    """Return the larger of the two variances, or 0 while an effective sample is too small."""
    return (
        0.0
        if min(map(compute_effective_size, worth)) < MIN_EFFECTIVE_SIZE
        else max(map(compute_variance, worth))
    )


def compute_effective_size(moments: KpiSums) -> float:
    """Return Kish's effective sample size."""
    return moments.total**2 / moments.squares if moments.squares else 0.0


def compute_variance(moments: KpiSums) -> float:
    """Return the variance of the summed values, of which there must be at least one."""
    mean = moments.total / moments.count
    return max(moments.squares / moments.count - mean**2, 0.0)


def _weighted_means(worth: Worths) -> Spread:
    stable, candidate = worth
    if not stable.count or not candidate.count:
        return (0.0, 0.0, 0.0, 0.0)
    size = stable.count * candidate.count / (stable.count + candidate.count)
    return (
        size * stable.total / stable.count,
        size * candidate.total / candidate.count,
        size**2 / stable.count,
        size**2 / candidate.count,
    )


def add_spreads(one: Spread, other: Spread) -> Spread:
    """Return the sums of two sets of values together."""
    return (one[0] + other[0], one[1] + other[1], one[2] + other[2], one[3] + other[3])


def log_less(spread: Spread, variance: float, ratios: FloatArray) -> FloatArray:
    """Return log e-values against "the candidate's mean is at least `ratio` times stable's"."""
    stable, candidate, weigh_stable, weigh_candidate = spread
    noise = variance * (ratios**2 * weigh_stable + weigh_candidate)
    return log_mixture(ratios * stable - candidate, noise, weigh_stable + weigh_candidate)


def log_more(spread: Spread, variance: float, ratios: FloatArray) -> FloatArray:
    """Return log e-values against "the candidate's mean is at most `ratio` times stable's"."""
    stable, candidate, weigh_stable, weigh_candidate = spread
    noise = variance * (ratios**2 * weigh_stable + weigh_candidate)
    return log_mixture(candidate - ratios * stable, noise, weigh_stable + weigh_candidate)


def _bounds(
    spread: Spread, est: float, alphas: tuple[float, float], variances: tuple[float, float]
) -> tuple[float | None, float | None]:
    """Return the bounds where the two one-sided tests stop rejecting, each at its alpha."""

    def too_low(logs: FloatArray) -> BoolArray:
        found: BoolArray = log_more(spread, variances[0], np.exp(logs)) >= -log(alphas[0])
        return found

    def too_high(logs: FloatArray) -> BoolArray:
        found: BoolArray = log_less(spread, variances[1], np.exp(logs)) >= -log(alphas[1])
        return found

    low = confidence_bound(too_low, -log(_FARTHEST), log(est))
    high = confidence_bound(too_high, log(_FARTHEST), log(est))
    return (
        None if low is None else float(np.exp(low)),
        None if high is None else float(np.exp(high)),
    )
