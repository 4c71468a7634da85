"""The one place that decides whether a candidate may advance.

Rules only propose. The guard compares the effect of each proposal with `list_holds`, so it also
covers rules that are added later. It records waivers itself, and no rule can grant one.
"""

from dataclasses import replace
from functools import partial

from sluice_core.api.holds import Hold, HoldKind, Waiver
from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.phase import ActionVerb, Phase
from sluice_core.types import Action, Observation

from sluice_operator.rollout.gates import WAIVED
from sluice_operator.rollout.hold_keys import build_steps_key, is_of_other_attempt, is_of_other_step
from sluice_operator.rollout.holds import list_holds
from sluice_operator.rollout.rules.actions import (
    ENDS_STEP,
    format_cause,
    ignore_action,
)
from sluice_operator.rollout.rules.attempts import supersede_candidate
from sluice_operator.rollout.rules.clearance import require_clearance
from sluice_operator.rollout.rules.compatibility import pause_for_new_inputs
from sluice_operator.rollout.rules.late_harm import reject_incompatible_undo, undo_on_late_harm
from sluice_operator.rollout.rules.log_only import follow_declared_baseline
from sluice_operator.rollout.rules.preview import roll_back_if_tester_rejects
from sluice_operator.rollout.rules.result import Rule, RuleResult, pause_rollout, stay, with_event
from sluice_operator.rollout.rules.rollback import remove_when_deleted, roll_back_on_harm
from sluice_operator.rollout.rules.servers import reject_incomparable_server
from sluice_operator.rollout.rules.steps import format_unproven_objectives
from sluice_operator.rollout.status import ALL_TRAFFIC, STEP_PAUSES, PauseReason, Status
from sluice_operator.rollout.step_conditions import RUNNING_PHASES, find_next_step

_ENDING_RULES = (
    remove_when_deleted,
    roll_back_on_harm,
    reject_incomparable_server,
    undo_on_late_harm,
    reject_incompatible_undo,
    follow_declared_baseline,
    supersede_candidate,
    roll_back_if_tester_rejects,
)
"""While one of these applies, the candidate does not advance, whatever the order of the rules."""
_ADVANCING_VERBS = frozenset({ActionVerb.PROMOTE, ActionVerb.SKIP_STEP, ActionVerb.PROMOTE_FULL})
_RELEASING_VERBS = _ADVANCING_VERBS | {ActionVerb.RESUME, ActionVerb.ACCEPT}
_STEPS = frozenset(
    {HoldKind.PREVIEW, HoldKind.BACKTEST, HoldKind.ANALYSIS, HoldKind.PAUSE_STEP, HoldKind.APPROVAL}
)
_DELAYS = frozenset({HoldKind.ROUTER, HoldKind.NO_METRICS, HoldKind.STABLE_AWAY})
"""These only delay a step, so they do not stop a user who ends the step."""
_UNPROVEN = frozenset({HoldKind.PROOF, HoldKind.OBJECTIVE})
_EVIDENCE = _UNPROVEN | {HoldKind.FINDING, HoldKind.SUSPICION}
"""A user can end a step despite these. The rollout then waits for them."""
_RESUMABLE = frozenset({HoldKind.MANUAL_PAUSE, HoldKind.SHARED_OUTAGE, HoldKind.STEPS_EDITED})
_UNRECORDED = _DELAYS | {HoldKind.MANUAL_PAUSE, HoldKind.SHARED_OUTAGE}


def apply_guarded(
    rules: tuple[Rule, ...], spec: Spec, status: Status, seen: Observation
) -> RuleResult:
    """Return the first result of the rules that no hold forbids, or else keep the traffic."""
    propose = partial(_find_permitted, rules)
    return require_clearance(spec, status, seen, propose)


def _find_permitted(
    rules: tuple[Rule, ...], spec: Spec, status: Status, seen: Observation
) -> RuleResult:
    """Pass over forbidden results, so that they never delay the rollback of a later rule."""
    held = None
    for rule in rules:
        result = rule(spec, status, seen)
        if result is None or _is_out_of_turn(spec, status, seen, result.status):
            continue
        if action := _find_releasing_action(status, seen, result):
            return replace(_check_action(spec, status, seen, result, action), rule=rule)
        holds = list_holds(spec, status, seen) if _advances(status, result.status) else ()
        if not (broken := _find_broken(spec, status, result.status, holds)):
            return replace(result, rule=rule)
        held = replace(_wait_for(spec, status, seen, result.status, broken), rule=rule)
    assert held is not None
    return held


def _promotes(before: Status, after: Status) -> bool:
    begins = after.phase is Phase.PROMOTING and before.phase is not Phase.PROMOTING
    return begins or (before.stable is not None and after.stable == before.candidate)


def _advances(before: Status, after: Status) -> bool:
    """Return whether the candidate gains anything. A failover does not change its weight."""
    if before.candidate and _promotes(before, after):
        return True
    if after.phase is Phase.PROMOTING:
        return False
    weight, mirror = before.earned_traffic
    has_moved = (after.phase, after.step) != (before.phase, before.step)
    return after.phase in RUNNING_PHASES and (
        has_moved or after.weight > weight or after.mirror > mirror
    )


def _is_out_of_turn(spec: Spec, status: Status, seen: Observation, after: Status) -> bool:
    """Return whether a result continues a rollout that must first end or execute an action."""
    is_promoting = after.phase is Phase.PROMOTING and after.stable == status.stable
    if not (is_promoting or _advances(status, after)):
        return False
    is_asked = any(one.id > status.last_action for one in seen.actions)
    if not status.on_trial or (is_asked and after.last_action == status.last_action):
        return True
    return any(rule(spec, status, seen) for rule in _ENDING_RULES)


def _find_broken(
    spec: Spec, before: Status, after: Status, holds: tuple[Hold, ...]
) -> tuple[Hold, ...]:
    """Return the holds that forbid an advance. `require_clearance` enforces those of a policy."""

    def is_broken(hold: Hold) -> bool:
        if hold.max_weight is None or _promotes(before, after) or after.weight > hold.max_weight:
            return True
        return hold.kind == HoldKind.LATER_STEPS and after.step > find_next_step(spec, before)

    return tuple(one for one in holds if one.kind != HoldKind.CLEARANCE and is_broken(one))


def _wait_for(
    spec: Spec, status: Status, seen: Observation, proposed: Status, broken: tuple[Hold, ...]
) -> RuleResult:
    """Keep the traffic, with the pause by which earlier clients recognize the hold."""
    kinds = {one.kind for one in broken}
    unproven = [one for one in broken if one.kind in _UNPROVEN]
    if unproven and status.pause is None:
        gates = tuple(dict.fromkeys(one.subjects[0] for one in unproven))
        message = format_unproven_objectives(spec, proposed.weight, gates)
        if HoldKind.PROOF in kinds:
            text = f"Cannot continue until these gates are proven safe again: {', '.join(gates)}"
            message = Message("Unproven", text, weight=proposed.weight, gates=gates)
        return pause_rollout(status, seen.now, PauseReason.UNPROVEN, message)
    if HoldKind.INCOMPATIBLE in kinds and status.new_inputs and status.pause is None:
        return pause_for_new_inputs(status, seen)
    return stay(status, _describe(broken))


def _describe(holds: tuple[Hold, ...], lead: str = "") -> Message:
    text = f"{lead}{holds[0].message}. {holds[0].remedy}"
    return Message("Held", text, holds=tuple(one.key for one in holds))


def _find_releasing_action(status: Status, seen: Observation, result: RuleResult) -> Action | None:
    """Return the action that the result executes, if it can release a hold of the candidate."""
    done = result.status.last_action
    if done == status.last_action or not (status.on_trial and status.candidate):
        return None
    action = next(one for one in seen.actions if one.id == done)
    is_ignored = any(one.reason == "ActionIgnored" for one in result.events)
    is_releasing = action.verb in _RELEASING_VERBS and action.revision == status.candidate.name
    return action if is_releasing and not is_ignored else None


def _check_action(
    spec: Spec, status: Status, seen: Observation, result: RuleResult, action: Action
) -> RuleResult:
    """Release the holds that an action names. It is ignored if others forbid its effect."""
    status, after = replace(status, last_action=action.id), result.status
    if why := _find_staleness(status, action):
        return _ignore(status, seen, action, why)
    holds = _find_affected(spec, status, seen, after, action)
    released = _find_released(holds, action, build_steps_key(spec, status))
    broken = tuple(one for one in holds if not (one in released or _is_accepted(one, after)))
    if not broken:
        return replace(result, status=_release(after, seen, action, released, after.weight))
    ends_step = action.verb in ENDS_STEP and any(one.kind in _STEPS for one in released)
    if not (ends_step and _advances(status, after) and {one.kind for one in broken} <= _EVIDENCE):
        return _ignore(status, seen, action, _explain_refusal(action, broken))
    pause = None if status.pause_reason in STEP_PAUSES | {PauseReason.MANUAL} else status.pause
    ended = replace(status, pause=pause, accepted=after.accepted)
    cause, keys = format_cause(action), tuple(one.key for one in broken)
    text = f"{cause} ended step {status.step + 1}, but the rollout is held. {broken[0].message}"
    message = Message("StepEndedButHeld", text, holds=keys, detail=cause)
    ended = _release(ended, seen, action, released, after.weight)
    return with_event(ended, seen.now, "SteppedByHand", message)


def _is_accepted(hold: Hold, status: Status) -> bool:
    """Return whether an accepted finding has replaced the proof for which a hold waits."""
    return hold.kind in _UNPROVEN and status.has_accepted(hold.subjects[0], *WAIVED)


def _find_staleness(status: Status, action: Action) -> str:
    keys = action.holds or ()
    if any(is_of_other_attempt(status, key) for key in keys):
        return Message("ActionForOtherAttempt", "was requested for another attempt")
    if action.verb in ENDS_STEP and any(is_of_other_step(status, key) for key in keys):
        return Message("ActionForEndedStep", "was requested for a step that is no longer running")
    return ""


def _find_affected(
    spec: Spec, status: Status, seen: Observation, after: Status, action: Action
) -> tuple[Hold, ...]:
    """Return the holds that an action must release to have its effect."""
    holds = tuple(one for one in list_holds(spec, status, seen) if one.kind not in _DELAYS)
    if action.verb is ActionVerb.PROMOTE_FULL:  # during a preview, it takes effect later
        after = replace(after, phase=Phase.PROMOTING)
    if action.verb in _ADVANCING_VERBS or _advances(status, after):
        return _find_broken(spec, status, after, holds)
    holds = tuple(one for one in holds if action.verb in one.actions)
    if action.verb is ActionVerb.RESUME:
        return tuple(one for one in holds if one.kind in _RESUMABLE)[:1]
    gates = {one.partition("/")[0] for one in after.accepted if one not in status.accepted}
    return tuple(one for one in holds if one.subjects[0] in gates)


def _find_released(holds: tuple[Hold, ...], action: Action, steps: str) -> tuple[Hold, ...]:
    """Waiving the later steps includes one that has started since the user read the status."""
    named = [one for one in holds if action.verb in one.actions and action.names(one.key)]
    has_all_steps = action.verb is ActionVerb.PROMOTE_FULL and action.names(steps)
    return tuple(one for one in holds if one in named or (has_all_steps and one.kind in _STEPS))


def _release(
    status: Status, seen: Observation, action: Action, holds: tuple[Hold, ...], weight: int
) -> Status:
    if any(one.kind == HoldKind.MANUAL_PAUSE for one in holds):
        status = replace(status, manual_pause=None)
    weight = ALL_TRAFFIC if action.verb is ActionVerb.PROMOTE_FULL else weight
    return status.add_waivers(
        Waiver(
            key=one.key,
            kind=one.kind,
            subjects=one.subjects,
            verb=action.verb,
            by=action.by,
            at=seen.now,
            max_weight=weight if one.kind == HoldKind.OBJECTIVE else None,
        )
        for one in holds
        if one.kind not in _UNRECORDED
    )


def _explain_refusal(action: Action, broken: tuple[Hold, ...]) -> Message:
    firm = (one for one in broken if action.verb not in one.actions and one.kind not in _EVIDENCE)
    if first := next(firm, None):
        return _describe((first,), "is not possible. ")
    return _describe(broken, "does not apply to a hold that it did not name. ")


def _ignore(status: Status, seen: Observation, action: Action, why: str) -> RuleResult:
    return ignore_action(status, action, seen, why)
