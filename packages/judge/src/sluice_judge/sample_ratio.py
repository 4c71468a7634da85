"""Sample ratio mismatch test: whether the candidate gets its configured share of requests.

A mismatch means that requests are lost, repeated or routed depending on the response. The revisions
are then compared on different requests.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from sluice_core.message import Message
from sluice_core.types import Arm, ScrapeOffset, Window
from typing_extensions import override

from sluice_judge.counts import add_arms, counts_problem, describe_metric
from sluice_judge.e_values import DOWN, HALF, SPLIT_TILTS, FloatArray, log_likelihood_ratio
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import format_ratio
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.label_coverage import weaker_side
from sluice_judge.ratio import lower_bound
from sluice_judge.sequential_test import MixtureTest

_WHOLE = 100
_ALIGNED = ScrapeOffset()
_GRID: FloatArray = np.concatenate((SPLIT_TILTS[:HALF], [1.0], SPLIT_TILTS[HALF:]))


@dataclass(frozen=True, slots=True)
class SampleRatioTest(MixtureTest):
    """Counts: stable's requests, the candidate's requests, the candidate's desired share.

    A window whose share changed, or is 0 or 100%, is counted but adds no evidence.
    """

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return counts_problem(window)

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `MixtureTest`."""
        stable, candidate = _arms(window)
        offset = window.offset if window.offset and (stable.total or candidate.total) else _ALIGNED
        if offset.is_unsteady:
            return (0.0, 0.0, 0.0)
        return (stable.total + offset.shift, candidate.total, (window.share or 0) / _WHOLE)

    @override
    def allow_for_offsets(self, counts: FloatArray, windows: Sequence[Window]) -> FloatArray:
        """Move stable's requests towards the desired share, as far as a change of load allows."""
        stable, candidate, share = counts.T
        slack = np.array([(one.offset or _ALIGNED).slack for one in windows])
        missing = candidate * (1.0 - share) / np.where(share > 0, share, 1.0) - stable
        return np.column_stack((stable + np.clip(missing, -slack, slack), candidate, share))

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        return _arms(window)[1].total

    @override
    def harm(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on odds above and below those of the desired share."""
        return _against(counts, 1.0, SPLIT_TILTS)

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet on odds ratios below the margin, and on those above its inverse."""
        under = _against(counts, test.margin, DOWN)
        over = _against(counts, 1.0 / test.margin, 1.0 / DOWN)
        return np.concatenate((under, over), axis=1)

    @override
    def log_safe(self, safe: FloatArray) -> FloatArray:
        """Return the weaker side's log e-value, because both sides must be proven."""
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
        """Return the odds ratio of actual to desired share. The bounds lie on the grid."""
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
        got = f"{candidate:,} of {both:,} went to the candidate"
        effect = self.effect(test, evidence)
        odds = format_ratio(effect)
        return Message(
            "SampleRatioSummary",
            f"{describe_metric(test.metric)}: {got}, actual to expected odds ratio {odds}",
            metric=test.metric,
            candidate=candidate,
            total=both,
            effect=effect,
        )


def _arms(window: Window) -> tuple[Arm, Arm]:
    """Return both arms, or empty ones if the share is unknown or excludes a revision."""
    assert window.stable
    assert window.candidate
    if window.share is None or not 0 < window.share < _WHOLE:
        return Arm(total=0, bad=0), Arm(total=0, bad=0)
    return window.stable, window.candidate


def _against(counts: FloatArray, odds: float, tilts: FloatArray) -> FloatArray:
    """Return the log factors of odds ratios `odds * tilts` against `odds`."""
    stable, candidate, share = counts.T
    return log_likelihood_ratio(
        candidate, candidate + stable, share * odds / (share * odds + 1 - share), tilts
    )
