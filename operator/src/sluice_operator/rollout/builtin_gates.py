"""Guardrails that every rollout gets in addition to the gates of its spec.

They are added before a pass is recorded, so a replay finds them in the recorded spec and earlier
records replay without them. No step waits for their verdict, except for a server's rejections, the
objective's weights and the gates of `default_quality`.
"""

from collections.abc import Collection, Iterator
from math import floor

from sluice_core.api.defaults import ERRORS, FAMILY_ALPHA, sum_guardrail_alpha
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.metric import WEIGHTED_METRICS
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Metric, Spec, Step, StrategyType
from sluice_core.tally import ModelObjective
from sluice_judge.gates import build_hypotheses
from sluice_judge.policy import ALPHA

from sluice_operator.rollout.default_quality import (
    CLASSIFICATION,
    REGRESSION,
    list_quality_guardrails,
    rename_gate,
    require_quality,
)
from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import ALL_TRAFFIC, Status

__all__ = ["ALPHA", "CLASSIFICATION", "REGRESSION", "RESERVED_ALPHA", "add_builtin_gates"]

RESERVED_ALPHA = 3 * ALPHA
"""For all built-in gates, so that no other gate changes when one of them is added."""

_REJECTIONS = Gate(
    name="rejections", metric=Metric.REJECTION_RATE, margin=0.04, tolerance=0.02, alpha=ALPHA
)
_ERRORS = ERRORS.model_copy(update={"alpha": ALPHA / 2})
"""It takes half of the alpha of the guardrail on rejections."""
_SKEW = Gate(name="skew", metric=Metric.FEATURE_SKEW, alpha=0.001)
_QUALITY_ALPHA_WITH_SKEW = 0.0015
"""The two quality guardrails give up the alpha of the skew guardrail."""


def add_builtin_gates(
    spec: Spec,
    task: str,
    metrics: Collection[str],
    status: Status | None = None,
    *,
    has_views: bool = False,
    objective: ModelObjective | None = None,
) -> Spec:
    """Return the spec with the built-in guardrails that its own gates do not replace.

    Args:
        spec: Completed by `apply_defaults`.
        task: The candidate's task. Without it, there is no quality guardrail.
        metrics: The metrics that have a source.
        status: The current status. An attempt from before an upgrade keeps its alphas.
        has_views: Whether the candidate has feature views, which adds the skew guardrail.
        objective: What the model is for. Without it, only accuracy or mean error is judged.
    """
    if not metrics or spec.strategy.type is StrategyType.IMMEDIATE:
        return spec
    spec = require_quality(spec, task, objective)
    names = {gate.name for gate in spec.gates}
    listed = _list_gates(spec, list_quality_guardrails(spec, task, objective, status))
    listed = _add_skew_gate(spec, listed) if has_views else listed
    listed = _add_error_gate(spec, listed)
    wanted = [rename_gate(gate, names) for gate in listed if gate.metric in metrics]
    if status is not None and _would_lose_evidence(spec, status, wanted):
        return spec
    gates = (*_reserve_alpha(spec.gates), *wanted[: MAX_GATES - len(spec.gates)])
    whole = spec.model_copy(update={"gates": gates})
    for added in gates[len(spec.gates) :]:
        if added.metric is Metric.REJECTION_RATE and spec.model.is_relayed:
            whole = _await_rejections(whole, added)
        elif added.metric in WEIGHTED_METRICS or added.loss:
            whole = _await_weights(whole, added)
    return whole


def _await_weights(spec: Spec, weighted: Gate) -> Spec:
    """Require a weighted or custom gate wherever the policy requires a Paired gate on quality.

    Another gate can prove a candidate Safe that loses the heavy rows, or by the user's own loss.
    """
    quality = find_quality_gates(spec, with_kpi=False)
    paired = {one.name: one for one in quality if one.comparison is Comparison.PAIRED}
    steps = list(spec.strategy.steps)
    for place, step in enumerate(steps):
        if step.analysis and not paired.keys().isdisjoint(step.analysis.gates):
            steps[place] = _add_to_analysis(step, weighted)
    if any(one.role is GateRole.OBJECTIVE for one in paired.values()):
        required = weighted.model_copy(update={"role": GateRole.OBJECTIVE})
        return _replace_gate(spec, required, steps)
    return _replace_gate(spec, weighted, steps)


def _await_rejections(spec: Spec, rejections: Gate) -> Spec:
    """Add the gate to the first step that waits for a stricter limit on errors.

    No contract shows what a server rejects, and no other gate sees those requests.
    """
    strict = {
        one.name
        for one in spec.gates
        if (one.metric, one.comparison) == (Metric.ERROR_RATE, Comparison.ABSOLUTE)
        and (one.margin or 0) <= (rejections.margin or 0)
    }
    steps = list(spec.strategy.steps)
    for place, step in enumerate(steps):
        if step.set_weight == ALL_TRAFFIC:  # stable has no requests to compare with
            break
        if step.analysis and strict.intersection(step.analysis.gates):
            steps[place] = _add_to_analysis(step, rejections)
            break
    return _replace_gate(spec, rejections.model_copy(update={"confirm_bursts": False}), steps)


def _add_to_analysis(step: Step, gate: Gate) -> Step:
    assert step.analysis
    analysis = step.analysis.model_copy(update={"gates": (*step.analysis.gates, gate.name)})
    return step.model_copy(update={"analysis": analysis})


def _replace_gate(spec: Spec, gate: Gate, steps: list[Step]) -> Spec:
    gates = tuple(gate if one.name == gate.name else one for one in spec.gates)
    strategy = spec.strategy.model_copy(update={"steps": tuple(steps)})
    return spec.model_copy(update={"strategy": strategy, "gates": gates})


def _would_lose_evidence(spec: Spec, status: Status, builtin: Collection[Gate]) -> bool:
    """Return whether the attempt began without built-in gates, which would lower its alphas."""
    judged = status.judged_revision
    if judged is None or any(gate.name in status.gates for gate in builtin):
        return False
    is_lowered = any(
        gate.name in status.gates and status.gates[gate.name].test == build_hypotheses(gate)
        for gate, lowered in zip(spec.gates, _reserve_alpha(spec.gates), strict=True)
        if gate.alpha != lowered.alpha
    )
    return is_lowered and judged.name == build_revision(status.deployment, spec).name


def _list_gates(spec: Spec, quality: Iterator[Gate]) -> Iterator[Gate]:
    if all(gate.metric is not Metric.REJECTION_RATE for gate in spec.gates):
        yield _REJECTIONS
    yield from quality


def _add_skew_gate(spec: Spec, others: Iterator[Gate]) -> Iterator[Gate]:
    if any(gate.metric is Metric.FEATURE_SKEW for gate in spec.gates):
        yield from others
        return
    lowered = {"alpha": _QUALITY_ALPHA_WITH_SKEW}
    for one in others:
        yield one if one is _REJECTIONS or one.on_harm else one.model_copy(update=lowered)
    yield _SKEW


def _add_error_gate(spec: Spec, others: Iterator[Gate]) -> Iterator[Gate]:
    """Failed requests have no prediction, so no other guardrail would see them."""
    is_exempt = spec.strategy.ungated or spec.is_external
    if is_exempt or any(gate.metric is Metric.ERROR_RATE for gate in spec.gates):
        yield from others
        return
    yield _ERRORS
    for one in others:
        yield one.model_copy(update={"alpha": ALPHA / 2}) if one is _REJECTIONS else one


def _reserve_alpha(gates: tuple[Gate, ...]) -> tuple[Gate, ...]:
    """Lower the alphas of guardrails in proportion if they leave no room for the built-in ones."""
    total, room = sum_guardrail_alpha(gates), FAMILY_ALPHA - RESERVED_ALPHA
    if total <= room + 1e-9:
        return gates
    # A record stores six decimals, and a replay must read the same alpha.
    return tuple(
        gate.model_copy(update={"alpha": max(floor(gate.alpha * room / total * 1e6), 1) / 1e6})
        if gate.role is GateRole.GUARDRAIL
        else gate
        for gate in gates
    )
