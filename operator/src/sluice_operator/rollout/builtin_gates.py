"""Guardrails that every rollout gets in addition to the gates of its spec.

They are added before a pass is recorded, so a replay finds them in the recorded spec and earlier
records replay without them. No step waits for them.
"""

from collections.abc import Collection, Iterator
from functools import lru_cache
from math import floor

from sluice_core.api.defaults import FAMILY_ALPHA, sum_guardrail_alpha
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Metric, Spec, StrategyType

from sluice_operator.rollout.gates import build_hypotheses
from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import ALL_TRAFFIC, Status

CLASSIFICATION, REGRESSION = "Classification", "Regression"
ALPHA = 0.002
RESERVED_ALPHA = 3 * ALPHA
"""For all built-in gates, so that no other gate changes when one of them is added."""

_REJECTIONS = Gate(
    name="rejections", metric=Metric.REJECTION_RATE, margin=0.04, tolerance=0.02, alpha=ALPHA
)
_SKEW = Gate(name="skew", metric=Metric.FEATURE_SKEW, alpha=0.001)
_QUALITY_ALPHA_WITH_SKEW = 0.0015
"""The two quality guardrails give up the alpha of the skew guardrail."""
_QUALITY = {
    (CLASSIFICATION, Comparison.PAIRED): (Metric.ACCURACY, 0.02, 0.01),
    (CLASSIFICATION, Comparison.RELATIVE): (Metric.ACCURACY, 1.2, 1.05),
    (REGRESSION, Comparison.PAIRED): (Metric.MEAN_ABSOLUTE_ERROR, 0.05, 0.025),
    (REGRESSION, Comparison.RELATIVE): (Metric.MEAN_ABSOLUTE_ERROR, 1.1, 1.05),
}
"""Metric, margin and tolerance of the quality guardrails."""
_QUALITY_NAMES = {Comparison.PAIRED: "shadow-quality", Comparison.RELATIVE: "canary-quality"}


def add_builtin_gates(
    spec: Spec,
    task: str,
    metrics: Collection[str],
    status: Status | None = None,
    *,
    has_views: bool = False,
) -> Spec:
    """Return the spec with the built-in guardrails that its own gates do not replace.

    Args:
        spec: Completed by `apply_defaults`.
        task: The candidate's task. Without it, there is no quality guardrail.
        metrics: The metrics that have a source.
        status: The current status. An attempt from before an upgrade keeps its alphas.
        has_views: Whether the candidate has feature views, which adds the skew guardrail.
    """
    if not metrics or spec.strategy.type is StrategyType.IMMEDIATE:
        return spec
    names = {gate.name for gate in spec.gates}
    listed = _list_gates(spec, task)
    listed = _add_skew_gate(spec, listed) if has_views else listed
    wanted = [_rename(gate, names) for gate in listed if gate.metric in metrics]
    if status is not None and _would_lose_evidence(spec, status, wanted):
        return spec
    gates = (*_reserve_alpha(spec.gates), *wanted[: MAX_GATES - len(spec.gates)])
    return spec.model_copy(update={"gates": gates})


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


def _list_gates(spec: Spec, task: str) -> Iterator[Gate]:
    if all(gate.metric is not Metric.REJECTION_RATE for gate in spec.gates):
        yield _REJECTIONS
    own = find_quality_gates(spec, with_kpi=False)
    # A Paired gate gets no data after the shadow, so the canary still needs its guardrail.
    if not task or spec.strategy.ungated or any(g.comparison is not Comparison.PAIRED for g in own):
        return
    plan = spec.strategy.plan
    if not own and any(step.mirror and step.mirror.percent for step in plan):
        yield _build_quality_gate(task, Comparison.PAIRED)
    if any(step.set_weight and step.set_weight < ALL_TRAFFIC for step in plan):
        yield _build_quality_gate(task, Comparison.RELATIVE)


def _add_skew_gate(spec: Spec, others: Iterator[Gate]) -> Iterator[Gate]:
    if any(gate.metric is Metric.FEATURE_SKEW for gate in spec.gates):
        yield from others
        return
    lowered = {"alpha": _QUALITY_ALPHA_WITH_SKEW}
    yield from (one if one is _REJECTIONS else one.model_copy(update=lowered) for one in others)
    yield _SKEW


@lru_cache
def _build_quality_gate(task: str, comparison: Comparison) -> Gate:
    metric, margin, tolerance = _QUALITY[task, comparison]
    return Gate(
        name=_QUALITY_NAMES[comparison],
        metric=metric,
        comparison=comparison,
        margin=margin,
        tolerance=tolerance,
        alpha=ALPHA,
    )


def _rename(gate: Gate, taken: Collection[str]) -> Gate:
    while gate.name in taken:
        gate = gate.model_copy(update={"name": f"{gate.name}-2"})
    return gate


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
