"""The metric of a model whose users act on a fixed share of the rows."""

from dataclasses import replace

import numpy as np
from sluice_core.tally import ReviewRows
from sluice_core.text import format_count
from typing_extensions import override

from sluice_judge.e_values import FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Effect
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs.losses import Accuracy
from sluice_judge.pairs.measure import Figure, Sample
from sluice_judge.pairs.rows import PairRows, Values
from sluice_judge.pairs.wealth import gain_over_ratio

_MAX_RATIO = 100.0


class TopPrecision(Accuracy):
    """A positive row loses 1 if it is not among a model's top rows.

    Both models select equally many rows, so precision and recall change by the same ratio. In a
    shadow, the cuts come from the first pairs, and later rows can make the numbers differ. Each
    test then assumes the worst: the surplus rows have no positives, or as many as the other ones.
    """

    needs_positive = only_positives = True
    needs_setting = "capacity"
    deciding_rows = ReviewRows.RANDOM

    @override
    def compute_values(self, rows: PairRows) -> FloatArray:
        assert rows.reference.cut
        scores, (cuts, shares) = rows.probabilities, np.reshape(rows.reference.cut, (2, 2, 1))
        # A tie counts as the mean of a random choice, so the order of the rows does not matter.
        unflagged: FloatArray = 1.0 - np.where(scores == cuts, shares, scores > cuts)
        return unflagged

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        return self.compute_values(rows)

    @override
    def build_gain(self, test: GateHypotheses, sample: Sample, limit: float) -> Gain:
        return gain_over_ratio(1.0 - limit)

    @override
    def log_within(self, test: GateHypotheses, sample: Sample, limit: float) -> float:
        return super().log_within(test, sample, 1 - (1 - limit) * max(_compare_sizes(sample), 1))

    @override
    def log_harm(self, test: GateHypotheses, sample: Sample, limit: float) -> float:
        test = replace(test, detects_late_harm=False)  # the numbers are known only for all rows
        return super().log_harm(test, sample, 1 - (1 - limit) * min(_compare_sizes(sample), 1))

    @override
    def find_effect(self, test: GateHypotheses, sample: Sample) -> Effect:
        return Effect(est=-self.estimate_loss(test, sample))

    @override
    def list_figures(self, test: GateHypotheses, sample: Sample) -> list[Figure]:
        count, shares = sample.losses[0], _compute_shares(sample)
        hits = count - sample.losses[1:3]
        precision = np.minimum(hits / np.where(shares > 0, shares * sample.rows, 1.0), 1.0)
        return [
            Figure("precision at capacity", precision[0], precision[1], 1, is_share=True),
            Figure("recall at capacity", hits[0] / count, hits[1] / count, 1, is_share=True),
        ]

    @override
    def describe(self, test: GateHypotheses, sample: Sample) -> str:
        precision, _ = self.list_figures(test, sample)
        stable, candidate = 100 * _compute_shares(sample)
        return (
            f"precision: candidate {precision.candidate:.1%} in its top {candidate:.3g}% of the"
            f" rows vs {test.baseline} {precision.stable:.1%} in its top {stable:.3g}%, on"
            f" {format_count(round(sample.losses[0]), 'positive')}"
        )


def _compute_shares(sample: Sample) -> FloatArray:
    shares: FloatArray = 1.0 - sample.values[1:3] / (sample.values[0] or 1.0)
    return shares


def _compare_sizes(sample: Sample) -> float:
    """Return how many rows the candidate selects for each one that stable selects."""
    stable, candidate = _compute_shares(sample).tolist()
    return float(min(candidate / stable, _MAX_RATIO)) if stable > 0 else _MAX_RATIO
