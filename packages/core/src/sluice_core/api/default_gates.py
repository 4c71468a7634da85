"""The default gates, and the analysis steps that wait for gates."""

from datetime import timedelta

from sluice_core.api.gate import MAX_GATES, OnHarm
from sluice_core.api.metric import DELAYED_METRICS
from sluice_core.api.v1alpha1 import (
    AnalysisStep,
    Comparison,
    Gate,
    GateRole,
    Metric,
    PauseStep,
    Step,
)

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


def add_default_gates(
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


def find_slo(gates: tuple[Gate, ...]) -> tuple[str, ...]:
    """Return the name of the gate that serves as `SLO`, if there is one."""
    slo = _find_covering_gate(SLO, gates)
    return () if slo is None else (slo.name,)


def find_objectives(own: tuple[Gate, ...]) -> tuple[str, ...]:
    """Return the names of the Objectives."""
    return tuple(gate.name for gate in own if gate.role is GateRole.OBJECTIVE)


def find_paired_gates(own: tuple[Gate, ...]) -> tuple[str, ...]:
    """Return the names of the Paired gates that are enforced."""
    enforced = (gate for gate in own if gate.role is not GateRole.OBSERVE)
    return tuple(gate.name for gate in enforced if gate.comparison is Comparison.PAIRED)


def build_analysis(names: tuple[str, ...], gates: tuple[Gate, ...], least: timedelta) -> Step:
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
