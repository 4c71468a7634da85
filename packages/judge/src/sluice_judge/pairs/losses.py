"""Metrics that are the mean of a loss per row, including that of a quantile forecast."""

from math import sqrt

import numpy as np
from sluice_core.api.gate import Gate
from sluice_core.tally import ReviewRows
from sluice_core.text import format_count
from typing_extensions import override

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Effect
from sluice_judge.formatting import format_effect
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.one_look import score_errors
from sluice_judge.pairs.measure import Figure, Measure, Sample
from sluice_judge.pairs.rows import PairRows, Values
from sluice_judge.pairs.wealth import bet_on_errors

SMALLEST_PROBABILITY = 0.001
_WIDEST = 3.0
"""No error counts as more than this multiple of the cap."""
_PLAIN_CAP, _PLAIN_PROBABILITY = 1e4, float(np.finfo(float).eps)
"""Plain losses stay finite. The cap, in outlier limits, lets a correction undo a wild label.

Source: `log_loss` of scikit-learn, which clips probabilities at the machine precision.
"""

_MISSED_SIZE = 2.0
"""The loss of such a label, in typical losses. Source: `tools/bench/judge/goals.py`."""


def compute_errors(rows: PairRows, labels: Values, cap: float | None = None) -> FloatArray:
    """Return absolute errors, with each label moved to within `cap` of the nearer prediction.

    Unlike clipping the errors, this keeps the better model ahead if both are far from the label.
    A prediction that is not a finite number has the largest error.
    """
    cap = cap or rows.outlier_limit
    near = _move_labels(rows, labels, cap)
    errors: FloatArray = np.fmin(np.abs(rows.page.predictions - near), _WIDEST * cap)
    return errors


def _compute_plain_errors(rows: PairRows, labels: Values) -> FloatArray:
    """Return the absolute errors of the textbook metrics."""
    return compute_errors(rows, labels, _PLAIN_CAP * rows.outlier_limit)


def _move_labels(rows: PairRows, labels: Values, cap: float) -> FloatArray:
    near: FloatArray = np.clip(labels, rows.scores.min(axis=0) - cap, rows.scores.max(axis=0) + cap)
    return near


class ScoreLoss(Measure):
    """A loss of numbers or probabilities. Its values show how far apart the models are."""

    @override
    def compute_values(self, rows: PairRows) -> FloatArray:
        gaps: FloatArray = rows.scores - rows.scores[0]
        return gaps.clip(-rows.outlier_limit, rows.outlier_limit)


class Accuracy(Measure):
    """A wrong class loses 1. The margin is a difference."""

    deciding_rows = ReviewRows.DISAGREEMENTS
    whole_loss = 1.0

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray | BoolArray:
        return np.asarray(rows.page.predictions != labels)

    @override
    def bet(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> FloatArray:
        return bet_on_errors(moments, gain)

    @override
    def score(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> float:
        return score_errors(moments, gain)

    @override
    def build_gain(self, test: GateHypotheses, sample: Sample, limit: float) -> Gain:
        return Gain(1.0, -1.0, limit)

    @override
    def list_figures(self, test: GateHypotheses, sample: Sample) -> list[Figure]:
        stable, candidate = 1 - sample.losses[1:3] / sample.losses[0]
        return [Figure("accuracy", stable, candidate, 1, is_share=True)]

    @override
    def find_effect(self, test: GateHypotheses, sample: Sample) -> Effect:
        low, high = self.find_bounds(test, sample)
        return Effect(
            est=0.0 - self.estimate_loss(test, sample), lo=high and -high, hi=low and -low
        )

    @override
    def describe(self, test: GateHypotheses, sample: Sample) -> str:
        _, stable, candidate, *_ = self.list_figures(test, sample)[0]
        gain = format_effect(self.find_effect(test, sample), "{:+.2%}".format)
        return (
            f"accuracy: candidate {candidate:.1%} vs {test.baseline} {stable:.1%} on"
            f" {format_count(round(sample.losses[0]), 'label')}, gain {gain}"
        )


class Cost(Measure):
    """A false positive or false negative loses its cost."""

    deciding_rows = ReviewRows.FLAGGED
    needs_positive = True

    @override
    def find_highest(self, gate: Gate) -> float:
        assert gate.costs
        return max(gate.costs.false_positive, gate.costs.false_negative)

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        assert rows.query.costs
        false_positive, false_negative = rows.query.costs
        return np.where(
            rows.mark(labels), false_negative * ~rows.flags, false_positive * rows.flags
        )


class BrierScore(ScoreLoss):
    """The squared error of the probability."""

    highest = 1.0
    needs_positive = True

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return np.square(rows.probabilities - rows.mark(labels))

    @override
    def compute_similarity(self, rows: PairRows) -> FloatArray:
        stable, candidate = rows.probabilities
        return np.stack((np.square(candidate - stable), stable * (1 - stable)))


class LogLoss(ScoreLoss):
    """The negative logarithm of the probability of the true class."""

    highest = 6.908  # the loss at `SMALLEST_PROBABILITY`, rounded up
    needs_positive = True

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return _compute_log_losses(rows, labels, SMALLEST_PROBABILITY)

    @override
    def compute_plain_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return _compute_log_losses(rows, labels, _PLAIN_PROBABILITY)


def _compute_log_losses(rows: PairRows, labels: Values, least: float) -> FloatArray:
    given = np.where(rows.mark(labels), rows.probabilities, 1.0 - rows.probabilities)
    losses: FloatArray = -np.log(given.clip(least, 1 - least))
    return losses


class AbsoluteError(ScoreLoss):
    """The absolute error, up to `error.highest`."""

    is_numeric = True

    @override
    def find_highest(self, gate: Gate) -> float | None:
        return gate.error.highest if gate.error else None

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        if rows.query.error_cap is None:
            return compute_errors(rows, labels)
        errors: FloatArray = np.fmin(np.abs(rows.page.predictions - labels), rows.query.error_cap)
        return errors

    @override
    def compute_plain_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return _compute_plain_errors(rows, labels)


class SquaredError(ScoreLoss):
    """The squared error, with outlying labels clipped."""

    is_numeric = True

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return np.square(compute_errors(rows, labels, rows.query.error_cap))

    @override
    def compute_plain_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return np.square(_compute_plain_errors(rows, labels))

    @override
    def sum_excess(self, rows: PairRows, labels: Values, is_counted: BoolArray) -> FloatArray:
        cap, predictions = rows.query.error_cap or rows.outlier_limit, rows.page.predictions
        is_far = is_counted & (np.abs(predictions - labels) > _WIDEST * cap).any(axis=0)
        if not is_far.any():
            return np.zeros(4)
        errors = np.abs(predictions - _move_labels(rows, labels, cap))[:, is_far]
        # `outliers` counts larger predictions, which would erase the digits of this sum.
        errors = np.fmin(errors, rows.outlier_limit)
        stable, candidate = np.maximum(errors**2 - (_WIDEST * cap) ** 2, 0.0)
        sums: FloatArray = np.sum((stable, candidate, stable > candidate, candidate > stable), 1)
        return sums


class Ranking(Measure):
    """A positive row loses the share of all rows that outrank it.

    The mean of that share is `1/2 - (AUC - 1/2) (1 - prevalence)`. A shadow takes its ranks from
    the reference, and their mean takes the place of 1/2, which cancels most of its sampling error.
    """

    highest = 1.0
    needs_positive = only_positives = subtracts_values = True

    @override
    def compute_values(self, rows: PairRows) -> FloatArray:
        models, ranks = range(len(rows.probabilities)), rows.page.ranks
        return 1.0 - (np.stack(list(map(rows.rank, models))) if ranks is None else ranks)

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return self.compute_values(rows)

    @override
    def compute_similarity(self, rows: PairRows) -> FloatArray:
        """Treat stable's ranking as perfect, so that its calibration does not matter.

        If half of the rows are positive, the loss of AUC is then about half of 1 minus Spearman's
        correlation. Weights by score stress the top ranks, where rare positives are.
        """
        stable, candidate = self.compute_values(rows)
        weights = rows.probabilities[0]
        return np.stack((3 * weights * np.square(candidate - stable), weights))

    @override
    def build_gain(self, test: GateHypotheses, sample: Sample, limit: float) -> Gain:
        count, stable, candidate = sample.values[:3].tolist()
        offset = (candidate - stable) / max(count, 1.0)
        return Gain(1.0, -1.0, offset + limit * _compute_negative_share(sample))

    @override
    def find_effect(self, test: GateHypotheses, sample: Sample) -> Effect:
        return Effect(est=-self.estimate_loss(test, sample))

    @override
    def list_figures(self, test: GateHypotheses, sample: Sample) -> list[Figure]:
        losses, values = sample.losses, sample.values
        leads = values[1:3] / values[0] - losses[1:3] / losses[0]
        stable, candidate = np.clip(0.5 + leads / _compute_negative_share(sample), 0, 1)
        return [Figure("ROC AUC", stable, candidate, 1)]

    @override
    def describe(self, test: GateHypotheses, sample: Sample) -> str:
        _, stable, candidate, *_ = self.list_figures(test, sample)[0]
        positives = format_count(round(sample.losses[0]), "positive")
        return (
            f"ROC AUC: candidate about {candidate:.3f} vs {test.baseline} {stable:.3f} on"
            f" {positives}"
        )


def _compute_negative_share(sample: Sample) -> float:
    return 1.0 - float(sample.losses[0]) / (sample.rows + 1.0)


class PinballLoss(ScoreLoss):
    """The error times the quantile if the forecast is too low, or times the rest if it is not."""

    is_numeric = True
    needs_setting = "quantile"

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return _weigh_sides(rows, labels) * compute_errors(rows, labels)

    @override
    def compute_plain_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return _weigh_sides(rows, labels) * _compute_plain_errors(rows, labels)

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
