"""Paired accuracy test: whether the candidate is right less often on the same requests.

Each labelled pair scores -1 (worse), 0 (same) or 1 (better). Delayed and lost labels affect both
revisions equally, because a pair has one label.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
from sluice_core.message import Message
from sluice_core.text import format_count
from sluice_core.types import Pairs, Window
from typing_extensions import override

from sluice_judge.counts import describe_metric
from sluice_judge.e_values import (
    BoolArray,
    FloatArray,
    betting_log_wealth,
    confidence_bound,
    exceeds_threshold,
    log_e_value,
)
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import format_effect
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.sequential_test import MixtureTest


@dataclass(frozen=True, slots=True)
class PairedAccuracyTest(MixtureTest):
    """Counts: worse, same, better."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return pairs_problem(window)

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `SequentialTest`."""
        assert window.pairs
        return (window.pairs.worse, window.pairs.same, window.pairs.better)

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        assert window.pairs
        return window.pairs.total

    @override
    def harm(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet that the mean loss, which is the mirrored result, is above the tolerance."""
        worse, same, better = counts.T
        return betting_log_wealth(better, same, worse, np.array([test.tolerance]))

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet that the mean loss is below the margin."""
        worse, same, better = counts.T
        return betting_log_wealth(worse, same, better, np.array([-test.margin]))

    @override
    def sums(self, test: GateHypotheses, evidence: Evidence, window: Window) -> dict[str, Any]:
        """See `MixtureTest`. The number of unlabelled pairs is replaced, not added."""
        assert window.pairs
        return {"pairs": add_pairs(evidence.pairs, window.pairs)}

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the mean result, with bounds exactly where the two tests stop rejecting."""
        pairs = evidence.pairs
        if not pairs.total:
            return Effect()
        mean = (pairs.better - pairs.worse) / pairs.total
        mirrored = Pairs(worse=pairs.better, same=pairs.same, better=pairs.worse)
        hi = _lower(mirrored, test.alpha_harm, -mean, evidence.design_effect)
        return Effect(
            est=mean,
            lo=_lower(pairs, test.alpha_safe, mean, evidence.design_effect),
            hi=None if hi is None else -hi,
        )

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        what = describe_metric(test.metric)
        pairs = evidence.pairs
        alone = f"{pairs.worse:,} only by the candidate vs {pairs.better:,} only by {test.baseline}"
        effect = self.effect(test, evidence)
        gain = format_effect(effect, "{:+.2%}".format)
        found = f"{alone} on {format_count(pairs.total, 'label')}, accuracy gain {gain}"
        return Message(
            "AccuracySummary",
            f"{what}: {found if pairs.total else 'no labelled predictions yet'}",
            metric=test.metric,
            worse=pairs.worse,
            better=pairs.better,
            total=pairs.total,
            effect=effect,
        )


def pairs_problem(window: Window) -> str:
    """Return why the pair counts are unusable, or ""."""
    pairs = window.pairs
    if pairs is None:
        return Message("MissingPairs", "the data source returned no paired counts")
    if min(pairs.worse, pairs.same, pairs.better) < 0:
        text = (
            f"the data source returned invalid paired counts: {pairs.worse} worse,"
            f" {pairs.same} same, {pairs.better} better"
        )
        return Message(
            "InvalidPairs", text, worse=pairs.worse, same=pairs.same, better=pairs.better
        )
    return ""


def add_pairs(one: Pairs, more: Pairs) -> Pairs:
    """Return the sum of two pair counts. `unlabelled` is taken from the later one."""
    return Pairs(
        worse=one.worse + more.worse,
        same=one.same + more.same,
        better=one.better + more.better,
        unlabelled=more.unlabelled,
    )


def _lower(pairs: Pairs, alpha: float, mean: float, design_effect: float) -> float | None:
    """Return the largest mean that is rejected as too low."""

    def rejected(means: FloatArray) -> BoolArray:
        def column(count: int) -> FloatArray:
            return np.full_like(means, count / design_effect)

        losses, draws, gains = map(column, (pairs.worse, pairs.same, pairs.better))
        return exceeds_threshold(
            log_e_value(betting_log_wealth(losses, draws, gains, means)), alpha
        )

    return confidence_bound(rejected, -1.0, mean)
