"""Lets a routine refit pass on the proof of its recipe, instead of waiting for its own labels.

The gates keep their own verdicts, and can still roll the refit back. They only stop waiting.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from sluice_core.api.metric import BURST_METRICS, LABEL_METRICS
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Spec
from sluice_core.backtest import PROBATION, RefitCheck, RefitResult
from sluice_core.text import format_time
from sluice_core.types import Observation
from sluice_judge.backtest import MIN_LIVE_PAIRS, bound_change, count_pairs
from sluice_judge.gates import can_tally

from sluice_operator.rollout.status import GateState, Status

PATIENCE = timedelta(hours=18)
"""How long all analysis steps of a refit together wait for more traffic."""


def get_refit(status: Status) -> RefitCheck | None:
    """Return what the attempt's backtest and live pairs show about the candidate as a refit."""
    return next((one.backtest.refit for one in status.gates.values() if one.backtest), None)


def update_refit(spec: Spec, status: Status, seen: Observation) -> Status:
    """Combine the check in the backtest with what only the operator knows."""
    facts = next((one.backtest.facts for one in status.gates.values() if one.backtest), None)
    if not status.on_trial or facts is None or (check := facts.refit) is None:
        return status
    if why := next(_list_exclusions(spec, seen, is_untrusted=facts.is_untrusted), ""):
        check = replace(check, result=RefitResult.EXCLUDED, reason=why)
    elif check.result is RefitResult.ROUTINE:
        check = _check_live_pairs(status, _check_withdrawal(status, check))
    gates = {
        name: replace(one, backtest=one.backtest and replace(one.backtest, refit=check))
        for name, one in status.gates.items()
    }
    return replace(status, gates=gates)


def _list_exclusions(spec: Spec, seen: Observation, *, is_untrusted: bool) -> Iterator[str]:
    if seen.clearance and seen.clearance.needs_own_proof:
        yield "the GovernancePolicy requires a proof for each model"
    if seen.clearance and is_untrusted:
        yield "its check has no trusted author, which the GovernancePolicy requires"
    if spec.strategy.backtest and spec.strategy.backtest.own_proof:
        yield "the backtest step has ownProof"
    for gate in spec.gates:
        if gate.metric in LABEL_METRICS and gate.margin == 0 and gate.role is not GateRole.OBSERVE:
            yield f"gate {gate.name} requires a proven gain"


def _check_withdrawal(status: Status, check: RefitCheck) -> RefitCheck:
    since = status.refits_withdrawn_at
    if since is None or (check.trained_until and check.trained_until >= since + PROBATION):
        return check
    why = (
        "an earlier refit was harmful or undone, so the recipe's proof is withdrawn until its data"
        f" reaches {format_time(since + PROBATION)}"
    )
    return replace(check, result=RefitResult.UNPROVEN, reason=why)


def _check_live_pairs(status: Status, check: RefitCheck) -> RefitCheck:
    change = max(bound_change(one.evidence) for one in status.gates.values())
    if change <= check.max_change:
        return check
    why = "on live requests, it differs from stable far more than the earlier refits differed"
    return replace(check, result=RefitResult.UNUSUAL, reason=why)


def is_excused(spec: Spec, status: Status, name: str) -> bool:
    """Return whether a routine refit need not wait for a gate's Safe verdict."""
    check, state = get_refit(status), status.gates.get(name)
    gate = next((one for one in spec.gates if one.name == name), None)
    if not (check and check.result is RefitResult.ROUTINE and gate and state):
        return False
    steps = [(at, one.analysis) for at, one in enumerate(spec.strategy.plan) if one.analysis]
    awaiting = {at: one for at, one in steps if name in one.gates}
    if current := awaiting.get(status.step):
        polls = filter(None, (one.seen_at for one in status.gates.values()))
        spent = max(map(status.time_in_step, polls), default=timedelta(0))
        has_waited = spent >= min(PATIENCE / len(steps), current.max_duration)
    else:
        has_waited = can_tally(gate) or any(at < status.step for at in awaiting)
    if can_tally(gate):
        return has_waited or count_pairs(state.evidence) >= MIN_LIVE_PAIRS
    return has_waited and gate.metric in BURST_METRICS and _lacks_only_traffic(gate, state)


def _lacks_only_traffic(gate: Gate, state: GateState) -> bool:
    """Return whether the requests so far have failed no more often than the gate would accept."""
    old, new = state.evidence.stable, state.evidence.candidate
    if gate.comparison is Comparison.ABSOLUTE:
        return not state.error and new.bad <= new.total * state.test.margin / 2
    return not state.error and new.bad * max(old.total, 1) <= old.bad * new.total
