"""Tests of a bounded mean value or mean error of predictions: the ratio test on sums.

A value in [0, 1] varies no more than a Bernoulli variable with the same mean, so sums of values can
replace the ratio test's counts of bad requests. Because a lower value is harm, the roles are
swapped: the ratio is stable's mean over the candidate's.

Source: exp is convex, so E[exp(t y)] <= 1 + E[y] (exp(t) - 1) for y in [0, 1] (Hoeffding 1963).
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
from sluice_core.types import KpiSums, Window
from typing_extensions import override

from sluice_judge.counts import (
    add_kpi_sums,
    coverage_problem,
    format_invalid_sums,
    format_kpi,
    kpi_problem,
)
from sluice_judge.e_values import SAFE_TILTS, FloatArray
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.ratio import RatioTest, add_stratum, ratio_effect, ratio_factors

_ROUNDING = 1e-9
"""Rounding tolerance for a sum of floats, as a share of its maximum."""


@dataclass(frozen=True, slots=True)
class BoundedMeanTest(RatioTest):
    """Counts: the candidate's predictions and values (scaled to the range), then stable's."""

    @override
    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        if problem := kpi_problem(window) or coverage_problem(test.min_coverage, window):
            return problem
        assert window.worth
        for who, moments in zip(("stable", "candidate"), window.worth, strict=True):
            part = _parts(test, moments)
            if not -_ROUNDING <= part / max(moments.count, 1) <= 1 + _ROUNDING:
                return format_invalid_sums(who, moments)
        return ""

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `MixtureTest`."""
        assert window.worth
        stable, candidate = window.worth
        return (
            *(candidate.count, max(_parts(test, candidate), 0.0)),
            *(stable.count, max(_parts(test, stable), 0.0)),
        )

    @override
    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        assert window.worth
        return window.worth[1].count

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on ratios below the margin, corrected for what negative values may hide."""
        factors = ratio_factors(counts, test.margin, SAFE_TILTS)
        floor, size = _range(test)
        if floor == 0:
            return factors
        one_of_stable = counts * (1.0, 0.0, 1.0, 0.0) + (0.0, 0.0, 0.0, 1.0)
        win = np.exp(ratio_factors(one_of_stable, test.margin, SAFE_TILTS))
        hidden: FloatArray = counts[:, 2:3] * (1.0 - win) * ((test.margin - 1.0) * floor / size)
        return factors + hidden

    @override
    def sums(self, test: GateHypotheses, evidence: Evidence, window: Window) -> dict[str, Any]:
        """See `MixtureTest`."""
        assert window.worth
        return {
            "worth": add_kpi_sums(evidence.worth, window.worth),
            "strata": add_stratum(evidence.strata, self.counts(test, window)),
        }

    @override
    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the candidate's mean over stable's, both shifted if values can be negative."""
        swapped = ratio_effect(test, evidence)
        return Effect(est=_inverse(swapped.est), lo=_inverse(swapped.hi), hi=_inverse(swapped.lo))

    @override
    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        return format_kpi(test, evidence, self.effect(test, evidence))


def _range(test: GateHypotheses) -> tuple[float, float]:
    """Return the lowest value, which is 0 unless values can be negative, and the range's size."""
    assert test.lowest is not None
    assert test.highest is not None
    floor = min(test.lowest, 0.0)
    return floor, test.highest - floor


def _parts(test: GateHypotheses, moments: KpiSums) -> float:
    floor, size = _range(test)
    return (moments.total - moments.count * floor) / size


def _inverse(value: float | None) -> float | None:
    return 1.0 / value if value else None


@dataclass(frozen=True, slots=True)
class BoundedErrorRatioTest(BoundedMeanTest):
    """Counts: stable's predictions and errors (scaled to the highest), then the candidate's.

    This is the test of bounded means on split traffic, where lower is better. An error scaled to
    [0, 1] varies no more than a Bernoulli variable with the same mean, so the sums can replace the
    ratio test's counts of bad requests.
    """

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `MixtureTest`."""
        total, error, stable_total, stable_error = super(BoundedErrorRatioTest, self).counts(
            test, window
        )
        return (stable_total, stable_error, total, error)

    @override
    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the candidate's mean error over stable's."""
        return ratio_effect(test, evidence)
