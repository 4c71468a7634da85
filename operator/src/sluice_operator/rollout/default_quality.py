"""The default checks of prediction quality, which follow the model's objective.

Default steps wait for a verdict on quality, as a drafted policy does. `apply_defaults` does not
know the objective, so these gates are added before a pass is recorded, like the built-in
guardrails.
"""

from collections.abc import Collection, Iterator
from functools import lru_cache

from sluice_core.api.defaults import (
    MAX_DURATION_FOR_RARE_CLASS,
    MAX_DURATION_WITH_LABELS,
    QUALITY_STEP,
    WEIGHTS,
    has_default_steps,
)
from sluice_core.api.gate import MAX_GATES, OnHarm
from sluice_core.api.metric import METRICS, PAIRED_ONLY
from sluice_core.api.v1alpha1 import (
    EXPERIMENT_STEP,
    AnalysisStep,
    ApprovalStep,
    Comparison,
    Gate,
    Metric,
    MirrorStep,
    Spec,
    Step,
    StrategyType,
)
from sluice_core.tally import ModelObjective
from sluice_judge.policy import (
    ALPHA,
    AMOUNT,
    CLASSIFY,
    DETECT,
    build_canary_gates,
    build_main_gate,
    choose_quality_metric,
    get_default_margin,
    list_aspects,
    list_companions,
    list_weighted_gates,
    round_costs,
)

from sluice_operator.rollout.concerns import needs_proof
from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.status import ALL_TRAFFIC, Status

CLASSIFICATION, REGRESSION = "Classification", "Regression"
SHADOW_QUALITY = "shadow-quality"


def require_quality(spec: Spec, task: str = "", objective: ModelObjective | None = None) -> Spec:
    """Return the spec with gates on quality, and with default steps that wait for them.

    If no gate can judge the model, the steps wait for a user instead.

    Args:
        spec: Completed by `apply_defaults`. It is returned unchanged if it has its own steps,
            already waits for quality, or opts out.
        task: The candidate's task, which selects the metric if the objective is unknown.
        objective: What the model is for.
    """
    is_waived = spec.strategy.wait_for_quality is False or spec.strategy.ungated
    has_own_steps = not (has_default_steps(spec) or spec.strategy.experiment)
    if is_waived or has_own_steps or _waits_for_quality(spec, objective):
        return spec
    may_mirror = not spec.model.is_relayed or bool(spec.model.allow_mirroring)
    known = objective or ModelObjective(goal=AMOUNT if task == REGRESSION else CLASSIFY)
    wanted = _build_paired_gates(objective, known) if may_mirror else build_canary_gates(known)
    taken = {gate.name for gate in spec.gates}
    gates = awaited = tuple(rename_gate(gate, taken) for gate in wanted)
    if spec.model.is_judged_on_feedback or len(spec.gates) + len(gates) > MAX_GATES:
        gates, awaited = (), find_quality_gates(spec)
    steps = _add_wait(list(spec.strategy.plan), awaited, known, may_mirror=may_mirror)
    # Only a canary can have steps beside those of an experiment.
    kind = StrategyType.CANARY if spec.strategy.experiment else spec.strategy.type
    strategy = spec.strategy.model_copy(update={"type": kind, "steps": steps, "experiment": None})
    return spec.model_copy(update={"strategy": strategy, "gates": (*spec.gates, *gates)})


def rename_gate(gate: Gate, taken: Collection[str]) -> Gate:
    """Return the gate with a name that is not taken."""
    while gate.name in taken:
        gate = gate.model_copy(update={"name": f"{gate.name}-2"})
    return gate


def _waits_for_quality(spec: Spec, objective: ModelObjective | None) -> bool:
    """Return whether the spec's own gates decide. A weight or a custom loss needs pairs."""
    needs_pairs = objective is not None and (objective.weight or objective.custom_loss)
    return any(
        needs_proof(spec, gate) and (gate.comparison is Comparison.PAIRED or not needs_pairs)
        for gate in find_quality_gates(spec)
    )


@lru_cache
def _build_paired_gates(given: ModelObjective | None, known: ModelObjective) -> tuple[Gate, ...]:
    metric = choose_quality_metric(known)
    main = build_main_gate(known, get_default_margin(metric))
    is_multiclass = given is not None and given.goal == CLASSIFY and given.positive is None
    others = list_companions(metric, is_multiclass=is_multiclass)
    gates = (main.model_copy(update={"name": SHADOW_QUALITY}), *others)
    return tuple(gate.model_copy(update={"alpha": ALPHA}) for gate in gates)


def _add_wait(
    steps: list[Step], gates: tuple[Gate, ...], objective: ModelObjective, *, may_mirror: bool
) -> tuple[Step, ...]:
    """Wait in a shadow, or at the second weight of a server that must not get copies."""
    if not gates:
        steps.insert(2, Step(name=QUALITY_STEP, approval=ApprovalStep()))
        return tuple(steps)
    limit = MAX_DURATION_FOR_RARE_CLASS if objective.goal == DETECT else MAX_DURATION_WITH_LABELS
    wait = AnalysisStep(gates=tuple(gate.name for gate in gates), max_duration=limit)
    if may_mirror and not steps[0].mirror:
        return Step(mirror=MirrorStep(percent=100)), Step(name=QUALITY_STEP, analysis=wait), *steps
    if not may_mirror and steps[-1].name == EXPERIMENT_STEP:
        return *steps, Step(name=QUALITY_STEP, analysis=wait)
    place = 1 if may_mirror else steps.index(Step(set_weight=WEIGHTS[1])) + 1
    if own := steps[place].analysis:
        names = tuple(dict.fromkeys((*own.gates, *wait.gates)))
        wait = own.model_copy(update={"gates": names, "max_duration": limit})
    steps[place] = Step(name=QUALITY_STEP, analysis=wait)
    return tuple(steps)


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
