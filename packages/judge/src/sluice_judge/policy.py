"""The default metrics, margins and guardrails of each objective.

Drafted policies, built-in guardrails and comparisons of tables all take their gates from here.
"""

from collections.abc import Iterator
from functools import lru_cache
from math import sqrt
from typing import Any

from sluice_core.api.defaults import MIN_LABELS, MIN_POSITIVES
from sluice_core.api.gate import ErrorCosts, OnHarm
from sluice_core.api.metric import METRICS, POSITIVE_METRICS
from sluice_core.api.v1alpha1 import Comparison, Gate, Metric
from sluice_core.tally import ModelObjective

DETECT, CLASSIFY, SCORE, AMOUNT = "detect", "classify", "score", "amount"
ACCURACY_SCALE = 0.05
"""The margin is this times the square root of the error rate. Two similar models disagree about
half as often as they are wrong, so a proof then takes about 2,000 labels at any error rate."""
MIN_ACCURACY_MARGIN = 0.005
MIN_ERROR_MARGIN, MAX_ERROR_MARGIN = 0.05, 0.1
ALPHA = 0.002
_PAUSE_ALPHA = 0.005
_COST_RANGE = (1e-6, 1e8)
"""What a decimal field of a recorded spec can hold."""


def _build_aspect(name: str, metric: Metric, margin: float, tolerance: float, **more: Any) -> Gate:
    limits = {"margin": margin, "tolerance": tolerance, "alpha": _PAUSE_ALPHA}
    return Gate(name=name, metric=metric, on_harm=OnHarm.PAUSE, **limits | more)


_CLASSES = _build_aspect("class-recall", Metric.CLASS_RECALL, 0.5, 0.35)
_BRIER = _build_aspect("probabilities", Metric.BRIER_SCORE, 0.1, 0.05, by=())
_RANKING = _build_aspect("ranking", Metric.RANKING, 0.05, 0.025)
_TOTAL = _build_aspect("total", Metric.PREDICTED_TOTAL, 0.1, 0.05)
_TOTAL_OF_SCORES = _build_aspect("total", Metric.PREDICTED_TOTAL, 0.4, 0.2)
"""Wider, because a few hundred positives in the training data vary by a tenth."""
_CANARY_RECALL = _build_aspect("canary-recall", Metric.ACCURACY, 1.25, 1.1, by=())
_CANARY = {
    CLASSIFY: (Metric.ACCURACY, 1.2, 1.05),
    AMOUNT: (Metric.MEAN_ABSOLUTE_ERROR, 1.1, 1.05),
    DETECT: (Metric.ACCURACY, 4.0, 3.0),
}
"""Metric, margin and tolerance on split traffic. More recall can cost a detector many errors."""
_DRAFTED_RANKING = Gate(name="ranking", metric=Metric.RANKING, margin=0.02, tolerance=0.01)
_DRAFTED_CLASSES = Gate(
    name="class-recall",
    metric=Metric.CLASS_RECALL,
    margin=0.5,
    tolerance=0.35,
    on_harm=OnHarm.PAUSE,
)


def choose_quality_metric(objective: ModelObjective) -> Metric:
    """Return the metric that measures what a model is for."""
    if objective.custom_loss:
        return Metric.CUSTOM_LOSS
    if objective.quantile or objective.capacity:
        return Metric.PINBALL_LOSS if objective.quantile else Metric.TOP_PRECISION
    if objective.goal == AMOUNT:
        is_squared = objective.loss == "squared"
        return Metric.MEAN_SQUARED_ERROR if is_squared else Metric.MEAN_ABSOLUTE_ERROR
    if objective.costs:
        return Metric.COST
    if objective.goal == SCORE and objective.has_probabilities:
        return Metric.BRIER_SCORE
    return Metric.DETECTION if objective.goal == DETECT else Metric.ACCURACY


def choose_weighted_metric(objective: ModelObjective) -> Metric | None:
    """Return the weighted form of the quality metric, if the objective has a weight."""
    if not objective.weight:
        return None
    metric = choose_quality_metric(objective)
    if metric in POSITIVE_METRICS:
        return Metric.WEIGHTED_RECALL
    return Metric.WEIGHTED_ACCURACY if metric is Metric.ACCURACY else Metric.WEIGHTED_LOSS


def list_weighted_gates(objective: ModelObjective, margin: float | None = None) -> tuple[Gate, ...]:
    """Return the gate that judges by the objective's weight, if there is one."""
    if (metric := choose_weighted_metric(objective)) is None:
        return ()
    margin = get_default_margin(metric) if margin is None else margin
    return (Gate(name="weighted", metric=metric, margin=margin, tolerance=margin / 2),)


def round_costs(costs: tuple[float, float]) -> ErrorCosts:
    """Return the costs of a false positive and a false negative as a gate stores them."""
    low, high = _COST_RANGE
    false_positive, false_negative = (round(min(max(one, low), high), 6) for one in costs)
    return ErrorCosts(false_positive=false_positive, false_negative=false_negative)


@lru_cache
def build_canary_gates(objective: ModelObjective) -> tuple[Gate, ...]:
    """Return the guardrails for split traffic."""
    if objective.quantile or objective.custom_loss:  # split traffic has only the usual errors
        return ()
    goal = DETECT if objective.costs or objective.capacity else objective.goal
    metric, margin, tolerance = _CANARY.get(goal, _CANARY[CLASSIFY])
    gate = Gate(
        name="canary-quality", metric=metric, margin=margin, tolerance=tolerance, alpha=ALPHA
    )
    if goal != DETECT:
        return (gate,)
    return gate, _CANARY_RECALL.model_copy(update={"positive": objective.positive})


def list_aspects(objective: ModelObjective) -> Iterator[Gate]:
    """Yield the built-in guardrails on what the objective's main metric can hide."""
    if objective.goal == CLASSIFY and not (objective.costs or objective.custom_loss):
        # Any model that finds more of the smaller of two classes loses recall of the larger one.
        yield _CLASSES.model_copy(update={"positive": objective.minority})
    if objective.has_probabilities:
        yield from (_BRIER, _RANKING)
    if objective.has_probabilities and objective.goal != CLASSIFY:
        yield _TOTAL_OF_SCORES
    if objective.has_total and not (objective.quantile or objective.custom_loss):
        yield _TOTAL


def get_default_margin(metric: Metric) -> float:
    """Return the margin of a drafted gate if nothing is known about stable's errors."""
    return METRICS[metric].margins[Comparison.PAIRED]


def choose_accuracy_margin(error_rate: float, lead: float | None) -> float:
    """Return the margin for a model that is `lead` more accurate than the most common class."""
    margin = ACCURACY_SCALE * sqrt(error_rate)
    if lead is not None:
        # A model that always predicts the most common class must not be within the margin.
        margin = min(margin, max(lead / 2, 2 * MIN_ACCURACY_MARGIN))
    return max(round(margin, 3), MIN_ACCURACY_MARGIN)


def choose_error_margin(mean: float, variance: float) -> float:
    """Widen the margin for more variable errors, so that a proof needs about as many labels."""
    variation = sqrt(variance) / mean if mean else 0.0
    return min(max(round(MIN_ERROR_MARGIN * variation, 2), MIN_ERROR_MARGIN), MAX_ERROR_MARGIN)


def build_main_gate(objective: ModelObjective, margin: float) -> Gate:
    """Return the quality gate of a drafted policy."""
    metric = choose_quality_metric(objective)
    return Gate(
        name="quality",
        metric=metric,
        comparison=Comparison.PAIRED,
        margin=margin,
        tolerance=margin / 2,
        min_samples=MIN_POSITIVES if metric in POSITIVE_METRICS else MIN_LABELS,
        # Losing light rows to win heavy ones is a trade-off. The weighted gate decides on harm.
        on_harm=OnHarm.PAUSE if objective.weight else None,
        costs=round_costs(objective.costs) if objective.costs else None,
        loss=objective.custom_loss,
    )


def list_companions(metric: Metric, *, is_multiclass: bool) -> tuple[Gate, ...]:
    """Return the gates of a drafted policy that must be Safe besides the quality gate."""
    if metric is Metric.BRIER_SCORE:
        return (_DRAFTED_RANKING,)
    return (_DRAFTED_CLASSES,) if is_multiclass else ()
