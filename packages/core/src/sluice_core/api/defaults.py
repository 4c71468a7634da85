"""Completes a spec with the default steps and gates of its strategy."""

from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from types import MappingProxyType

from sluice_core.api.default_gates import (
    FAMILY_ALPHA,
    SLO,
    add_default_gates,
    build_analysis,
    find_objectives,
    find_paired_gates,
    find_slo,
    sum_guardrail_alpha,
)
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.log_defaults import apply_log_defaults
from sluice_core.api.v1alpha1 import (
    Gate,
    GateRole,
    MirrorStep,
    PauseStep,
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


def apply_defaults(spec: Spec) -> Spec:
    """Return the spec with default steps and gates added. The result is never stored."""
    if spec.is_external:
        return apply_log_defaults(spec)
    if spec.strategy.steps and spec.model.is_relayed and not spec.strategy.ungated:
        return _require_slo(spec)
    if spec.strategy.steps or spec.strategy.type not in TYPES_WITH_STEPS:
        return spec
    gates = spec.gates if spec.strategy.ungated else add_default_gates(spec.gates)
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
        yield build_analysis(find_slo(gates), gates, MIN_DURATION)
    yield Step(set_weight=last)
    yield build_analysis((*find_slo(gates), *find_objectives(gates)), gates, MIN_DURATION)


def _build_shadow(gates: tuple[Gate, ...]) -> Iterator[Step]:
    yield Step(mirror=MirrorStep(percent=100))
    awaited = (*find_slo(gates), *find_objectives(gates), *find_paired_gates(gates))
    yield build_analysis(awaited, gates, MIN_SHADOW_DURATION)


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
