"""Betting test on the bounded errors of paired predictions.

The wealth of each bet has a lower bound in terms of the sum of the gains and the sum of their
squares. Small errors are therefore strong evidence even if large ones are possible.

Source: log(1 + t x) >= t x + x^2 (log(1 - t) + t) for x >= -1 and 0 <= t < 1 (Fan, Grama, Liu:
Exponential inequalities for martingales with applications, 2015, Lemma 4.1).
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
from sluice_core.types import Window
from typing_extensions import override

from sluice_judge.counts import add_kpi_sums
from sluice_judge.e_values import BETS, FloatArray, log_e_value
from sluice_judge.error_gain import (
    Gain,
    errors_problem,
    find_effect,
    format_errors,
    gain_within,
    harm_gain,
    to_counts,
)
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.sequential_test import MixtureTest

_COST: FloatArray = -np.log1p(-BETS) - BETS
"""The penalty per squared gain, for each stake."""


def log_stakes(counts: FloatArray, gain: Gain, highest: float) -> FloatArray:
    """Return a lower bound on each stake's log wealth for "the expected gain is above 0".

    Shapes: counts: (batch, 6); result: (batch, points).
    """
    loss = gain.greatest_loss(highest)
    if loss <= 0:  # no prediction can exceed such a margin
        return np.zeros((len(counts), len(BETS)))
    total, squares = gain.sums(counts)
    return BETS * (total / loss)[:, None] - _COST * (squares / loss**2)[:, None]


@dataclass(frozen=True, slots=True)
class BoundedErrorTest(MixtureTest):
    """Tests bounded errors. See `error_gain.to_counts` for the count columns."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return errors_problem(test, window)

    @override
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """See `MixtureTest`."""
        return to_counts(window)

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        assert window.worth
        return window.worth[1].count

    @override
    def harm(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet that the candidate's error exceeds stable's, or the limit."""
        assert test.highest is not None
        return log_stakes(counts, harm_gain(test), test.highest)

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Bet that the candidate's error is within the margin."""
        assert test.highest is not None
        return log_stakes(counts, gain_within(test, test.margin), test.highest)

    @override
    def sums(self, test: GateHypotheses, evidence: Evidence, window: Window) -> dict[str, Any]:
        """See `MixtureTest`."""
        assert window.worth
        return {
            "worth": add_kpi_sums(evidence.worth, window.worth),
            "products": evidence.products + window.products,
        }

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the increase in mean error, or the mean itself for an Absolute gate."""
        counts, highest = np.array([to_counts(evidence)]) / evidence.design_effect, test.highest
        assert highest is not None

        def log_e(gain: Gain) -> float:
            return float(log_e_value(log_stakes(counts, gain, highest))[0])

        return find_effect(test, evidence, log_e)

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        return format_errors(test, evidence, self.effect(test, evidence))
