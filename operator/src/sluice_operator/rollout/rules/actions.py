"""Rules for RolloutActions. Each verb is valid in some phases and ignored in all others."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from types import MappingProxyType

from sluice_core.api.holds import MAX_HOLD_TEXT, ManualPause
from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Action, ActionVerb, Event, Observation
from sluice_judge.pair_evidence import Concern

from sluice_operator.rollout.concerns import (
    Concerns,
    accept_concerns,
    find_concerns,
    find_holding_gates,
    find_open_gates,
)
from sluice_operator.rollout.findings import describe_findings, find_findings, lacks_approval
from sluice_operator.rollout.follow_up import OVERTURNED, accept_finding, find_contradictions
from sluice_operator.rollout.gates import find_harmful_gate, find_unproven
from sluice_operator.rollout.hold_keys import build_concern_key
from sluice_operator.rollout.holds import forbids_next_step, list_later_holds
from sluice_operator.rollout.rules.attempts import start_undo
from sluice_operator.rollout.rules.promotion import start_promotion
from sluice_operator.rollout.rules.result import (
    RuleResult,
    enter_phase,
    pause_rollout,
    start_rollback,
    stay,
    undo_promotion,
    with_event,
)
from sluice_operator.rollout.rules.steps import advance
from sluice_operator.rollout.shared_outage import end_interruption
from sluice_operator.rollout.status import CONCERN_PAUSES, PauseReason, Preview, Status
from sluice_operator.rollout.step_conditions import (
    find_next_step,
    has_usable_backtest,
    is_at_preview,
)
from sluice_operator.rollout.undo_obstacles import find_undo_obstacle
from sluice_operator.rollout.undo_target import find_previous_stable as find_previous_stable  # noqa: PLC0414 - for clients

Handler = Callable[[Spec, Status, Action, Observation], RuleResult | None]

_CLOCK_RESTARTS = frozenset({PauseReason.INCONCLUSIVE, PauseReason.UNAPPROVED})
"""After these pauses, Resume restarts the step's timer."""
_NO_STEPS = frozenset({Phase.PREPARING, Phase.PROMOTING})
"""Rollout phases that have no current step."""
ENDS_STEP = frozenset({ActionVerb.PROMOTE, ActionVerb.SKIP_STEP, ActionVerb.RESUME})
"""Actions that can end a step. Applied twice or too late, they would end the next one."""
SUSPENDED = Message("Suspended", "The rollout is suspended by spec.suspend")


def apply_user_action(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """The oldest pending user action is executed, or ignored if it is not possible now.

    A rollback does not wait for earlier actions, because they would have to be persisted first,
    which a full disk prevents. They are skipped, with an event for each.
    """
    return execute_action(HANDLERS, spec, status, seen)


def execute_action(
    handlers: Mapping[ActionVerb, Handler], spec: Spec, status: Status, seen: Observation
) -> RuleResult | None:
    """Propose the result of the next pending action, if there is one."""
    waiting = tuple(action for action in seen.actions if action.id > status.last_action)
    if not waiting:
        return None
    action = next((action for action in waiting if _is_rollback(status, action)), waiting[0])
    late = waiting[: waiting.index(action)]
    status = replace(status, last_action=action.id)
    ignored = ignore_action(status, action, seen, _format_mismatch(status))
    handle = _ignore_other_step if _is_for_other_step(status, action) else handlers[action.verb]
    is_held = status.interruption is not None and action.verb in ENDS_STEP - {ActionVerb.RESUME}
    result = (None if is_held else handle(spec, status, action, seen)) or ignored
    if lacks_approval(status, result.status, action, seen.clearance):
        text = (
            "is not permitted yet: a trade-off needs the same approvals as the model; see"
            f" `sluice approvals {status.deployment}`"
        )
        why = Message("TradeOffUnapproved", text)
        result = ignore_action(status, action, seen, why)
    skipped = tuple(build_ignored_event(one, seen, format_superseded(action)) for one in late)
    return replace(result, events=(*skipped, *result.events))


def _is_for_other_step(status: Status, action: Action) -> bool:
    is_bound = action.verb in ENDS_STEP and action.step is not None
    return is_bound and _targets_candidate(status, action) and action.step != status.step + 1


def _ignore_other_step(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult:
    text = f"was requested for step {action.step}, but the rollout is at step {status.step + 1}"
    why = Message("ActionForOtherStep", text, requested=action.step, step=status.step + 1)
    return ignore_action(status, action, seen, why)


def _is_rollback(status: Status, action: Action) -> bool:
    match action.verb:
        case ActionVerb.ABORT:
            return _targets_candidate(status, action)
        case ActionVerb.UNDO:
            return status.phase is Phase.BAKING and _targets_stable(status, action)
        case _:
            return False


def ignore_action(status: Status, action: Action, seen: Observation, why: str) -> RuleResult:
    """Keep the status, and report why an action had no effect."""
    return RuleResult(status=status, events=(build_ignored_event(action, seen, why),))


def build_ignored_event(action: Action, seen: Observation, why: str) -> Event:
    """Return the event that reports why an action had no effect."""
    message = Message(
        "ActionIgnored",
        f"{action.verb} of {action.revision} {why}",
        verb=action.verb,
        revision=action.revision,
        detail=why,
    )
    return Event(at=seen.now, reason="ActionIgnored", message=message, warning=True)


def format_superseded(action: Action) -> str:
    """Return the message for pending actions that this action supersedes."""
    return Message(
        "ActionSuperseded",
        f"was skipped, because {action.verb} of {action.revision} takes precedence",
        verb=action.verb,
        revision=action.revision,
    )


def _format_mismatch(status: Status) -> str:
    judged = status.judged_revision.name if status.judged_revision else ""
    text = f"is not possible in phase {status.shown_phase} ({judged or 'no candidate'})"
    return Message("ActionNotPossible", text, phase=status.shown_phase, revision=judged)


def _targets_candidate(status: Status, action: Action) -> bool:
    """Return whether the action names the candidate, so that it never affects a newer revision."""
    candidate = status.candidate
    return status.on_trial and candidate is not None and candidate.name == action.revision


def _targets_stable(status: Status, action: Action) -> bool:
    return status.stable is not None and status.stable.name == action.revision


def format_cause(action: Action) -> str:
    """Describe an action with its user and reason."""
    who = f" by {action.by}" if action.by else ""
    text = f"{action.verb}{who}{f': {action.reason}' if action.reason else ''}"
    return Message("UserAction", text, verb=action.verb, by=action.by, reason=action.reason)


def _pause(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    is_paused = status.manual_pause or status.pause_reason is PauseReason.MANUAL
    if not _targets_candidate(status, action) or is_paused:
        return None
    cause = format_cause(action)
    pause = ManualPause(action=action.id, message=cause[:MAX_HOLD_TEXT])
    status = replace(status, manual_pause=pause)
    if (held := status.interruption) and held.pause is None:
        status = replace(status, interruption=replace(held, pause=PauseReason.MANUAL))
    if status.pause:
        return with_event(status, seen.now, "Paused", cause, warning=True)
    return pause_rollout(status, seen.now, PauseReason.MANUAL, cause)


def _resume(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    if not _targets_candidate(status, action) or status.pause is None:
        return None
    is_edited = status.progress and status.progress.edited
    if (status.manual_pause or is_edited) and status.pause.reason is not PauseReason.MANUAL:
        # The guard releases that hold, and the displayed pause ends with its own cause.
        if (held := status.interruption) and held.pause is PauseReason.MANUAL:
            status = replace(status, interruption=replace(held, pause=None))
        return with_event(status, seen.now, "Resumed", format_cause(action))
    concerns = find_findings(spec, status)
    if status.pause_reason is PauseReason.STEP and not concerns:
        return advance(spec, status, seen.now, to=status.step + 1)
    if status.pause_reason in CONCERN_PAUSES and concerns:
        text = f"is not possible: run `sluice rollout accept {status.deployment}`, or abort"
        why = Message("AcceptanceRequired", text)
        return ignore_action(status, action, seen, why)
    if status.has_failed_over and seen.rules >= PROOF_RULES and find_harmful_gate(spec, status):
        return None  # it would get its weight back despite the harm, so only an abort is possible
    return resume_rollout(end_interruption(spec, status), seen, format_cause(action))


def _accept(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    is_open = status.is_overturned and not status.is_undoing_harm
    if is_open and _targets_stable(status, action):
        if seen.rules >= PROOF_RULES and not action.names(OVERTURNED):
            why = Message("FindingNotNamed", f"does not list {OVERTURNED} in spec.holds")
            return ignore_action(status, action, seen, why)
        concerns, found = find_contradictions(spec, status)
        after = accept_finding(status, concerns, seen.rules)
        if seen.rules >= PROOF_RULES:  # an undo that has failed has left stable rejected
            others = tuple(name for name in after.rejected if name != action.revision)
            after = replace(after, rejected=others)
    elif not _targets_candidate(status, action):
        return None
    elif concerns := find_findings(spec, status) or find_concerns(spec, status):
        concerns = _select_named(status, action, concerns) or concerns  # or the guard refuses
        after, found = accept_concerns(status, concerns), describe_findings(status, concerns)
    else:
        why = Message("NothingToAccept", "is not possible: no gate reports a trade-off")
        return ignore_action(status, action, seen, why)
    cause = format_cause(action)
    message = Message("Accepted", f"{cause}; {found}", gates=tuple(concerns), detail=cause)
    return with_event(after, seen.now, "Accepted", message)


def _select_named(status: Status, action: Action, concerns: Concerns) -> Concerns:
    return {
        gate: concern
        for gate, concern in concerns.items()
        if action.names(build_concern_key(status, gate, concern))
    }


def resume_rollout(status: Status, seen: Observation, message: str) -> RuleResult:
    """Resume the step. The pause does not count towards the step's duration."""
    assert status.pause is not None
    counts_from = status.step_since
    if status.pause.reason in _CLOCK_RESTARTS:
        counts_from = None
    elif counts_from is not None and status.pause.reason is not PauseReason.NO_METRICS:
        counts_from += seen.now - status.pause.since  # time without metrics is already excluded
    going = replace(status, pause=None, step_since=counts_from, drift_since=None)
    return with_event(going, seen.now, "Resumed", message)


def _promote(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    if not _targets_candidate(status, action) or not _waits_for_user(spec, status):
        return None
    return _skip(spec, status, action, seen)


def _waits_for_user(spec: Spec, status: Status) -> bool:
    steps = spec.strategy.plan
    approval = status.step < len(steps) and steps[status.step].approval is not None
    return status.pause is not None or approval


def _skip(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    if not _can_step(status, action):
        return None
    if is_at_preview(spec, status):
        return _end_preview(spec, status, action, seen)
    result = advance(spec, status, seen.now, to=find_next_step(spec, status))
    return _add_cause(result, spec, status, action, seen)


def _promote_full(
    spec: Spec, status: Status, action: Action, seen: Observation
) -> RuleResult | None:
    if not _can_step(status, action):
        return None
    if is_at_preview(spec, status):
        return _end_preview(spec, status, action, seen)
    return _add_cause(start_promotion(status, seen.now), spec, status, action, seen)


def _end_preview(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult:
    """Store the action. `run_preview` executes it once testers cannot affect any gate."""
    if seen.clearance is not None and not seen.clearance.signed_off:
        why = Message("SignOffRequired", "is not possible: the policy requires a tester's sign-off")
        return ignore_action(status, action, seen, why)
    is_full = action.verb is ActionVerb.PROMOTE_FULL
    verb = action.verb if is_full else ActionVerb.SKIP_STEP
    preview = replace(status.preview or Preview.skip(seen.now), action=verb)
    ending = RuleResult(status=replace(status, preview=preview, pause=None))
    return _add_cause(ending, spec, status, action, seen)


def _can_step(status: Status, action: Action) -> bool:
    return _targets_candidate(status, action) and status.phase not in _NO_STEPS


def _add_cause(
    result: RuleResult, spec: Spec, status: Status, action: Action, seen: Observation
) -> RuleResult:
    """Prepend an event with the user and the unproven gates. Accept the named concerns."""
    left = find_unproven(status, (gate.name for gate in spec.gates))
    without = f" (although not proven safe: {', '.join(left)})" if left else ""
    cause = format_cause(action)
    message = Message("SteppedByHand", cause + without, gates=left, detail=cause)
    stepped = with_event(status, seen.now, "SteppedByHand", message)
    concerns = dict(find_findings(spec, status))
    if status.mirror and not result.status.mirror:  # no further pairs could clear a suspicion
        concerns = dict.fromkeys(find_holding_gates(spec, status), Concern.SUSPECTED) | concerns
    accepted = accept_concerns(result.status, _select_named(status, action, concerns))
    return RuleResult(status=accepted, events=(*stepped.events, *result.events))


def _abort(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    if not _targets_candidate(status, action):
        return None
    return start_rollback(status, seen.now, Outcome.ROLLED_BACK, format_cause(action))


def _retry(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    if status.phase is Phase.FAILED and status.candidate is not None:
        again = replace(enter_phase(status, Phase.INITIALIZING, seen.now), since=seen.now)
        return with_event(again, seen.now, "Retried", format_cause(action))
    if status.phase not in {*IDLE_PHASES, Phase.PENDING} or action.revision not in status.rejected:
        return None
    forgiven = tuple(name for name in status.rejected if name != action.revision)
    retried = action.revision if seen.rules >= PROOF_RULES else ""
    again = replace(status, rejected=forgiven, retried=retried)
    return with_event(again, seen.now, "Retried", format_cause(action))


def _undo(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    if not _targets_stable(status, action):
        return None
    if spec.is_external:
        text = (
            "is not possible in log-only mode; name the version that serves in spec.model.baseline"
        )
        why = Message("NothingToUndo", text)
        return ignore_action(status, action, seen, why)
    if obstacle := find_undo_obstacle(status, seen):
        why = Message("NothingToUndo", obstacle)
        return ignore_action(status, action, seen, why)
    if status.phase is Phase.BAKING:
        return undo_promotion(status, seen.now, format_cause(action))
    is_possible = status.phase in IDLE_PHASES and find_previous_stable(status)
    return start_undo(spec, status, seen) if is_possible else None


HANDLERS: Mapping[ActionVerb, Handler] = MappingProxyType(
    {
        ActionVerb.PAUSE: _pause,
        ActionVerb.RESUME: _resume,
        ActionVerb.PROMOTE: _promote,
        ActionVerb.PROMOTE_FULL: _promote_full,
        ActionVerb.SKIP_STEP: _skip,
        ActionVerb.ABORT: _abort,
        ActionVerb.RETRY: _retry,
        ActionVerb.UNDO: _undo,
        ActionVerb.ACCEPT: _accept,
    }
)


def hold_while_paused(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A paused rollout keeps its current traffic until the cause of the pause is resolved."""
    if not status.on_trial:
        return None
    if status.pause is None:
        return stay(status, SUSPENDED) if spec.suspend and not status.going_back else None
    if _is_pause_over(spec, status, seen):
        return end_pause(spec, status, seen)
    return stay(status, status.pause.message)


def end_pause(spec: Spec, status: Status, seen: Observation) -> RuleResult:
    """Resume after a pause whose cause is gone."""
    reason = status.pause_reason
    text = f"Resumed, because the cause of the pause ({reason}) is resolved"
    resumed = resume_rollout(status, seen, Message("PauseEnded", text, reason=reason))
    if reason is PauseReason.INCONCLUSIVE and _is_at_pause(spec, status):  # its time is over
        return replace(resumed, status=replace(resumed.status, step_since=status.step_since))
    return resumed


def _is_at_pause(spec: Spec, status: Status) -> bool:
    return any(step.pause for step in spec.strategy.plan[status.step : status.step + 1])


def _is_pause_over(spec: Spec, status: Status, seen: Observation) -> bool:
    """Return whether the cause of an automatic pause is gone. Other pauses wait for a user."""
    assert status.pause is not None
    match status.pause.reason:
        case PauseReason.NO_METRICS:
            return status.blind_since is None
        case PauseReason.TRAFFIC_DRIFT:
            return status.drift_since is None
        case PauseReason.STABLE_AWAY:
            return not status.stable_away
        case PauseReason.INCONCLUSIVE:
            return _has_verdict(spec, status)
        case PauseReason.UNPROVEN:
            holds = list_later_holds(spec, status, seen)
            return not any(forbids_next_step(spec, status, one) for one in holds)
        case _:
            return False


def _has_verdict(spec: Spec, status: Status) -> bool:
    if any(step.backtest for step in spec.strategy.plan[status.step : status.step + 1]):
        return has_usable_backtest(spec, status)
    return not find_open_gates(spec, status)
