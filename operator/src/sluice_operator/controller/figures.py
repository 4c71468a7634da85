"""The figures that explanations and charts show of a pass, as JSON values.

The journal stores them, so they stay what users saw even after the statistics have changed.
"""

from collections.abc import Mapping
from dataclasses import asdict, replace
from typing import Any

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.message import get_code
from sluice_core.types import Arm, Observation, Verdict
from sluice_judge.bursts import find_burst_size
from sluice_judge.evidence import Effect
from sluice_judge.segment_findings import format_figures, format_limit, list_findings
from sluice_judge.segments import get_overall_test, list_columns
from sluice_judge.verdict import estimate_effect, find_warning, summarize

from sluice_operator.controller.status import segments_to_dict
from sluice_operator.rollout.concerns import get_concern
from sluice_operator.rollout.gates import with_baseline
from sluice_operator.rollout.quality import assess_quality
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.rollout.users import explain_gate

Plain = dict[str, Any]


def compute_figures(
    spec: Spec, before: Status, seen: Observation, after: Status, *, is_complete: bool
) -> Plain:
    """Return the figures to store. Only complete ones have segments and describe an outcome."""
    polled = {one.gate: after.gates[one.gate] for one in seen.windows if one.gate in after.gates}
    figures = {
        "at": seen.now.isoformat(),
        "gates": describe_gates(spec, before, seen, after, has_segments=is_complete),
        "points": {name: compute_point(polled[name], has_segments=is_complete) for name in polled},
    }
    return figures | (summarize_gates(spec, after) if is_complete else {})


def summarize_gates(spec: Spec, status: Status) -> Plain:
    """Return what the gates that are Safe have measured, and what that proves about quality."""
    states = {name: with_baseline(name, one.deciding) for name, one in status.gates.items()}
    quality = assess_quality(apply_defaults(spec), status)
    return {
        "measured": {
            name: summarize(one.test, one.evidence)
            for name, one in states.items()
            if one.evidence.verdict is Verdict.SAFE
        },
        "quality": [quality.code, quality],
    }


def describe_gates(
    spec: Spec, before: Status, seen: Observation, after: Status, *, has_segments: bool = True
) -> Mapping[str, Plain]:
    """Return the findings of each gate that a pass evaluated."""
    before = replace(before, objective=before.get_objective(seen.comparison))
    judged = {one.gate: one.candidate for one in build_queries(apply_defaults(spec), before)}
    names = {window.gate for window in seen.windows} & judged.keys() & after.gates.keys()
    return {
        gate.name: {"candidate": judged[gate.name]}
        | _describe_gate(gate, after.gates[gate.name], has_segments=has_segments)
        for gate in spec.gates
        if gate.name in names
    }


def _describe_gate(gate: Gate, state: GateState, *, has_segments: bool) -> Plain:
    state = with_baseline(gate.name, state)
    basis, state = {"fromBacktest": True} if state.rests_on_backtest else {}, state.deciding
    evidence, effect = state.evidence, estimate_effect(state.test, state.evidence)
    return {
        "hasColumns": bool(list_columns(evidence)),
        "found": explain_gate(state),
        "byUser": state.by_user,
        "burstSize": find_burst_size(evidence.bursts),
        "warningCode": get_code(find_warning(state.test, evidence)),
        **_effect_to_dict(effect),
        "eHarm": evidence.e_harm,
        "eHarmNeeded": 1 / get_overall_test(state.test, evidence).alpha_harm,
        "eSafe": evidence.e_safe,
        "eSafeNeeded": 1 / state.test.alpha_safe,
        **basis,
        "verdict": evidence.verdict.value,
        **({"concern": concern.value} if (concern := get_concern(gate, state)) else {}),
        **(_describe_segments(state) if has_segments else {}),
        "error": state.error,
        "errorCode": get_code(state.error),
    }


def _describe_segments(state: GateState) -> Plain:
    test, lines = state.test, []
    for one in list_findings(test, state.evidence):
        verdict = "unproven" if one.verdict is Verdict.INCONCLUSIVE else one.verdict.value
        figures = format_figures(test, one) if one.labels else "no labels"
        lines.append(
            f"{one.name}: {verdict}{' (thin)' if one.thin else ''}; {one.share:.1%} of the"
            f" predictions; {figures}; tolerance {format_limit(test, one.tolerance)}, margin"
            f" {format_limit(test, one.margin)}"
        )
    return segments_to_dict(state) | ({"bySegment": lines} if lines else {})


def compute_point(state: GateState, *, has_segments: bool = True) -> Plain:
    """Return a gate's live evidence for a chart, in the form of `status.decisions`."""
    if state.error:
        return {"error": state.error}
    evidence = state.evidence
    point = _effect_to_dict(estimate_effect(state.test, evidence)) | {
        "eHarm": evidence.e_harm,
        "eSafe": evidence.e_safe,
        "stable": _arm_to_dict(evidence.stable),
        "candidate": _arm_to_dict(evidence.candidate),
    }
    if has_segments or not evidence.segments:
        point["findings"] = list(map(asdict, list_findings(state.test, evidence)))
    return point


def _effect_to_dict(effect: Effect) -> Plain:
    return {"estimate": effect.est, "lower": effect.lo, "upper": effect.hi}


def _arm_to_dict(arm: Arm) -> Plain:
    return {"total": arm.total, "bad": arm.bad}
