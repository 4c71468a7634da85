"""Absolute test: whether the candidate's bad rate is above or below a constant.

There is no control group, so an incident that affects both revisions counts against the candidate.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import numpy as np
from sluice_core.message import Message
from sluice_core.types import Arm, Window
from typing_extensions import override

from sluice_judge.bursts import find_burst_size
from sluice_judge.counts import (
    add_arms,
    arm_problem,
    coverage_problem,
    describe_metric,
    format_counts,
)
from sluice_judge.e_values import (
    HARM_TILTS,
    SAFE_TILTS,
    BoolArray,
    FloatArray,
    confidence_bound,
    exceeds_threshold,
    log_e_value,
    log_likelihood_ratio,
)
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import NO_SAMPLES, format_percent, format_rate
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.sequential_test import MixtureTest

_FARTHEST_LOGIT = 16.0
"""Rates are searched between one in nine million and its complement."""


@dataclass(frozen=True, slots=True)
class RateTest(MixtureTest):
    """Counts: candidate total, candidate bad."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        problem = arm_problem("candidate", window.candidate)
        return problem or coverage_problem(test.min_coverage, window)

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `SequentialTest`."""
        assert window.candidate
        return (window.candidate.total, window.candidate.bad)

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        assert window.candidate
        return window.candidate.total

    @override
    def harm(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on rates above the margin."""
        total, bad = counts.T
        return log_likelihood_ratio(bad, total, np.array([test.margin]), HARM_TILTS)

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on rates below the margin."""
        total, bad = counts.T
        return log_likelihood_ratio(bad, total, np.array([test.margin]), SAFE_TILTS)

    @override
    def sums(self, test: GateHypotheses, evidence: Evidence, window: Window) -> dict[str, Any]:
        """See `MixtureTest`."""
        return {"candidate": add_arms(evidence.candidate, window.candidate)}

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the bad rate, with bounds exactly where the two tests stop rejecting."""
        size = find_burst_size(evidence.bursts) or 1.0
        return _search_bounds(evidence.candidate, test.alpha_harm, test.alpha_safe, size)

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        what = describe_metric(test.metric)
        arm = format_counts(evidence.candidate)
        effect = self.effect(test, evidence)
        rate = format_rate(effect)
        found = f"{arm}, rate {rate}" if evidence.candidate.total else NO_SAMPLES
        return Message(
            "RateSummary",
            f"{what}: {found}; limit {format_percent(test.margin)}",
            metric=test.metric,
            bad=evidence.candidate.bad,
            total=evidence.candidate.total,
            margin=test.margin,
            effect=effect,
        )


def rate_effect(test: GateHypotheses, arm: Arm) -> Effect:
    """Return the arm's rate, with bounds where the one-sided tests stop rejecting."""
    return _search_bounds(arm, test.alpha_harm, test.alpha_safe)


@lru_cache(maxsize=1024)
def _search_bounds(arm: Arm, alpha_harm: float, alpha_safe: float, size: float = 1.0) -> Effect:
    """Search the bounds. Cached for a pass's status, record and event, and for equal gates."""
    if not arm.total:
        return Effect()
    return Effect(
        est=arm.bad / arm.total,
        lo=_bound(arm, HARM_TILTS, alpha_harm, -_FARTHEST_LOGIT, size),
        hi=_bound(arm, SAFE_TILTS, alpha_safe, _FARTHEST_LOGIT, size),
    )


def _bound(arm: Arm, tilts: FloatArray, alpha: float, outer: float, size: float) -> float | None:
    """Return the rejected rate nearest to the observed one, searching from `outer`."""

    def rejected(logits: FloatArray) -> BoolArray:
        rates = 1.0 / (1.0 + np.exp(-logits))
        bad, total = np.full_like(rates, arm.bad / size), np.full_like(rates, arm.total / size)
        return exceeds_threshold(log_e_value(log_likelihood_ratio(bad, total, rates, tilts)), alpha)

    found = confidence_bound(rejected, outer, _logit(arm.bad / arm.total))
    return None if found is None else float(1.0 / (1.0 + np.exp(-found)))


def _logit(rate: float) -> float:
    if rate in {0.0, 1.0}:
        return _FARTHEST_LOGIT if rate else -_FARTHEST_LOGIT
    return float(np.log(rate / (1.0 - rate)))
