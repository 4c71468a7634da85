"""Keeps the best proven model as a second baseline, so that small losses cannot add up.

Built-in gates compare a candidate with the anchor. Only batches score the anchor. Such a gate
therefore joins the recorded spec in the pass in which its first pairs arrive, and an online shadow
never has one.
"""

from dataclasses import replace

from sluice_core.api.gate import MAX_GATES, OnHarm
from sluice_core.api.metric import VS_ANCHOR
from sluice_core.api.v1alpha1 import Gate, GateRole, OnNoData, Spec, Step
from sluice_core.phase import Outcome
from sluice_core.tally import Tally
from sluice_core.types import GateQuery, Revision, Window
from sluice_judge.backtest import proves_change
from sluice_judge.e_values import FloatArray
from sluice_judge.gates import build_hypotheses
from sluice_judge.pairs import table

from sluice_operator.rollout.backtest import accepts_backtest, find_required_gates
from sluice_operator.rollout.batches import needs_requests
from sluice_operator.rollout.gates import find_enforced_gates, get_gate_state
from sluice_operator.rollout.quality import describe_inherited_proof
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.reviews import build_review_queries, build_review_query
from sluice_operator.rollout.segment_columns import supports_segments
from sluice_operator.rollout.status import Status

ANCHOR_REVISION = ".anchor"
"""Ends the revision name under which batches record the anchor's predictions."""
_MAX_NAME = 63 - len(VS_ANCHOR)


def choose_anchor(spec: Spec, status: Status, outcome: Outcome) -> Revision | None:
    """Return the anchor after an attempt, or None if it is the stable model.

    A promoted model becomes the anchor only if it is proven better, or a user accepted its loss.
    """
    if outcome is not Outcome.PROMOTED:
        return status.anchor
    if status.going_back:
        earlier = (one for one in reversed(status.history) if one.revision == status.candidate)
        return next((one.anchor for one in earlier if one.outcome is Outcome.PROMOTED), None)
    if spec.strategy.backtest is None or status.candidate == status.anchor:
        return None
    if describe_inherited_proof(spec, status):  # each refit starts afresh, so no losses add up
        return status.anchor
    gates = find_required_gates(spec)
    main = next((gate for gate in gates if gate.on_harm is not OnHarm.PAUSE), None)
    names = (name for gate in gates for name in (gate.name, _name_anchor_gate(gate.name)))
    if main is None or any(map(status.has_accepted, names)):
        return None
    return None if _is_best(main, status) else status.anchor or status.stable


def _is_best(gate: Gate, status: Status) -> bool:
    state = get_gate_state(gate, status)
    if state.backtest and state.backtest.is_best and state.confirms_backtest:
        return True
    live = status.gates.get(_name_anchor_gate(gate.name)) if status.anchor else state
    return live is not None and proves_change(live.test, live.evidence, is_gain=True)


def _name_anchor_gate(gate: str) -> str:
    """Return the name of the gate that repeats the given one against the anchor."""
    return gate[-_MAX_NAME:].lstrip("-") + VS_ANCHOR


def _copy_gates(spec: Spec, status: Status) -> dict[Gate, Gate]:
    """Map each gate that needs a proof to its copy. Stable may have used most of the margin."""
    if status.anchor in {None, status.candidate} or not accepts_backtest(spec, status):
        return {}
    return {
        gate: gate.model_copy(
            update={
                "name": _name_anchor_gate(gate.name),
                "tolerance": gate.margin,
                "on_harm": OnHarm.PAUSE,
                "on_no_data": OnNoData.HOLD,
                "by": () if supports_segments(gate) else None,
            }
        )
        for gate in find_required_gates(spec)[: MAX_GATES - len(spec.gates)]
        if all(one.name != _name_anchor_gate(gate.name) for one in spec.gates)
    }


def build_anchor_queries(spec: Spec, status: Status) -> tuple[GateQuery, ...]:
    """Return the queries, which must run after those of the spec so that they miss no batch."""
    if not (status.anchor and (gates := tuple(_copy_gates(spec, status).values()))):
        return ()
    known = add_anchor_gates(
        spec, status, tuple(Window(gate=g.name) for g in (*spec.gates, *gates))
    )
    reviews = {gate.name: build_review_query(build_hypotheses(gate)) for gate in gates}
    reviews |= build_review_queries(known, status)
    return tuple(
        replace(one, stable=status.anchor.name + ANCHOR_REVISION, only_copies=False, is_split=False)
        for one in build_queries(spec.model_copy(update={"gates": gates}), status, reviews)
        if one.tally
    )


def add_anchor_gates(spec: Spec, status: Status, windows: tuple[Window, ...]) -> Spec:
    """Add the gates that have pairs or a problem. Those that need no proof only observe."""
    found = {one.gate: one for one in windows}
    for gate, copy in _copy_gates(spec, status).items():
        if (window := found.get(copy.name)) is None:
            continue
        own, anchor = _sum_pairs(gate, status, found[gate.name]), _sum_pairs(copy, status, window)
        if not (anchor[table.PAIRS] or (window.error and not found[gate.name].error)):
            continue
        # Beside online requests, batches decide only if they have half of the labels.
        unit = table.RECEIVED if needs_requests(spec) and own[table.RECEIVED] else table.PAIRS
        is_unread = window.away or (window.tally and window.tally.is_partial)
        past = get_gate_state(gate, status).backtest
        is_settled = status.has_accepted(gate.name) or (past and past.is_safe and past.matches_live)
        if (is_unread or 2 * anchor[unit] >= own[unit]) and not is_settled:
            steps = tuple(_await_too(one, gate.name, copy.name) for one in spec.strategy.steps)
            strategy = spec.strategy.model_copy(update={"steps": steps})
            spec = spec.model_copy(update={"strategy": strategy, "gates": (*spec.gates, copy)})
        else:
            observer = copy.model_copy(update={"role": GateRole.OBSERVE, "on_harm": None})
            spec = spec.model_copy(update={"gates": (*spec.gates, observer)})
    return spec


def is_anchored(spec: Spec, gate: str) -> bool:
    """Return whether the anchor limits a gate's total loss, instead of the earlier estimates."""
    names = (one.name for one in find_enforced_gates(spec))
    return gate.endswith(VS_ANCHOR) or _name_anchor_gate(gate) in names


def _sum_pairs(gate: Gate, status: Status, window: Window) -> FloatArray:
    paired = get_gate_state(gate, status).evidence.paired
    tally = paired.tally if paired else Tally()
    tally = table.add_tallies(tally, window.tally) if window.tally else tally
    return table.sum_cohorts(tally.cohorts)


def _await_too(step: Step, gate: str, copy: str) -> Step:
    if step.analysis is None or gate not in step.analysis.gates:
        return step
    analysis = step.analysis.model_copy(update={"gates": (*step.analysis.gates, copy)})
    return step.model_copy(update={"analysis": analysis})
