"""Maintains the part of the status from which holds follow, before and after the rules run."""

from dataclasses import replace

from sluice_core.api.holds import (
    FINDING_KINDS,
    MAX_HOLD_TEXT,
    Hold,
    HoldKind,
    ManualPause,
    select_keys,
)
from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.phase import Outcome
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Action, Observation

from sluice_operator.rollout.holds import list_holds
from sluice_operator.rollout.progress import adopt_progress
from sluice_operator.rollout.rules.result import RuleResult, pause_rollout
from sluice_operator.rollout.rules.rollback import MAX_REJECTED
from sluice_operator.rollout.status import PauseReason, Status

_MUST_BE_SEEN = frozenset(
    {
        *(HoldKind.FINDING, HoldKind.SUSPICION, HoldKind.PROOF, HoldKind.OBJECTIVE),
        *(HoldKind.APPROVAL, HoldKind.STEPS_EDITED, HoldKind.INCOMPATIBLE),
    }
)
"""Actions without keys may be queued for other holds, such as Resume directly after Pause."""


def adopt_attempt(spec: Spec, status: Status, seen: Observation) -> Status:
    """Complete the status of an attempt that earlier rules have started."""
    if not status.on_trial or status.progress or status.holds:
        return status
    reasons = {status.pause_reason, status.interruption and status.interruption.pause}
    if status.pause and PauseReason.MANUAL in reasons:
        text = "" if status.interruption else status.pause.message[:MAX_HOLD_TEXT]
        status = replace(status, manual_pause=ManualPause(message=text))
    status = adopt_progress(spec, status)
    return replace(status, holds=list_holds(spec, status, seen))


def bind_actions(shown: tuple[Hold, ...], seen: Observation) -> Observation:
    """Give each action without keys those of the holds that its user can have seen.

    Such an action does not show that its user knows of a finding, so it gets none of those.
    """
    if seen.rules >= PROOF_RULES:
        shown = tuple(one for one in shown if one.kind not in FINDING_KINDS)

    def bind(action: Action) -> Action:
        if action.holds is not None:  # keys identify a step even if an edit has renumbered it
            return replace(action, step=None) if action.holds else action
        older = (one for one in shown if action.id > one.newer_than)
        return replace(action, holds=select_keys(older, action.verb))

    return replace(seen, actions=tuple(map(bind, seen.actions))) if seen.actions else seen


def carry_manual_pause(before: Status, result: RuleResult) -> RuleResult:
    """Pause a revision again if its paused attempt ended in a way that needs no Retry."""
    after, kept = result.status, before.kept_pauses
    if not (kept or before.manual_pause):
        return result
    name = after.candidate.name if after.candidate else ""
    if before.manual_pause and after.retreat and after.retreat.outcome is not Outcome.ROLLED_BACK:
        kept = (*kept, name)[-MAX_REJECTED:]
    elif after.attempt != before.attempt and name in kept:
        kept = tuple(one for one in kept if one != name)
        if after.on_trial and not after.going_back:
            pause = ManualPause(message="A user paused the previous rollout of this model")
            after = replace(after, manual_pause=pause)
    return replace(result, status=replace(after, kept_pauses=kept))


def keep_manual_pause(result: RuleResult, seen: Observation) -> RuleResult:
    """Show a manual pause once another pause has ended."""
    status = result.status
    if status.manual_pause is None or status.pause or not status.on_trial:
        return result
    message = Message("StillPaused", f"The rollout is still paused ({status.manual_pause.message})")
    paused = pause_rollout(status, seen.now, PauseReason.MANUAL, message)
    events = (one for one in result.events if one.reason != "Resumed")
    return replace(result, status=paused.status, events=(*events, *paused.events))


def publish_holds(spec: Spec, status: Status, seen: Observation) -> Status:
    """Return the decided status with its holds."""
    if not status.on_trial and (status.manual_pause or status.kept_findings):
        status = replace(status, manual_pause=None, kept_findings=())
    holds = list_holds(spec, status, seen)
    if pending := [one.id for one in seen.actions if one.id > status.last_action]:
        known = {(one.key, one.blocking): one.newer_than for one in status.holds}
        holds = tuple(
            one.model_copy(update={"newer_than": known.get((one.key, one.blocking), max(pending))})
            if one.kind in _MUST_BE_SEEN
            else one
            for one in holds
        )
    return status if holds == status.holds else replace(status, holds=holds)
