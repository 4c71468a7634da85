"""The built-in guardrails on prediction quality, which follow the model's objective."""

from collections.abc import Iterator
from functools import lru_cache
from typing import Any

from sluice_core.api.gate import ErrorCosts, OnHarm
from sluice_core.api.metric import METRICS, PAIRED_ONLY
from sluice_core.api.v1alpha1 import Comparison, Gate, Metric, Spec
from sluice_core.tally import ModelObjective

from sluice_operator.rollout.objective import AMOUNT, CLASSIFY, DETECT, SCORE
from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.status import ALL_TRAFFIC, Status

CLASSIFICATION, REGRESSION = "Classification", "Regression"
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


def choose_quality_metric(objective: ModelObjective) -> Metric:
    """Return the metric that measures what a model is for."""
    if objective.goal == AMOUNT:
        is_squared = objective.loss == "squared"
        return Metric.MEAN_SQUARED_ERROR if is_squared else Metric.MEAN_ABSOLUTE_ERROR
    if objective.costs:
        return Metric.COST
    if objective.goal == SCORE and objective.has_probabilities:
        return Metric.BRIER_SCORE
    return Metric.DETECTION if objective.goal == DETECT else Metric.ACCURACY


def list_quality_guardrails(
    spec: Spec, task: str, objective: ModelObjective | None, status: Status | None
) -> Iterator[Gate]:
    """Yield the guardrails that the spec's own gates do not replace."""
    if not (task or objective) or spec.strategy.ungated:
        return
    known = objective or ModelObjective(goal=CLASSIFY if task == CLASSIFICATION else AMOUNT)
    own, plan = find_quality_gates(spec, with_kpi=False), spec.strategy.plan
    has_shadow = any(step.mirror and step.mirror.percent for step in plan)
    metric = choose_quality_metric(known)
    is_replaced = any(not objective or gate.metric in {metric, *PAIRED_ONLY} for gate in own)
    taken = {gate.metric for gate in spec.gates}
    if has_shadow and not is_replaced:
        taken.add(metric)
        yield _build_shadow_gate(metric, known.costs, is_second=bool(own))
    # A Paired gate gets no data after the shadow, so the canary still needs its guardrail.
    has_canary = any(step.set_weight and step.set_weight < ALL_TRAFFIC for step in plan)
    is_paired = all(gate.comparison is Comparison.PAIRED for gate in own)
    if has_canary and is_paired and not _would_misjudge_canary(own, status):
        yield from build_canary_gates(known)
    if has_shadow and objective:
        yield from (gate for gate in _list_aspects(objective) if gate.metric not in taken)


@lru_cache
def _build_shadow_gate(
    metric: Metric, costs: tuple[float, float] | None, *, is_second: bool
) -> Gate:
    """Build the gate. Beside an own gate on another metric, only lost detections roll back."""
    margin = METRICS[metric].margins[Comparison.PAIRED]
    return Gate(
        name="shadow-quality",
        metric=metric,
        comparison=Comparison.PAIRED,
        costs=round_costs(costs) if costs else None,
        margin=margin,
        tolerance=margin / 2,
        alpha=ALPHA,
        on_harm=OnHarm.PAUSE if is_second and metric is not Metric.DETECTION else None,
        by=() if is_second else None,
    )


def round_costs(costs: tuple[float, float]) -> ErrorCosts:
    """Return the costs of a false positive and a false negative as a gate stores them."""
    low, high = _COST_RANGE
    false_positive, false_negative = (round(min(max(one, low), high), 6) for one in costs)
    return ErrorCosts(false_positive=false_positive, false_negative=false_negative)


@lru_cache
def build_canary_gates(objective: ModelObjective) -> tuple[Gate, ...]:
    """Return the guardrails for split traffic."""
    goal = DETECT if objective.costs else objective.goal
    metric, margin, tolerance = _CANARY.get(goal, _CANARY[CLASSIFY])
    gate = Gate(
        name="canary-quality", metric=metric, margin=margin, tolerance=tolerance, alpha=ALPHA
    )
    if goal != DETECT:
        return (gate,)
    return gate, _CANARY_RECALL.model_copy(update={"positive": objective.positive})


def _would_misjudge_canary(own: tuple[Gate, ...], status: Status | None) -> bool:
    """Return whether early labels are biased, or a user has accepted what the shadow found."""
    if any(gate.labels and not gate.labels.assume_random for gate in own):
        return True
    return status is not None and any(
        paired.selective_since is not None or status.has_accepted(name)
        for name, state in status.gates.items()
        if (paired := state.evidence.paired)
    )


def _list_aspects(objective: ModelObjective) -> Iterator[Gate]:
    if objective.goal == CLASSIFY and not objective.costs:
        # Any model that finds more of the smaller of two classes loses recall of the larger one.
        yield _CLASSES.model_copy(update={"positive": objective.minority})
    if objective.has_probabilities:
        yield from (_BRIER, _RANKING)
    if objective.has_probabilities and objective.goal != CLASSIFY:
        yield _TOTAL_OF_SCORES
    if objective.has_total:
        yield _TOTAL
