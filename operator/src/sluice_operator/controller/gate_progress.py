"""The status fields from which screens describe a gate without statistics. No rule reads them."""

from datetime import datetime
from math import log

from sluice_core.api.metric import METRICS, RATIO_BY_CONSTANT
from sluice_core.api.v1alpha1 import Comparison, Gate, Metric, Spec
from sluice_core.phase import Phase
from sluice_core.types import Verdict
from sluice_judge.label import describe_mismatch
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.assessment import assess, estimate_more_samples
from sluice_judge.pairs.findings import list_pair_figures
from sluice_kube.interface import Plain

from sluice_operator.rollout.batches import find_gates_without_requests
from sluice_operator.rollout.concerns import find_excused_gates, find_open_gates, get_concern
from sluice_operator.rollout.gates import find_awaited_gates, find_time_limit
from sluice_operator.rollout.reviews import find_requesting_gate
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.rollout.users import counts_users_once, is_dominated


def measurement_to_dict(gate: Gate, state: GateState) -> Plain:
    """Return how to read a gate's estimate, and the rate of bad events of each revision."""
    arms = {"stableRate": state.evidence.stable, "candidateRate": state.evidence.candidate}
    rates = {key: round(arm.bad / arm.total, 6) for key, arm in arms.items() if arm.total}
    shown: Plain = {
        "scale": _find_scale(gate, state),
        **(rates if METRICS[gate.metric].axis else {}),
    }
    if get_concern(gate, state) is Concern.FLAGS_MOVED:
        figures = list_pair_figures(state.test, state.evidence)[:2]
        shown["tradeOff"] = ", ".join(
            f"{one.name} from {one.stable:.1%} to {one.candidate:.1%}" for one in figures
        )
    if (review := state.evidence.review).basis:
        basis = "Agreement" if review.is_label_free else "Reviews"
        shown["review"] = _review_to_dict(state) | {"basis": basis}
    return shown


def _review_to_dict(state: GateState) -> Plain:
    review = state.evidence.review
    return {"rows": review.rows.value, "labels": review.labels, "skipped": review.skipped}


def _add_reviews(spec: Spec, status: Status, gates: list[Plain]) -> list[Plain]:
    more: Plain = {name: {"basis": "Similarity"} for name in find_excused_gates(spec, status)}
    if name := find_requesting_gate(spec, status):
        state = status.gates[name]
        more[name] = _review_to_dict(state) | {"remaining": state.evidence.review.remaining}
    return [
        one | {"review": one.get("review", {}) | more[one["name"]]} if one["name"] in more else one
        for one in gates
    ]


def _find_scale(gate: Gate, state: GateState) -> str:
    if gate.metric is Metric.REJECTION_RATE:
        return "Difference"
    if gate.comparison is Comparison.RELATIVE or gate.metric in RATIO_BY_CONSTANT:
        return "Ratio"
    if gate.comparison is Comparison.ABSOLUTE:
        return "Value"
    return "Difference" if state.test.in_target_unit else METRICS[gate.metric].scale


def add_waits(spec: Spec, status: Status, gates: list[Plain], now: datetime) -> list[Plain]:
    """Add the field `wait` to the status of each gate that the current step waits for."""
    gates = _add_reviews(spec, status, gates)
    is_in_step = status.phase in {Phase.SHADOWING, Phase.PROGRESSING}
    awaited = find_awaited_gates(spec, status) if is_in_step else ()
    if not awaited or not status.gates.keys() >= set(awaited):
        return gates
    names = status.gates.keys() & find_open_gates(spec, status)
    waits = {name: _wait_to_dict(spec, status, name) for name in names}
    for name in names.intersection(find_gates_without_requests(spec, status, now)):
        waits[name]["code"] = "NoRequests"
    return [one | {"wait": waits[one["name"]]} if one["name"] in waits else one for one in gates]


def _wait_to_dict(spec: Spec, status: Status, name: str) -> Plain:
    state, plan = status.gates[name], spec.strategy.plan
    test, evidence, analysis = state.test, state.evidence, plan[status.step].analysis
    assert analysis is not None
    wait: Plain = {
        "samples": evidence.safe_samples,
        "minSamples": test.min_samples,
        "timeoutSeconds": round(find_time_limit(spec, analysis).total_seconds()),
    }
    if code := _find_need(state):
        wait["code"] = code
    found = assess(test, evidence)
    if found.more_days:
        return wait | {"days": found.more_days}
    # Once the overall test has its proof, the gate waits for a segment or for `minSamples`.
    is_proven = evidence.e_safe * test.alpha_safe >= 1
    if found.more_labels and not (found.more_groups or code or is_proven):
        wait["neededSamples"] = evidence.safe_samples + estimate_more_samples(test, evidence)
    keeps_evidence = evidence.paired or counts_users_once(state)
    began_earlier = keeps_evidence and any(one.analysis or one.pause for one in plan[: status.step])
    if not (began_earlier or test.maturity):  # or else the time in this step gives no rate
        wait["progress"] = round(min(log(max(evidence.e_safe, 1)) / -log(test.alpha_safe), 1.0), 2)
    return wait


def _find_need(state: GateState) -> str:
    past = state.backtest
    is_safe = state.evidence.verdict is Verdict.SAFE and not state.suspects_harm
    needs = {
        "LabelMismatch": describe_mismatch(state.test, state.evidence),
        "DominantUser": is_dominated(state),
        "LivePairs": past and past.is_safe and past.matches_live is None,
        "OtherGates": is_safe and state.evidence.review.basis,
        "Bursts": is_safe,
        "Users": counts_users_once(state) or state.by_user,
    }
    return next((code for code, holds in needs.items() if holds), "")
