"""Completes a spec with the default steps and gates of its strategy."""

from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from functools import partial
from types import MappingProxyType

from sluice_core.api.gate import MAX_GATES, OnHarm
from sluice_core.api.metric import DELAYED_METRICS, LABEL_METRICS
from sluice_core.api.server import ServerGoal
from sluice_core.api.v1alpha1 import (
    AnalysisStep,
    Comparison,
    ErrorScale,
    Gate,
    GateRole,
    Labels,
    Metric,
    MirrorStep,
    PauseStep,
    Rollback,
    Spec,
    Step,
    StrategyType,
)

TYPES_WITH_STEPS = frozenset({StrategyType.CANARY, StrategyType.SHADOW, StrategyType.BLUE_GREEN})
"""Strategies that consist of steps. Each has default steps."""

QUALITY_STEP = "quality-verdict"
"""The name of the step that the operator adds to default steps, once it knows the objective."""

SERVER_SLO_ALPHA = 0.001
"""The alpha of that gate where it is added to a server's own steps."""
FIRST_WEIGHT, FIRST_PAUSE = 1, timedelta(minutes=5)
"""A weight of 1% for five minutes exposes few users to a candidate that fails every request. Rarer
failures need more requests than 1% provides, so this step waits for no gate.
"""
WEIGHTS = (5, 25, 50)
"""Each weight is at most five times the previous one, which limits load-dependent problems."""
MIN_DURATION = timedelta(minutes=10)
"""Minimum time at each weight, so that caches, autoscalers and batches see the load once."""
MIN_SHADOW_DURATION = timedelta(minutes=30)
"""Longer, because mirroring affects no users and the next step affects many at once."""

FAMILY_ALPHA = 0.05
"""Limit for the sum of all guardrail alphas: the false rollback probability per rollout."""

SLO = Gate(
    name="slo",
    metric=Metric.ERROR_RATE,
    comparison=Comparison.ABSOLUTE,
    role=GateRole.OBJECTIVE,
    margin=0.02,
)
"""The gate that default analyses wait for. Unlike a ratio, it can be proven without any failures,
in about 250 requests. A service that fails 2% of its requests is generally considered down.
"""
ERRORS = Gate(name="errors", metric=Metric.ERROR_RATE)
"""Detects an error rate above stable's but below 2%. An outage of both revisions proves nothing."""
LATENCY = Gate(name="latency", metric=Metric.LATENCY_EXCEEDANCE)
"""Detects more slow responses than stable has. It uses stable's p99, so it needs no threshold."""
DEFAULTS = (SLO, ERRORS, LATENCY)
"""SampleRatio is not a default, because sticky clients shift the ratio without any fault."""

MAX_DURATION, MAX_DURATION_WITH_LABELS = timedelta(hours=24), timedelta(hours=168)
"""One daily cycle, or one weekly cycle if labels or events must arrive first. The rollout then
pauses for a user. At 5% of 0.2 requests/s, 250 requests take seven hours.
"""
MAX_DURATION_FOR_RARE_CLASS = timedelta(days=30)
"""A proof needs hundreds of positives, which take longer to collect than as many labels."""
MIN_LABELS = 2_000
"""An equally good model needs about this many anyway. A model that starts well needs no fewer."""
MIN_POSITIVES = 50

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


def apply_defaults(spec: Spec) -> Spec:
    """Return the spec with default steps and gates added. The result is never stored."""
    if spec.is_external:
        return _apply_log_defaults(spec)
    if spec.strategy.steps and spec.model.is_relayed and not spec.strategy.ungated:
        return _require_slo(spec)
    if spec.strategy.steps or spec.strategy.type not in TYPES_WITH_STEPS:
        return spec
    gates = spec.gates if spec.strategy.ungated else _add_default_gates(spec.gates)
    strategy = spec.strategy.model_copy(update={"steps": tuple(_STEPS[spec.strategy.type](gates))})
    return spec.model_copy(update={"strategy": strategy, "gates": gates})


def has_default_steps(spec: Spec) -> bool:
    """Return whether the steps of a completed spec are those that `apply_defaults` adds."""
    build = None if spec.is_external else _STEPS.get(spec.strategy.type)
    return build is not None and spec.strategy.steps == tuple(build(spec.gates))


def _require_slo(spec: Spec) -> Spec:
    """Make a server's own steps wait for its error rate, unless they already do.

    An unreadable response has no prediction, so quality gates alone would never see it.
    """
    same = (SLO.metric, SLO.comparison)
    slos = [one for one in spec.gates if (one.metric, one.comparison) == same]
    gates, steps = spec.gates, list(spec.strategy.steps)
    if not slos and len(gates) < MAX_GATES:
        name = SLO.name
        while any(one.name == name for one in gates):
            name += "-2"
        # An Objective needs no alpha, but also limits the weight until it is proven.
        has_room = sum_guardrail_alpha(gates) + SERVER_SLO_ALPHA <= FAMILY_ALPHA + 1e-9
        role = GateRole.GUARDRAIL if has_room else GateRole.OBJECTIVE
        slos = [SLO.model_copy(update={"name": name, "role": role, "alpha": SERVER_SLO_ALPHA})]
        gates = (*gates, *slos)
    names = [one.name for one in slos if one.role is not GateRole.OBSERVE]
    analyses = [(place, step.analysis) for place, step in enumerate(steps) if step.analysis]
    if names and analyses and all(set(names).isdisjoint(one.gates) for _, one in analyses):
        place, first = analyses[0]
        analysis = first.model_copy(update={"gates": (*first.gates, names[0])})
        steps[place] = steps[place].model_copy(update={"analysis": analysis})
    strategy = spec.strategy.model_copy(update={"steps": tuple(steps)})
    return spec.model_copy(update={"strategy": strategy, "gates": gates})


def _build_canary(gates: tuple[Gate, ...]) -> Iterator[Step]:
    yield Step(set_weight=FIRST_WEIGHT)
    yield Step(pause=PauseStep(duration=FIRST_PAUSE))
    *early, last = WEIGHTS
    for weight in early:
        yield Step(set_weight=weight)
        yield _build_analysis(_find_slo(gates), gates, MIN_DURATION)
    yield Step(set_weight=last)
    yield _build_analysis((*_find_slo(gates), *find_objectives(gates)), gates, MIN_DURATION)


def _build_shadow(gates: tuple[Gate, ...]) -> Iterator[Step]:
    yield Step(mirror=MirrorStep(percent=100))
    awaited = (*_find_slo(gates), *find_objectives(gates), *_find_paired_gates(gates))
    yield _build_analysis(awaited, gates, MIN_SHADOW_DURATION)


def _build_blue_green(gates: tuple[Gate, ...]) -> Iterator[Step]:
    yield from _build_shadow(gates)
    yield Step(set_weight=100)


_STEPS: Mapping[StrategyType, Callable[[tuple[Gate, ...]], Iterator[Step]]] = MappingProxyType(
    {
        StrategyType.CANARY: _build_canary,
        StrategyType.SHADOW: _build_shadow,
        StrategyType.BLUE_GREEN: _build_blue_green,
    }
)


def _add_default_gates(
    own: tuple[Gate, ...], defaults: tuple[Gate, ...] = DEFAULTS
) -> tuple[Gate, ...]:
    """Add the default gates that no existing gate covers, within the alpha and gate limits."""
    gates = own
    for default in defaults:
        longer = (*gates, default)
        affordable = sum_guardrail_alpha(longer) <= FAMILY_ALPHA + 1e-9 and len(longer) <= MAX_GATES
        if _find_covering_gate(default, own) is None and affordable:
            gates = longer
    return gates


def _find_covering_gate(default: Gate, gates: tuple[Gate, ...]) -> Gate | None:
    """Return the gate with the name of a default gate, or with its metric and comparison."""
    same = (default.metric, default.comparison)
    named = (gate for gate in gates if gate.name == default.name)
    alike = (gate for gate in gates if (gate.metric, gate.comparison) == same)
    return next(named, None) or next(alike, None)


def _find_slo(gates: tuple[Gate, ...]) -> tuple[str, ...]:
    """Return the name of the gate that serves as `SLO`, if there is one."""
    slo = _find_covering_gate(SLO, gates)
    return () if slo is None else (slo.name,)


def find_objectives(own: tuple[Gate, ...]) -> tuple[str, ...]:
    """Return the names of the Objectives."""
    return tuple(gate.name for gate in own if gate.role is GateRole.OBJECTIVE)


def _find_paired_gates(own: tuple[Gate, ...]) -> tuple[str, ...]:
    """Return the names of the Paired gates that are enforced."""
    enforced = (gate for gate in own if gate.role is not GateRole.OBSERVE)
    return tuple(gate.name for gate in enforced if gate.comparison is Comparison.PAIRED)


def _build_analysis(names: tuple[str, ...], gates: tuple[Gate, ...], least: timedelta) -> Step:
    """Return an analysis step for the gates, or a pause if there are none."""
    if not names:
        return Step(pause=PauseStep(duration=least))
    awaited = tuple(dict.fromkeys(names))
    late = any(gate.metric in DELAYED_METRICS for gate in gates if gate.name in awaited)
    most = MAX_DURATION_WITH_LABELS if late else MAX_DURATION
    return Step(analysis=AnalysisStep(gates=awaited, min_duration=least, max_duration=most))


def sum_guardrail_alpha(gates: tuple[Gate, ...]) -> float:
    """Return an upper bound on the probability that guardrails roll back a healthy candidate."""
    guardrails = (gate for gate in gates if gate.role is GateRole.GUARDRAIL)
    return sum(gate.alpha for gate in guardrails if gate.on_harm is not OnHarm.PAUSE)


def _apply_log_defaults(spec: Spec) -> Spec:
    """Without steps, wait for prediction quality. There is no bake, as nothing can be undone."""
    first, steps, gates = LOG_STEPS.get(spec.strategy.type), spec.strategy.steps, spec.gates
    if first and not steps:
        enforced = (gate for gate in gates if gate.role is not GateRole.OBSERVE)
        if not any(gate.metric in LABEL_METRICS for gate in enforced):
            gates = (*gates, *build_log_quality_gates(spec))
        gates = _add_default_gates(gates, (SLO, ERRORS) if first.mirror else (SLO,))
        quality = (
            g.name for g in gates if g.metric in LABEL_METRICS and g.role is not GateRole.OBSERVE
        )
        awaited = (*_find_slo(gates), *find_objectives(gates), *_find_paired_gates(gates))
        steps = (_build_analysis((*awaited, *quality), gates, timedelta(0)),)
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
