"""Relative test: the ratio of the candidate's bad rate to stable's over the same period.

Given each revision's number of requests in a window, a bad request is the candidate's with odds
`ratio * candidate total / stable total`, whatever the shared base rate. Daily load and incidents
that affect both revisions therefore cancel. A window without bad requests, or without requests for
one revision, is counted but has no information about the ratio.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from sluice_core.message import Message
from sluice_core.types import Arm, Window
from typing_extensions import override

from sluice_judge.bursts import compute_burst_factors, find_burst_size, widen_tolerance
from sluice_judge.counts import (
    add_arms,
    counts_problem,
    coverage_problem,
    describe_metric,
    format_arms,
)
from sluice_judge.e_values import (
    HARM_TILTS,
    POINTS,
    SAFE_TILTS,
    FloatArray,
    log_likelihood_ratio,
)
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import NO_SAMPLES, format_adjusted_ratio
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.sequential_test import MixtureTest

_RATIOS: FloatArray = np.concatenate((1.0 / HARM_TILTS[::-1], [1.0], HARM_TILTS))
"""The ratios from 1/50 to 50 whose likelihood is stored for the confidence interval."""
_REACH = int(POINTS * np.log(5.0) / np.log(50.0))
"""Number of grid points from a ratio down to a fifth of it, the range of the safety mixture."""

_UNDER = np.arange(len(_RATIOS))[:, None] + np.arange(_REACH)
"""Row r holds the indexes of the `_REACH` ratios below ratio r, after `_REACH` padding entries."""
_LOG_CAP = 700.0
"""A cap for logarithms that exceeds any threshold and does not overflow in `exp`."""


def ratio_factors(counts: FloatArray, ratio: float, tilts: FloatArray) -> FloatArray:
    """Return the log factors of `ratio * tilts` against `ratio`, or 0 for an empty arm.

    Shapes: counts: (batch, 4), columns as those of `RatioTest`; result: (batch, points).
    """
    stable_total, stable_bad, total, bad = counts.T
    informative = (stable_total > 0) & (total > 0)
    odds = total * ratio
    share = odds / np.where(informative, odds + stable_total, 1.0)
    return log_likelihood_ratio(
        np.where(informative, bad, 0.0),
        np.where(informative, bad + stable_bad, 0.0),
        np.where(informative, share, 0.0),
        tilts,
    )


def add_nearby_bad(counts: FloatArray, nearby: Sequence[int]) -> FloatArray:
    """Add the bad requests that stable may have had, up to the candidate's share of bad ones.

    Shapes: counts, result: (batch, 4), columns as those of `RatioTest`; nearby: (batch,).
    """
    if not any(nearby):
        return counts
    stable_total, stable_bad, total, bad = counts.T
    excess = np.floor(bad * stable_total / np.maximum(total, 1.0)) - stable_bad
    return np.column_stack((stable_total, stable_bad + np.clip(excess, 0.0, nearby), total, bad))


def get_nearby_bad(window: Window, boundary: int = 0) -> int:
    """Return the bad requests in doubt at a latency boundary, or for the arms."""
    doubts = (window.offset.nearby_bad, window.offset.step_bad) if window.offset else ()
    return sum(one[boundary] for one in doubts if boundary < len(one))


@dataclass(frozen=True, slots=True)
class RatioTest(MixtureTest):
    """Counts: stable total, stable bad, candidate total, candidate bad."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return counts_problem(window) or coverage_problem(test.min_coverage, window)

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `MixtureTest`."""
        stable, candidate = self.arms(window)
        return (stable.total, stable.bad, candidate.total, candidate.bad)

    def arms(self, window: Window) -> tuple[Arm, Arm]:
        """Return the arms to compare: stable first, then the candidate."""
        assert window.stable
        assert window.candidate
        return window.stable, window.candidate

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        return self.arms(window)[1].total

    @override
    def allow_for_offsets(self, counts: FloatArray, windows: Sequence[Window]) -> FloatArray:
        """Assume that an incident in stable's neighbouring scrapes hit the candidate too."""
        return add_nearby_bad(counts, list(map(get_nearby_bad, windows)))

    @override
    def harm(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on ratios above the tolerated one."""
        return ratio_factors(counts, test.harm_ratio, HARM_TILTS)

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on ratios below the margin."""
        return ratio_factors(counts, test.margin, SAFE_TILTS)

    @override
    def allow_for_bursts(
        self, test: GateHypotheses, counts: FloatArray, sums: FloatArray
    ) -> tuple[FloatArray, FloatArray]:
        """Protect both sides against bursts of up to `max_burst` failures."""
        tolerance = widen_tolerance(counts, test.harm_ratio)
        margin = np.full(len(counts), test.margin)
        return (
            compute_burst_factors(counts, tolerance, HARM_TILTS, test.max_burst, sums),
            compute_burst_factors(counts, margin, SAFE_TILTS, test.max_burst, sums),
        )

    @override
    def select_series(self, counts: FloatArray) -> FloatArray:
        """Measure stable, because a regression of the candidate would look like a burst."""
        return counts[:, :2]

    @override
    def harm_other_side(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on ratios below the tolerated one."""
        return ratio_factors(counts, test.harm_ratio, 1.0 / HARM_TILTS)

    @override
    def sums(self, test: GateHypotheses, evidence: Evidence, window: Window) -> dict[str, Any]:
        """See `MixtureTest`."""
        stable, candidate = self.arms(window)
        return {
            "stable": add_arms(evidence.stable, stable),
            "candidate": add_arms(evidence.candidate, candidate),
            "strata": add_stratum(evidence.strata, self.counts(test, window)),
        }

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the ratio of bad rates. The bounds lie on a grid with steps of 6%."""
        return ratio_effect(test, evidence)

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        what = describe_metric(test.metric)
        arms = format_arms(evidence.candidate, evidence.stable)
        effect = self.effect(test, evidence)
        has_samples = evidence.candidate.total or evidence.stable.total
        found = f"{arms}, {format_adjusted_ratio(effect)}" if has_samples else NO_SAMPLES
        return Message(
            "RatioSummary",
            f"{what}: {found}",
            metric=test.metric,
            candidate=(evidence.candidate.bad, evidence.candidate.total),
            stable=(evidence.stable.bad, evidence.stable.total),
            effect=effect,
        )


def ratio_effect(test: GateHypotheses, evidence: Evidence) -> Effect:
    """Return the ratio over all windows, with bounds from the likelihoods on the grid."""
    above, under = evidence.strata
    curve = _ratio_likelihoods(evidence) / (find_burst_size(evidence.bursts) or 1.0)
    ratios = test.harm_ratio * _RATIOS
    return Effect(
        est=above / under if under else None,
        lo=lower_bound(curve, ratios, test.alpha_harm),
        hi=_upper(curve, ratios, test.alpha_safe),
    )


def add_stratum(sums: tuple[float, float], counts: tuple[float, ...]) -> tuple[float, float]:
    """Add one stratum to the Mantel-Haenszel sums.

    Source: Mantel, Haenszel 1959; for ratios of rates: Greenland, Robins 1985.
    """
    stable_total, stable_bad, total, bad = counts
    both = stable_total + total
    if not both:
        return sums
    return (sums[0] + bad * stable_total / both, sums[1] + stable_bad * total / both)


def _ratio_likelihoods(evidence: Evidence) -> FloatArray:
    """Return the log likelihood of each of `_RATIOS`, relative to a ratio of 1."""
    return np.array((*reversed(evidence.below), 0.0, *evidence.harm))


def lower_bound(curve: FloatArray, ratios: FloatArray, alpha: float) -> float | None:
    """Return the largest ratio for which "at most this" is rejected. At 1 it is the harm test.

    Shapes: curve: log likelihood of each ratio, in ascending order of the ratios.
    """
    above = np.logaddexp.accumulate(curve[::-1])[::-1][1:]
    points = np.arange(len(above), 0, -1)
    rejected = above - np.log(points) - curve[:-1] >= -np.log(alpha)
    first = int(rejected.argmin()) if not rejected.all() else len(rejected)
    return float(ratios[first - 1]) if first else None


def _upper(curve: FloatArray, ratios: FloatArray, alpha: float) -> float | None:
    """Return the smallest ratio for which ratios down to its fifth reject "at least this"."""
    padded = np.concatenate((np.full(_REACH, -np.inf), curve))
    # without these variables, mypy spends minutes on the overloads of the nested calls
    gains: FloatArray = padded[_UNDER] - curve[:, None]
    capped: FloatArray = np.minimum(gains, _LOG_CAP)
    wealth = np.exp(capped)
    kept = np.flatnonzero(np.add.reduce(wealth, axis=-1) < _REACH / alpha)
    first = int(kept[-1]) + 1
    return float(ratios[first]) if first < len(ratios) else None
