"""Sample ratio: does the candidate get the share of requests that it was given?

A share that differs says that requests are lost, repeated or routed by something that depends on
the answer; whatever is compared then is compared on different requests.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
from typing_extensions import override

from sluice_operator.judge.counts import add_arms, counts_problem, describe_metric
from sluice_operator.judge.e_values import DOWN, HALF, SPLIT_TILTS, FloatArray, log_likelihood_ratio
from sluice_operator.judge.evidence import Effect, Evidence
from sluice_operator.judge.hypothesis import GateHypotheses
from sluice_operator.judge.label_coverage import weaker_side
from sluice_operator.judge.ratio import format_ratio, lower_bound
from sluice_operator.judge.sequential_test import MixtureTest
from sluice_operator.message import Message
from sluice_operator.types import Arm, Window

_WHOLE = 100
_GRID: FloatArray = np.concatenate((SPLIT_TILTS[:HALF], [1.0], SPLIT_TILTS[HALF:]))


@dataclass(frozen=True, slots=True)
class SampleRatioTest(MixtureTest):
    """Counts: requests of stable, of the candidate, and the share that the candidate was given.

    A window whose share changed, or that has one revision alone, counts as seen and says nothing.
    """

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return counts_problem(window)

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `MixtureTest`."""
        stable, candidate = _arms(window)
        return (stable.total, candidate.total, (window.share or 0) / _WHOLE)

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        return _arms(window)[1].total

    @override
    def harm(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Odds above and below those of the share, against these."""
        return _against(counts, 1.0, SPLIT_TILTS)

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Odds below the margin against it, beside odds above its inverse against that."""
        under = _against(counts, test.margin, DOWN)
        over = _against(counts, 1.0 / test.margin, 1.0 / DOWN)
        return np.concatenate((under, over), axis=1)

    @override
    def log_safe(self, safe: FloatArray) -> FloatArray:
        """Both sides must be proven."""
        return weaker_side(safe)

    @override
    def sums(self, test: GateHypotheses, evidence: Evidence, window: Window) -> dict[str, Any]:
        """See `MixtureTest`."""
        stable, candidate = _arms(window)
        share = (window.share or 0) / _WHOLE
        more = (candidate.total * (1.0 - share), stable.total * share)
        return {
            "stable": add_arms(evidence.stable, stable),
            "candidate": add_arms(evidence.candidate, candidate),
            "strata": (evidence.strata[0] + more[0], evidence.strata[1] + more[1]),
        }

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """The candidate's odds over those of its share; the bounds are points of the grid."""
        above, under = evidence.strata
        curve = np.array((*evidence.harm[:HALF], 0.0, *evidence.harm[HALF:]))
        low = lower_bound(curve, _GRID, test.alpha_harm)
        high = lower_bound(curve[::-1], 1.0 / _GRID[::-1], test.alpha_safe)
        return Effect(
            est=above / under if under else None, lo=low, hi=None if high is None else 1.0 / high
        )

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        candidate, both = evidence.candidate.total, evidence.candidate.total + evidence.stable.total
        got = f"{candidate:,} of {both:,} to the candidate"
        effect = self.effect(test, evidence)
        odds = format_ratio(effect)
        return Message(
            "SampleRatioSummary",
            f"{describe_metric(test.metric)}: {got}; odds over those expected {odds}",
            metric=test.metric,
            candidate=candidate,
            total=both,
            effect=effect,
        )


def _arms(window: Window) -> tuple[Arm, Arm]:
    """Requests of both; none where the share is not known or leaves out one of them."""
    assert window.stable
    assert window.candidate
    if window.share is None or not 0 < window.share < _WHOLE:
        return Arm(total=0, bad=0), Arm(total=0, bad=0)
    return window.stable, window.candidate


def _against(counts: FloatArray, odds: float, tilts: FloatArray) -> FloatArray:
    """Log factors of `odds * tilts` times the odds of the share, against `odds` times these."""
    stable, candidate, share = counts.T
    return log_likelihood_ratio(
        candidate, candidate + stable, share * odds / (share * odds + 1 - share), tilts
    )
