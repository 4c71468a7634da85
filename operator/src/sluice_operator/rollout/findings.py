"""The findings that a user must accept, including those whose gate was edited since.

A GovernancePolicy can restrict which trade-offs a user may accept.
"""

from collections.abc import Iterator
from dataclasses import replace

from sluice_core.api.holds import HoldKind, select_keys
from sluice_core.api.metric import VS_ANCHOR
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.clearance import Clearance
from sluice_core.message import Message
from sluice_core.types import Action, ActionVerb, Verdict
from sluice_judge.gates import build_hypotheses
from sluice_judge.pair_evidence import FINDINGS, Concern

from sluice_operator.rollout.concerns import Concerns, find_concerns, format_concerns, get_concern
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.gates import find_enforced_gates
from sluice_operator.rollout.status import GateState, Status


def find_findings(spec: Spec, status: Status) -> Concerns:
    """Return the concerns that stop the rollout until a user accepts them."""
    names = (one.split("/") for one in status.kept_findings if one not in status.accepted)
    kept = {gate: Concern(concern) for gate, concern in names}
    return {**kept, **find_concerns(spec, status, Concern.SUSPECTED)}


def keep_findings(spec: Spec, before: Status, after: Status) -> Status:
    """Keep a finding whose evidence is gone, until its gate is Safe or has a new finding.

    An edit discards the evidence, so even a stricter gate would otherwise release the candidate.
    """
    shown = {
        one.subjects[0]: one.key.rpartition("/")[2]
        if one.kind == HoldKind.FINDING
        else Concern.SUSPECTED
        for one in before.holds
        if one.kind in {HoldKind.FINDING, HoldKind.SUSPICION}
    }
    if not (shown or before.kept_findings):
        return after
    gates = {gate.name: gate for gate in find_enforced_gates(spec)}

    erased = (
        f"{name}/{concern}"
        for name, concern in shown.items()
        if (concern != Concern.SUSPECTED or _was_strong(before, name))
        and _is_erased(name, gates.get(name), before, after)
    )
    names = {one: one.partition("/")[0] for one in (*before.kept_findings, *erased)}
    kept = (
        one
        for one, name in names.items()
        if not (one in after.accepted or _is_judged(one, gates.get(name), after.gates.get(name)))
    )
    lapsed = _list_lapsed(spec, before, after) if _is_latched(before) else ()
    return replace(after, kept_findings=tuple(dict.fromkeys((*kept, *lapsed))))


def _is_latched(status: Status) -> bool:
    """Traffic returns automatically only once in an attempt, so that it cannot flap."""
    return status.is_withheld and status.withholdings > 1


def _list_lapsed(spec: Spec, before: Status, after: Status) -> Iterator[str]:
    """Yield the listed findings that their gates no longer report."""
    current = find_concerns(spec, after, Concern.SUSPECTED)
    for one in before.holds:
        if one.kind == HoldKind.FINDING and one.subjects[0] not in current:
            yield f"{one.subjects[0]}/{one.key.rpartition('/')[2]}"


def _is_erased(name: str, gate: Gate | None, before: Status, after: Status) -> bool:
    """Return whether an edit or a restart has discarded the evidence of a listed finding."""
    if gate is None:
        return not name.endswith(VS_ANCHOR)  # the operator adds and removes those
    old, new = before.gates.get(name), after.gates.get(name)
    if old is None or old.test != build_hypotheses(gate):
        return True
    if old.evidence.verdict is Verdict.HARM:
        return False
    is_weak = get_concern(gate, old) is Concern.SUSPECTED and not old.suspects_harm
    is_same = old.backtest and new and new.backtest and new.backtest.facts == old.backtest.facts
    has_lost_backtest = old.rests_on_backtest and not (is_same or _has_safe_backtest(new))
    return has_lost_backtest or is_weak or get_concern(gate, old) is None


def _has_safe_backtest(state: GateState | None) -> bool:
    """The whole backtest must be Safe, because a few rows can satisfy a gate with a wide margin."""
    return bool(state and state.backtest and state.backtest.is_safe)


def _is_judged(finding: str, gate: Gate | None, state: GateState | None) -> bool:
    if gate is None or state is None:
        return False
    if concern := get_concern(gate, state):
        return concern not in {Concern.SUSPECTED, Concern.WITHDRAWN}
    paired = state.evidence.paired
    if paired is None and finding.endswith(f"/{Concern.PERIOD_LOSS}"):
        return False  # on split traffic, a gate stays Safe during such a loss
    is_current = not (state.error or (paired and paired.tally.is_partial))
    return is_current and state.deciding.evidence.verdict is Verdict.SAFE


def _was_strong(status: Status, gate: str) -> bool:
    return gate in status.gates and status.gates[gate].suspects_harm


def describe_finding(status: Status, gate: str, concern: Concern) -> str:
    """Describe a concern without figures."""
    text = f"{gate} {FINDINGS[concern]}"
    if f"{gate}/{concern}" not in status.kept_findings:
        return text
    if _is_latched(status):
        return f"{text} (no longer reported, but findings have taken the traffic away repeatedly)"
    return f"{text} (reported before an edit, a backtest or a restart reset its evidence)"


def describe_findings(status: Status, concerns: Concerns) -> Message:
    """Describe each concern, with the figures of both models if its gate still has them."""
    text = "; ".join(
        f"gate {describe_finding(status, gate, concern)}"
        if f"{gate}/{concern}" in status.kept_findings
        else format_concerns(status.gates, {gate: concern})
        for gate, concern in concerns.items()
    )
    return Message("Concerns", text, gates=tuple(concerns), concerns=tuple(concerns.values()))


def is_catching_up(status: Status) -> bool:
    """Return whether the evidence may be older than the pause, as it is after a restart."""
    return any(
        state.error or paired.tally.is_partial
        for state in status.gates.values()
        if (paired := state.evidence.paired)
    )


def list_trade_offs(spec: Spec, status: Status) -> tuple[str, ...]:
    """Return the findings that wait for acceptance: the candidate's, or else those of stable."""
    if _has_new_candidate(status):
        concerns = find_findings(spec, status)
        return tuple(sorted(f"{gate}/{concern}" for gate, concern in concerns.items()))
    return (OVERTURNED,) if status.is_overturned else ()


def list_keys(status: Status, verb: ActionVerb, revision: str) -> tuple[str, ...]:
    """Return the keys of an action whose user has seen all holds and findings of a revision."""
    if verb is ActionVerb.ACCEPT and status.stable and status.stable.name == revision:
        return (OVERTURNED,) if status.is_overturned else ()
    return select_keys(status.holds, verb)


def lacks_approval(
    before: Status, after: Status, action: Action, clearance: Clearance | None
) -> bool:
    """Return whether the result of an action passes over a finding that is not approved."""
    if clearance is None or (approved := clearance.approved_trade_offs) is None:
        return False
    if action.verb is ActionVerb.ACCEPT and before.is_overturned and not after.is_overturned:
        return OVERTURNED not in approved
    if not _has_new_candidate(before):
        return False
    skips = action.verb in {ActionVerb.SKIP_STEP, ActionVerb.PROMOTE_FULL} or (
        action.verb is ActionVerb.PROMOTE and before.pause is not None
    )
    accepted = set(after.accepted) - {*before.accepted, *approved}
    is_proven = any(not one.endswith(f"/{Concern.SUSPECTED}") for one in accepted)
    return is_proven or (skips and clearance.has_open_trade_off)


def _has_new_candidate(status: Status) -> bool:
    return status.on_trial and not (status.going_back or status.was_candidate_stable)
