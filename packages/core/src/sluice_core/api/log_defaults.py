"""Default steps and gates of log-only mode."""

from collections.abc import Iterator, Mapping
from datetime import timedelta
from functools import partial
from types import MappingProxyType

from sluice_core.api.default_gates import (
    ERRORS,
    MIN_LABELS,
    MIN_POSITIVES,
    SLO,
    add_default_gates,
    build_analysis,
    find_objectives,
    find_paired_gates,
    find_slo,
)
from sluice_core.api.metric import LABEL_METRICS
from sluice_core.api.server import ServerGoal
from sluice_core.api.v1alpha1 import (
    Comparison,
    ErrorScale,
    Gate,
    GateRole,
    Labels,
    Metric,
    MirrorStep,
    Rollback,
    Spec,
    Step,
    StrategyType,
)

LOG_WEIGHT = 1
LOG_STEPS: Mapping[StrategyType, Step] = MappingProxyType(
    {
        StrategyType.SHADOW: Step(name="logs", mirror=MirrorStep(percent=100)),
        StrategyType.CANARY: Step(name="logs", set_weight=LOG_WEIGHT),
    }
)
"""The first step in log-only mode. It only selects paired or split evidence."""
SPLIT_LABELS = Labels(maturity=timedelta(hours=1))
_GOAL_METRICS = {
    ServerGoal.DETECT: Metric.DETECTION,
    ServerGoal.CLASSIFY: Metric.ACCURACY,
    ServerGoal.SCORE: Metric.BRIER_SCORE,
    ServerGoal.AMOUNT: Metric.MEAN_ABSOLUTE_ERROR,
}


def apply_log_defaults(spec: Spec) -> Spec:
    """Without steps, wait for prediction quality. There is no bake, as nothing can be undone."""
    first, steps, gates = LOG_STEPS.get(spec.strategy.type), spec.strategy.steps, spec.gates
    if first and not steps:
        enforced = (gate for gate in gates if gate.role is not GateRole.OBSERVE)
        if not any(gate.metric in LABEL_METRICS for gate in enforced):
            gates = (*gates, *build_log_quality_gates(spec))
        gates = add_default_gates(gates, (SLO, ERRORS) if first.mirror else (SLO,))
        quality = (
            g.name for g in gates if g.metric in LABEL_METRICS and g.role is not GateRole.OBSERVE
        )
        awaited = (*find_slo(gates), *find_objectives(gates), *find_paired_gates(gates))
        steps = (build_analysis((*awaited, *quality), gates, timedelta(0)),)
    if first and steps[0] != first:
        steps = (first, *steps)
    strategy = spec.strategy.model_copy(update={"steps": steps})
    rollback = Rollback(bake=timedelta(0))
    model = spec.model if first else spec.model.model_copy(update={"baseline": None})
    return spec.model_copy(
        update={"model": model, "strategy": strategy, "gates": gates, "rollback": rollback}
    )


def build_log_quality_gates(spec: Spec) -> Iterator[Gate]:
    """Yield the default Objectives of log-only mode, which follow the model's goal."""
    objective, response = spec.model.objective, spec.model.response
    classes = response.classes if response else ()
    plain = ServerGoal.CLASSIFY if classes else ServerGoal.AMOUNT
    goal, name = objective.goal if objective else plain, "quality"
    while any(gate.name.startswith(name) for gate in spec.gates):
        name += "-2"
    cap = objective.error_cap if objective and not classes else None
    build = partial(Gate, role=GateRole.OBJECTIVE, error=ErrorScale(highest=cap) if cap else None)
    if spec.strategy.type is StrategyType.SHADOW:
        least = MIN_POSITIVES if goal is ServerGoal.DETECT else MIN_LABELS
        gate = build(name=name, metric=_GOAL_METRICS[goal], comparison=Comparison.PAIRED)
        yield gate.model_copy(update={"tolerance": gate.margin / 2, "min_samples": least})
        return
    build = partial(build, metric=_GOAL_METRICS[plain], labels=SPLIT_LABELS, tolerance=1.05)
    yield build(name=name, min_samples=MIN_LABELS)
    if response and goal is ServerGoal.DETECT:
        yield build(
            name=f"{name}-recall",
            positive=response.positive or classes[-1],
            min_samples=MIN_POSITIVES,
        )
