"""The rule that holds a candidate while a gate has a concern that no user has accepted."""

from dataclasses import replace
from datetime import timedelta

from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message, message_to_dict
from sluice_core.phase import Outcome, Phase
from sluice_core.rules_version import SIXTH_RULES
from sluice_core.types import Observation
from sluice_judge.pair_evidence import Concern

from sluice_operator.rollout.concerns import (
    Concerns,
    find_open_gates,
)
from sluice_operator.rollout.findings import describe_findings, find_findings, is_catching_up
from sluice_operator.rollout.gates import find_awaited_gates, find_time_limit
from sluice_operator.rollout.rules.actions import resume_rollout
from sluice_operator.rollout.rules.result import RuleResult, pause_rollout, start_rollback, stay
from sluice_operator.rollout.status import CONCERN_PAUSES, PauseReason, Status

PERIOD_LOSS_LIMIT = timedelta(days=8)
"""How long a canary served clients with an unaccepted loss before `PROOF_RULES`."""
_REPLACED_PAUSES = frozenset({None, PauseReason.INCONCLUSIVE, PauseReason.UNPROVEN})


def hold_on_trade_off(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A finding pauses the rollout, and stable serves all requests until it is gone or accepted."""
    reason = status.pause.reason if status.pause else None
    is_running = status.on_trial and status.phase is not Phase.PREPARING and not status.going_back
    keeps_pause = reason is PauseReason.STEP and seen.rules >= SIXTH_RULES
    if is_running and _has_loss_without_deadline(spec, status, seen):
        return _pause_for(find_findings(spec, status), replace(status, pause=None), seen)
    if not is_running or not (keeps_pause or reason in _REPLACED_PAUSES | CONCERN_PAUSES):
        return None
    concerns = _find_pausing(spec, status, seen)
    if not concerns:
        if reason not in CONCERN_PAUSES or is_catching_up(status):
            return None
        resolved = Message("ConcernsResolved", "Resumed, because no gate has a concern any longer")
        return resume_rollout(status, seen, resolved)
    if cause := _find_overdue_loss(spec, status, seen, concerns):
        return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)
    return _pause_for(concerns, status, seen)


def _has_loss_without_deadline(spec: Spec, status: Status, seen: Observation) -> bool:
    """Return whether a loss must replace the pause of a step, so that its time limit starts."""
    awaits_user = status.pause_reason in {PauseReason.STEP, PauseReason.UNAPPROVED}
    is_serving = seen.rules == SIXTH_RULES and status.weight > 0
    return (
        awaits_user and is_serving and Concern.PERIOD_LOSS in find_findings(spec, status).values()
    )


def _find_overdue_loss(
    spec: Spec, status: Status, seen: Observation, concerns: Concerns
) -> Message | None:
    losses = {gate: one for gate, one in concerns.items() if one is Concern.PERIOD_LOSS}
    pause = status.pause if status.pause_reason in CONCERN_PAUSES else None
    is_late = pause and seen.now - pause.since >= PERIOD_LOSS_LIMIT
    can_return = seen.rules == SIXTH_RULES and not status.stable_away
    is_serving = status.weight > 0 and not (spec.is_external or status.manual_pause or spec.suspend)
    if not (losses and is_late and can_return and is_serving):
        return None
    found = describe_findings(status, losses)
    text = f"A loss was not accepted within {PERIOD_LOSS_LIMIT.days} days: {found}"
    return Message("LossNotAccepted", text, limit=PERIOD_LOSS_LIMIT.total_seconds(), detail=found)


def _pause_for(concerns: Concerns, status: Status, seen: Observation) -> RuleResult:
    is_withdrawn = Concern.WITHDRAWN in concerns.values()
    wanted = PauseReason.OVERTURNED if is_withdrawn else PauseReason.TRADE_OFF
    found, name = describe_findings(status, concerns), status.deployment
    text = (
        f"Paused, because {found}. Run `sluice rollout accept {name}` to continue with this"
        f" candidate, or `sluice rollout abort {name}`"
    )
    message = Message(wanted.value, text, detail=found)
    if status.pause_reason is PauseReason.STEP:
        return stay(status, message)
    if status.pause is None or status.pause.reason is not wanted:
        return pause_rollout(status, seen.now, wanted, message)
    if not all(_names_gate(status.pause.message, gate) for gate in concerns):
        status = replace(status, pause=replace(status.pause, message=message))
    return stay(status, message)


def _names_gate(message: str, gate: str) -> bool:
    """Return whether the message of a pause has the concern of a gate."""
    params = message_to_dict(message)["params"] if isinstance(message, Message) else {}
    if "detail" in params:
        return gate in params["detail"]["params"]["gates"]
    # A restart leaves only the text. Replays of released versions depend on this exact test.
    return f"gate {gate} " in message


def _find_pausing(spec: Spec, status: Status, seen: Observation) -> Concerns:
    """Return the concerns that pause. Labels may justify a moved total while the shadow runs."""
    concerns = find_findings(spec, status)
    awaited = find_awaited_gates(spec, status)
    if set(concerns.values()) != {Concern.TOTAL_MOVED} or status.pause or not status.mirror:
        return concerns
    analysis = spec.strategy.plan[status.step].analysis if awaited else None
    spent = status.time_in_step(seen.now)
    if analysis is None or spent >= find_time_limit(spec, analysis):
        return concerns
    is_early = spent < analysis.min_duration
    return {} if is_early or set(find_open_gates(spec, status)) - concerns.keys() else concerns
