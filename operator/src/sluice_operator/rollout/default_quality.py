"""Makes default steps wait for a verdict on prediction quality, as a drafted policy does.

The gates follow the model's objective, which `apply_defaults` does not know. Like the built-in
guardrails, they are added before a pass is recorded.
"""

from collections.abc import Collection
from functools import lru_cache

from sluice_core.api.default_gates import MAX_DURATION_FOR_RARE_CLASS, MAX_DURATION_WITH_LABELS
from sluice_core.api.defaults import QUALITY_STEP, WEIGHTS, has_default_steps
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.v1alpha1 import (
    EXPERIMENT_STEP,
    AnalysisStep,
    ApprovalStep,
    Comparison,
    Gate,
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
    list_companions,
)

from sluice_operator.rollout.concerns import needs_proof
from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.quality_guardrails import REGRESSION, SHADOW_QUALITY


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
