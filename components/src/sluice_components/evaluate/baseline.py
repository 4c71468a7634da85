"""Compares the model with the best constant prediction on the same hold-out.

For classification, the baseline predicts the most frequent training class, with the class shares as
probabilities. For regression, it predicts the median, or the mean for squared-error metrics.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_core.loss import RowLoss, is_valid
from sluice_core.text import format_count
from sluice_package.objective import Goal, Objective
from sluice_package.portable.output_rule import NO_RULE

from sluice_components.evaluate.confidence_interval import (
    ROW_LOSSES,
    Interval,
    mean_interval,
    paired_interval,
)
from sluice_components.evaluate.metrics import (
    RANKING_METRICS,
    ROW_METRICS,
    average_precision,
    measure,
    rank_rows,
)
from sluice_components.evaluation_report import Baseline, CheckResult, CheckState, format_value
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
    fill_column,
)
from sluice_components.project.checks import BaselineCheck
from sluice_components.project.metrics import AnyMetric, Metric, RegressionMetric

CONFIDENCE: Final = 0.95
_SEARCHED_ROWS: Final = 5000
SQUARED: Final = (RegressionMetric.ROOT_MEAN_SQUARED_ERROR, RegressionMetric.R2)
ON_PROBABILITIES: Final = (*ROW_METRICS, *RANKING_METRICS)
COMPARED: Final[tuple[AnyMetric, ...]] = (
    Metric.CUSTOM_LOSS,
    Metric.BRIER,
    RegressionMetric.ROOT_MEAN_SQUARED_ERROR,
    Metric.ACCURACY,
    Metric.LOG_LOSS,
    RegressionMetric.MEAN_ABSOLUTE_ERROR,
    RegressionMetric.PINBALL_LOSS,
)
"""Metrics whose intervals need only one pass. The model must win on the first that applies."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConstantAnswer:
    """The predictions of a constant baseline for the hold-out."""

    text: str
    """A description of the constant, for reports."""
    usual: AnyPredictions
    """The default predictions. For regression, these are the median."""
    mean: RegressionPredictions | None = None
    """For regression, the mean, which is used for squared-error metrics."""
    objective: Objective | None = None
    """The model's objective, which decides the metrics that are compared."""
    column: str | None = None
    """The column that predicts instead of a constant."""

    @property
    def title(self) -> str:
        """What messages call the baseline."""
        return "the baseline" if self.column else "a constant baseline"

    def is_relevant(self, metric: AnyMetric) -> bool:
        """Return False for a metric on which a constant can beat a good model of this objective."""
        if self.usual.loss:
            return metric == Metric.CUSTOM_LOSS
        if isinstance(self.usual, RegressionPredictions) and self.usual.quantile:
            return metric is RegressionMetric.PINBALL_LOSS
        if self.objective is None:
            return True
        if metric is Metric.ACCURACY:
            has_threshold = self.objective.goal is Goal.DETECT or self.objective.costs
            return not (has_threshold and self.objective.has_probabilities)
        is_mean = self.objective.loss == "squared" and self.objective.has_total
        return not (is_mean and metric is RegressionMetric.MEAN_ABSOLUTE_ERROR)

    def choose(self, metric: AnyMetric) -> AnyPredictions:
        """Return the constant predictions that are best for this metric."""
        return self.mean if self.mean is not None and metric in SQUARED else self.usual

    def describe(self, metric: str) -> str:
        """Return what the baseline predicts when it is scored on this metric."""
        if metric in ON_PROBABILITIES:
            return "the class shares as probabilities"
        if self.mean is None:
            return self.text
        name, constant = ("mean", self.mean) if metric in SQUARED else ("median", self.usual)
        return f"the {name} {format_value(float(constant.predicted[0]))}"

    def measure(self, names: Iterable[str]) -> Baseline:
        """Compute those of the named metrics that are defined for a constant."""
        kinds = {metric.value: metric for metric in (*Metric, *RegressionMetric)}
        values = ((name, measure(kinds[name], self.choose(kinds[name]))) for name in names)
        found = {name: value for name, value in values if value is not None}
        return Baseline(answer=self.text, metrics=found, column=self.column)


def build_constant(learned: NDArray[Any], said: AnyPredictions) -> ConstantAnswer | None:
    """Build the best constant baseline, or return None if there are no usable targets.

    Args:
        learned: The training targets, as canonical class texts or as numbers.
        said: The model's predictions for the hold-out.
    """
    if isinstance(said, RegressionPredictions):
        return _build_number(learned, said) if len(learned) else None
    counts = pd.Series(learned).value_counts().reindex(list(said.classes), fill_value=0).to_numpy()
    if not counts.any():
        return None
    best = int(counts.argmax())
    if said.loss and not said.loss.uses("probability"):
        best = _choose_cheapest(said.loss, learned, np.array(said.classes, dtype=object))
    shares = np.broadcast_to(counts / counts.sum(), (said.rows, len(counts)))
    predicted = np.full(said.rows, best)
    usual = replace(said, predicted=predicted, probability=shares, ranking=shares, rule=NO_RULE)
    return ConstantAnswer(text=f"always {said.classes[best]!r}", usual=usual)


def _choose_cheapest(loss: RowLoss, learned: NDArray[Any], constants: NDArray[Any]) -> int:
    """Return the place of the constant with the lowest custom loss on some training targets."""
    some = learned[:: len(learned) // _SEARCHED_ROWS + 1]
    losses = loss.compute(some, np.repeat(constants[:, None], len(some), axis=1), np.nan)
    return int(np.where(is_valid(losses), losses, np.inf).sum(axis=1).argmin())


def build_column_baseline(values: "pd.Series[Any]", said: RegressionPredictions) -> ConstantAnswer:
    """Build a baseline from a column. Where that is missing, it ties with the model."""
    missing, name = int(values.isna().sum()), str(values.name)
    ties = f", with ties in {format_count(missing, 'row')} without it" if missing else ""
    return ConstantAnswer(text=name + ties, usual=fill_column(values, said), column=name)


def _build_number(learned: NDArray[np.float64], said: RegressionPredictions) -> ConstantAnswer:
    if said.loss or said.quantile:
        values = np.quantile(learned, np.linspace(0, 1, 101) if said.loss else [said.quantile or 0])
        value = float(values[_choose_cheapest(said.loss, learned, values) if said.loss else 0])
        name = "best constant" if said.loss else f"{said.quantile:g} quantile"
        return ConstantAnswer(
            text=f"the {name} {format_value(value)}",
            usual=replace(said, predicted=np.full(said.rows, value), interval=None),
        )
    median, mean = float(np.median(learned)), float(np.mean(learned))
    return ConstantAnswer(
        text=f"the median {format_value(median)}, or the mean {format_value(mean)}",
        usual=replace(said, predicted=np.full(said.rows, median), interval=None),
        mean=replace(said, predicted=np.full(said.rows, mean), interval=None),
    )


def check_baseline(
    said: AnyPredictions,
    constant: ConstantAnswer,
    metrics: Mapping[str, float],
    rule: BaselineCheck | None = None,
    remedy: str = "try other features or another estimator",
) -> CheckResult:
    """Check that the model beats the constant baseline, using paired confidence intervals."""
    if rule is not None and (shortfall := _find_shortfall(said, constant, rule)):
        return CheckResult(name="baseline", state=CheckState.FAILED, reason=shortfall)
    intervals, baseline = dict(_compare(said, constant)), constant.measure(metrics).metrics
    worse = [metric for metric, interval in intervals.items() if interval.high < 0]
    first = rule.metric if rule and rule.metric in intervals else next(iter(intervals), None)
    names: list[str] = [*worse] or [first or next(iter(baseline))]
    state = CheckState.WARNING
    if worse:
        relation = "is worse than"
    elif first is None or intervals[first].low <= 0:
        relation = "is not significantly better than"
    else:
        relation, state = "is better than", CheckState.PASSED
    values = ", ".join(
        f"{name} {format_value(metrics[name])} vs. {format_value(baseline[name])}"
        f" ({constant.describe(name)})"
        for name in names
    )
    advice = "" if state is CheckState.PASSED else f"; {remedy}"
    reason = f"this model {relation} {constant.title}: {values}{advice}"
    return CheckResult(name="baseline", state=state, reason=reason)


def find_defeat(
    said: AnyPredictions,
    constant: ConstantAnswer,
    objective: Objective,
    weights: NDArray[np.float64] | None,
) -> str:
    """Return how the model loses to the best constant on its objective, or an empty string.

    A weak classifier predicts nearly always the commonest class, so its accuracy is lower about
    half of the time. It passes if only its better probabilities are significant.
    """
    if weights is not None:
        weights = np.nan_to_num(weights, posinf=0).clip(0)
        weights = weights / weights.mean() if weights.any() else None
    kind = "" if weights is None else "weighted "
    if objective.costs and isinstance(said, Predictions):
        is_positive = said.truth == said.classes.index(str(objective.positive))
        costs = np.where(
            is_positive, objective.costs.false_negative, objective.costs.false_positive
        ) * (1.0 if weights is None else weights)
        ours = float(np.mean(costs * (said.predicted != said.truth)))
        theirs = float(min(np.mean(costs * is_positive), np.mean(costs * ~is_positive)))
        values = f"{format_value(ours)} vs. {format_value(theirs)}"
        return f"{kind}cost per row {values} (always the cheaper class)" if ours > theirs else ""
    metric = _choose_metric(objective)
    pair = said, constant.choose(metric)
    new, old = (_measure(metric, one, weights, objective.positive) for one in pair)
    if new is None or old is None or metric.sign * (new - old) >= 0:
        return ""
    if metric is Metric.ACCURACY and Metric.BRIER in (found := dict(_compare(said, constant))):
        ours, theirs = (_measure(Metric.BRIER, one, weights, None) or 0.0 for one in pair)
        if ours < theirs and found[Metric.BRIER].low > 0 and found[metric].high >= 0:
            return ""
    values = f"{format_value(new)} vs. {format_value(old)}"
    return f"{kind}{metric} {values} ({constant.describe(metric)})"


def _measure(
    metric: AnyMetric,
    said: AnyPredictions,
    weights: NDArray[np.float64] | None,
    positive: str | None,
) -> float | None:
    """Return a metric of `_choose_metric`. As in the gates, a detector weights only positives."""
    if (plain := measure(metric, said)) is None or weights is None:
        return plain
    if isinstance(said, RegressionPredictions) or metric in ROW_LOSSES:
        losses = _square_errors(said) if metric in SQUARED else ROW_LOSSES[metric](said)
        return float(np.mean(weights * np.asarray(losses)) ** (0.5 if metric in SQUARED else 1))
    is_right = said.truth == said.predicted
    if metric is Metric.ACCURACY:
        return float(np.mean(weights * is_right))
    place = said.classes.index(str(positive))
    if not weights[is_positive := said.truth == place].any() or is_positive.all():
        return plain
    weights = np.where(is_positive, weights / weights[is_positive].mean(), 1.0)
    if metric is Metric.AVERAGE_PRECISION and said.ranking is not None:
        return average_precision(rank_rows(said.ranking[:, place], is_positive), weights)
    return float((weights * is_right)[is_positive].mean() + is_right[~is_positive].mean()) / 2


def _choose_metric(objective: Objective) -> AnyMetric:
    """Return the metric that stands for an objective without costs."""
    if objective.custom_loss:
        return Metric.CUSTOM_LOSS
    if objective.quantile:
        return RegressionMetric.PINBALL_LOSS
    if objective.capacity:
        return Metric.AVERAGE_PRECISION
    if objective.loss == "absolute":
        return RegressionMetric.MEAN_ABSOLUTE_ERROR
    metrics: dict[Goal, AnyMetric] = {
        Goal.AMOUNT: RegressionMetric.ROOT_MEAN_SQUARED_ERROR,
        Goal.CLASSIFY: Metric.ACCURACY,
        Goal.SCORE: Metric.BRIER,
        Goal.DETECT: Metric.BALANCED_ACCURACY,
    }
    return metrics[objective.goal]


def _find_shortfall(said: AnyPredictions, constant: ConstantAnswer, rule: BaselineCheck) -> str:
    """Return why the project's baseline rule is not met, or an empty string."""
    pair = said, constant.choose(rule.metric)
    interval = paired_interval(rule.metric, pair, rule.confidence, seed=0)
    if interval is None:
        return (
            f"{rule.metric} cannot be computed on this hold-out; choose another metric or estimator"
        )
    if interval.low > rule.margin:
        return ""
    if not rule.confidence:
        ours, theirs = (format_value(measure(rule.metric, one) or 0.0) for one in pair)
        return (
            f"the model does not beat {constant.title} ({constant.describe(rule.metric)}): "
            f"{rule.metric} {ours} vs. {theirs}"
        )
    return (
        f"the model does not clearly beat {constant.title} ({constant.describe(rule.metric)}): "
        f"{rule.metric} improves by {interval.low:+.4f} to {interval.high:+.4f} "
        f"({rule.confidence:.0%} interval), but the whole interval must be above {rule.margin:g}; "
        "improve the model, or hold out more rows"
    )


def _compare(
    said: AnyPredictions, constant: ConstantAnswer
) -> Iterator[tuple[AnyMetric, Interval]]:
    for metric in filter(constant.is_relevant, COMPARED):
        pair = said, constant.choose(metric)
        if metric in SQUARED:
            ours, theirs = (_square_errors(one) for one in pair)
            interval = mean_interval(ours, theirs, CONFIDENCE)
        else:
            interval = paired_interval(metric, pair, CONFIDENCE, seed=0)
        if interval is not None:
            yield metric, interval


def _square_errors(said: AnyPredictions) -> NDArray[np.float64] | None:
    """Return each row's squared error. Comparing these is faster than bootstrapping the RMSE."""
    if isinstance(said, Predictions):
        return None
    return np.square(said.truth - said.predicted)
