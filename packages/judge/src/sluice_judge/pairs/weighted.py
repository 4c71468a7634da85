"""Metrics in which each row counts by its weight, such as an amount of money.

The tests do not depend on the unit of the weights. A shadow does not scale its weights, so its
figures are relative to stable's.
"""

from collections.abc import Mapping
from math import sqrt

import numpy as np
from sluice_core.errors import SpecError
from sluice_core.text import format_count
from typing_extensions import override

from sluice_judge.counts import describe_metric
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Effect
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs.measure import Figure, Measure, Sample
from sluice_judge.pairs.rows import PairRows, Values
from sluice_judge.pairs.wealth import bet_on_mean, gain_over_ratio

MIN_EFFECTIVE_ROWS = 100
"""Safe needs weights that are worth this many equal ones. Source: Kish's effective sample size."""
_MISSED_SIZE = 3.0
"""How much heavier than its typical row the rows are that a table may have missed.

Source: `tools/bench/judge/goals.py`. Without this, up to 31% of its candidates at the margin pass.
"""


def scale_weights(name: str, weights: FloatArray | None, is_counted: BoolArray) -> FloatArray:
    """Return weights whose mean is 1 in the counted rows. All other rows get 0.

    Raises:
        SpecError: The weights are absent, or a counted one is not a finite number of at least 0.
    """
    if weights is None:
        raise SpecError(
            f"the objective weights each row by {name!r}, but the rows have no such column",
            hint="use a table that has it",
            code="InvalidWeights",
        )
    used = np.where(is_counted, weights, 0.0)
    problems = {
        "missing or not a number": np.isnan(used),
        "infinite": np.isinf(used),
        "negative": used < 0,
    }
    problems["0"] = is_counted & ~used.any()
    for problem, is_wrong in problems.items():
        if count := int(is_wrong.sum()):
            raise SpecError(
                f"the weight {name!r} is {problem} in {format_count(count, 'labelled row')}",
                hint="use positive numbers, and 0 only for rows that should not count",
                code="InvalidWeights",
            )
    used /= used.max() or 1.0  # the sum of huge weights would overflow
    scaled: FloatArray = used * (is_counted.sum() / (used.sum() or 1.0))
    return scaled


class WeightedLoss(Measure):
    """The loss of another metric, times the row's weight."""

    is_numeric = None
    needs_setting = "weight"
    _of_stable = Gain(1.0, 0.0, 0.0)

    def __init__(self, unweighted: Mapping[str, Measure]) -> None:
        """The query selects one of the unweighted measures."""
        self._unweighted = unweighted

    def _get_base(self, rows: PairRows) -> Measure:
        assert rows.query.weighted_metric
        return self._unweighted[rows.query.weighted_metric]

    @override
    def compute_values(self, rows: PairRows) -> FloatArray | BoolArray | None:
        values = self._get_base(rows).compute_values(rows)
        return rows.page.predictions != rows.page.predictions[0] if values is None else values

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        weights = 0.0 if rows.page.weights is None else rows.page.weights
        return self._weigh(self._get_base(rows).compute_losses(rows, labels).astype(float), weights)

    @override
    def compute_plain_losses(self, rows: PairRows, labels: Values) -> FloatArray | None:
        losses, weights = self._get_base(rows).compute_plain_losses(rows, labels), rows.page.weights
        return None if losses is None or weights is None else self._weigh(losses, weights)

    def _weigh(self, losses: FloatArray, weights: FloatArray | float) -> FloatArray:
        return weights * losses

    def _count_effective(self, moments: FloatArray) -> float:
        """Return the number of equal rows that stable's weighted sum is worth."""
        total, squares = map(float, self._of_stable.sums(moments))
        return total**2 / squares if min(total, squares) > 0 else 0.0

    @override
    def score(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> float:
        total, squares = map(float, gain.sums(moments))
        variance = squares + float(self._find_missed_variance(moments, gain))
        return total / sqrt(max(variance, 0.0) or 1.0)

    @override
    def bet(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> FloatArray:
        return bet_on_mean(moments, gain, self._find_missed_variance(moments, gain))

    def _find_missed_variance(self, moments: FloatArray, gain: Gain) -> FloatArray:
        """Return the variance of the heavy rows that the sample lacks if the hypothesis is true."""
        total, squares = self._of_stable.sums(moments)
        size = np.maximum(squares, 0.0) / np.where(total > 0, total, np.inf)
        missed: FloatArray = _MISSED_SIZE * size * np.abs(gain.sums(moments)[0])
        return missed

    @override
    def log_within(self, test: GateHypotheses, sample: Sample, limit: float) -> float:
        is_spread = self._count_effective(sample.losses) >= MIN_EFFECTIVE_ROWS
        sample = sample.allow_skew(self.build_gain(test, sample, limit), _MISSED_SIZE)
        return super().log_within(test, sample, limit) if is_spread else 0.0

    @override
    def list_figures(self, test: GateHypotheses, sample: Sample) -> list[Figure]:
        figure = self._build_figure(test, sample)
        if sample.units.looks_once or not figure.stable:
            return [figure]
        name = f"{figure.name} relative to {test.baseline}"
        return [Figure(name, 1.0, figure.candidate / figure.stable, figure.sign, is_share=True)]

    def _build_figure(self, test: GateHypotheses, sample: Sample) -> Figure:
        return super().list_figures(test, sample)[0]

    @override
    def describe(self, test: GateHypotheses, sample: Sample) -> str:
        name, stable, candidate, _, is_share = self.list_figures(test, sample)[0]
        style, effective = ".1%" if is_share else ".4g", self._count_effective(sample.losses)
        rows = format_count(round(sample.losses[0]), "positive" if self.only_positives else "label")
        text = (
            f"{name}: candidate {candidate:{style}} vs {test.baseline} {stable:{style}} on {rows}"
        )
        if effective >= MIN_EFFECTIVE_ROWS:
            return text
        return (
            f"{text}; a few rows have most of the weight (the effective sample size is"
            f" {int(effective)}, and Safe needs {MIN_EFFECTIVE_ROWS}), so add rows or cap weights"
        )


class WeightedAccuracy(WeightedLoss):
    """A row loses 1, minus its weight if it is right. The mean is the share of weight missed."""

    _of_stable = Gain(-1.0, 0.0, 1.0)
    whole_loss = 1.0

    @override
    def _weigh(self, losses: FloatArray, weights: FloatArray | float) -> FloatArray:
        return 1.0 - weights * (1.0 - losses)

    @override
    def build_gain(self, test: GateHypotheses, sample: Sample, limit: float) -> Gain:
        return gain_over_ratio(1.0 - limit)

    @override
    def find_effect(self, test: GateHypotheses, sample: Sample) -> Effect:
        return Effect(est=-self.estimate_loss(test, sample))

    @override
    def _build_figure(self, test: GateHypotheses, sample: Sample) -> Figure:
        stable, candidate = 1 - sample.losses[1:3] / sample.losses[0]
        return Figure(describe_metric(test.kind), stable, candidate, 1, is_share=True)


class WeightedRecall(WeightedAccuracy):
    """The share of the positives' weight that a model flags, or has in its top rows."""

    needs_positive = only_positives = True
