"""The built-in guardrails on prediction quality, which follow the model's objective."""

from collections.abc import Iterator
from functools import lru_cache

from sluice_core.api.gate import OnHarm
from sluice_core.api.metric import METRICS, PAIRED_ONLY
from sluice_core.api.v1alpha1 import Comparison, Gate, Metric, Spec
from sluice_core.tally import ModelObjective
from sluice_judge.policy import (
    ALPHA,
    AMOUNT,
    CLASSIFY,
    build_canary_gates,
    choose_quality_metric,
    list_aspects,
    list_weighted_gates,
    round_costs,
)

from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.status import ALL_TRAFFIC, Status

CLASSIFICATION, REGRESSION = "Classification", "Regression"
SHADOW_QUALITY = "shadow-quality"


def list_quality_guardrails(
    spec: Spec, task: str, objective: ModelObjective | None, status: Status | None
) -> Iterator[Gate]:
    """Yield the guardrails that the spec's own gates do not replace."""
    if not (task or objective) or spec.strategy.ungated or spec.model.is_judged_on_feedback:
        return
    known = objective or ModelObjective(goal=CLASSIFY if task == CLASSIFICATION else AMOUNT)
    own, plan = find_quality_gates(spec, with_kpi=False), spec.strategy.plan
    has_shadow = any(step.mirror and step.mirror.percent for step in plan)
    metric = choose_quality_metric(known)
    is_special = known.quantile or known.capacity or known.custom_loss
    replacing = {metric} if is_special else {metric, *PAIRED_ONLY}
    is_replaced = any(not objective or gate.metric in replacing for gate in own)
    taken = {gate.metric for gate in spec.gates}
    if has_shadow and not is_replaced:
        taken.add(metric)
        main = _build_shadow_gate(metric, known, is_second=bool(own))
        yield main.model_copy(update={"on_harm": OnHarm.PAUSE}) if known.weight else main
    # A Paired gate gets no data after the shadow, so the canary still needs its guardrail.
    has_canary = any(step.set_weight and step.set_weight < ALL_TRAFFIC for step in plan)
    is_paired = all(gate.comparison is Comparison.PAIRED for gate in own)
    if has_canary and is_paired and not _would_misjudge_canary(own, status):
        yield from build_canary_gates(known)
    if has_shadow and objective:
        yield from (gate for gate in list_aspects(objective) if gate.metric not in taken)
        weighted = (gate for gate in list_weighted_gates(objective) if gate.metric not in taken)
        yield from (gate.model_copy(update={"alpha": ALPHA}) for gate in weighted)


@lru_cache
def _build_shadow_gate(metric: Metric, objective: ModelObjective, *, is_second: bool) -> Gate:
    """Build the gate. Beside an own gate on another metric, only lost detections roll back."""
    margin = METRICS[metric].margins[Comparison.PAIRED]
    return Gate(
        name=SHADOW_QUALITY,
        metric=metric,
        comparison=Comparison.PAIRED,
        costs=round_costs(objective.costs) if objective.costs else None,
        loss=objective.custom_loss,
        margin=margin,
        tolerance=margin / 2,
        alpha=ALPHA,
        on_harm=OnHarm.PAUSE if is_second and metric is not Metric.DETECTION else None,
        by=() if is_second else None,
    )


def _would_misjudge_canary(own: tuple[Gate, ...], status: Status | None) -> bool:
    """Return whether early labels are biased, or a user has accepted what the shadow found."""
    if any(gate.labels and not gate.labels.assume_random for gate in own):
        return True
    return status is not None and any(
        paired.selective_since is not None or status.has_accepted(name)
        for name, state in status.gates.items()
        if (paired := state.evidence.paired)
    )
