"""The metric of a quantile forecast."""

from math import sqrt

import numpy as np
from typing_extensions import override

from sluice_judge.e_values import FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs.losses import ScoreLoss, compute_errors, compute_plain_errors
from sluice_judge.pairs.rows import PairRows, Values

_MISSED_SIZE = 2.0
"""The loss of such a label, in typical losses. Source: `tools/bench/judge/goals.py`."""


class PinballLoss(ScoreLoss):
    """The error times the quantile if the forecast is too low, or times the rest if it is not."""

    is_numeric = True
    needs_setting = "quantile"

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return _weigh_sides(rows, labels) * compute_errors(rows, labels)

    @override
    def compute_plain_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return _weigh_sides(rows, labels) * compute_plain_errors(rows, labels)

    @override
    def score(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> float:
        """Add the variance of the labels beyond the quantile that a small table may have missed."""
        score, (total, squares) = super().score(test, moments, gain), map(float, gain.sums(moments))
        if not (score and moments[1]):
            return score
        return score / sqrt(1 + _MISSED_SIZE * moments[3] / moments[1] * abs(total) / squares)


def _weigh_sides(rows: PairRows, labels: Values) -> FloatArray:
    quantile = rows.query.quantile
    assert quantile
    return np.where(labels > rows.scores, quantile, 1 - quantile)
