"""The stage of the guard that enforces a GovernancePolicy, which can also withdraw a candidate.

The check looks only at the effect of a decision, so it covers every path to a model server or to
traffic, including paths that are added later.
"""

from collections.abc import Callable
from dataclasses import replace

from sluice_core.api.v1alpha1 import Spec
from sluice_core.clearance import Clearance, Effect, Requirement
from sluice_core.message import Message, get_code
from sluice_core.phase import Outcome, Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import DesiredTraffic, Event, Observation, Revision, Routes

from sluice_operator.rollout.revision import build_revision, use_baseline
from sluice_operator.rollout.rules.actions import build_ignored_event
from sluice_operator.rollout.rules.attempts import drop_first_model
from sluice_operator.rollout.rules.promotion import bake
from sluice_operator.rollout.rules.result import (
    RuleResult,
    start_rollback,
    stay,
    with_event,
)
from sluice_operator.rollout.status import Status, Waiting

WAITING = "WaitingForClearance"
"""The code of the message, and the reason of the event."""
Propose = Callable[[Spec, Status, Observation], RuleResult]
"""Returns what the rules decide."""

_LEAVING = frozenset({Phase.ROLLING_BACK, Phase.TERMINATING})
_ALL = frozenset(Effect)
_TO_LOAD = frozenset({Effect.STOP, Effect.HOLD})


def require_clearance(
    spec: Spec, status: Status, seen: Observation, propose: Propose
) -> RuleResult:
    """No rule starts a model or adds traffic to it unless its GovernancePolicy permits."""
    proposed = propose(spec, status, seen)
    held = _find_replacement(spec, status, seen, proposed, propose)
    return replace(held, rule=require_clearance) if held else proposed


def _find_replacement(
    spec: Spec, status: Status, seen: Observation, proposed: RuleResult, propose: Propose
) -> RuleResult | None:
    if seen.clearance is None and status.waiting is None:
        return None
    if status.waiting and status.phase is Phase.PREPARING and _is_late(proposed):
        # The time spent waiting does not count towards the progress deadline.
        return propose(spec, replace(status, since=seen.now, waiting=None), seen)
    if seen.clearance is not None and (held := _check(spec, status, seen, proposed, propose)):
        return held
    return _end_wait(status, proposed, seen)


def find_permitted_traffic(spec: Spec, status: Status, seen: Observation) -> DesiredTraffic:
    """Return the desired traffic without the stopped servers that must not start again.

    A candidate stays in the status until its rollback has finished. After a restart of the engine,
    that would load a model which has lost its clearance in the meantime.
    """
    if seen.clearance is None:
        return status.routing
    if status.standby is not None and status.standby.name in seen.barred:
        status = replace(status, standby=None)
    candidate, routes = status.candidate, seen.serving.routes or Routes()
    if candidate is None or candidate.name in {
        *seen.serving.ready,
        *routes.weights,
        *routes.mirror,
    }:
        return status.routing
    is_return = status.going_back or status.was_candidate_stable
    wanted = build_revision(status.deployment, use_baseline(spec, status.stable))
    is_cleared = candidate == wanted and not seen.clearance.must_stop
    if status.phase is not Phase.ROLLING_BACK and (is_return or is_cleared):
        return status.routing
    return replace(status, candidate=None, weight=0, mirror=0, pause=None, preview=None).routing


def keep_rollback_targets(before: Status, after: Status, seen: Observation) -> Status:
    """Keep the promotions of the last two stable revisions in a full history.

    They record how the serving model and its undo target were released, and which package an undo
    has rejected.
    """
    is_due = seen.clearance is not None or (after.undo_target and seen.rules >= PROOF_RULES)
    if not (is_due and after.history) or after.history[-1] in before.history:
        return after
    attempts = (*before.history, after.history[-1])
    latest = {one.revision: one.number for one in attempts if one.outcome is Outcome.PROMOTED}
    needed = {*sorted(latest.values())[-2:], after.history[-1].number}
    others = [one.number for one in reversed(after.history) if one.number not in needed]
    kept = {*needed, *others[: max(len(after.history) - len(needed), 0)]}
    return replace(after, history=tuple(one for one in attempts if one.number in kept))


def _check(
    spec: Spec, status: Status, seen: Observation, proposed: RuleResult, propose: Propose
) -> RuleResult | None:
    after, wanted = proposed.status, build_revision(status.deployment, spec)
    if status.phase is Phase.BAKING and after.phase is Phase.HEALTHY and after.stable != wanted:
        return _keep_baking(spec, status, seen, wanted)
    subject = status.candidate if after.stable == status.candidate else None
    subject = after.candidate or subject
    if subject is None or after.phase in _LEAVING or after.going_back or status.going_back:
        return None
    if subject != wanted and seen.actions:  # A superseded candidate is removed before any action.
        without = replace(seen, actions=())
        return require_clearance(spec, status, without, propose)
    if subject in status.promoted:
        return None
    if subject != status.candidate:
        unmet = _list_unmet(seen, _find_start_effects(spec, status))
        cause = _format_unmet("NotCleared", f"{subject.uri} is not cleared", unmet)
        dropped = drop_first_model(spec, status, seen, Outcome.WITHDRAWN, cause)
        return _wait(dropped, seen, subject, unmet) if unmet else None
    return _check_running(spec, status, seen, proposed)


def _check_running(
    spec: Spec, status: Status, seen: Observation, proposed: RuleResult
) -> RuleResult | None:
    assert status.candidate is not None
    has_requests = status.stable is None or status.weight or status.mirror
    stopping = {Effect.STOP, Effect.SIGN_OFF} if has_requests else {Effect.STOP}
    if unmet := _list_unmet(seen, frozenset(stopping)):
        return _withdraw(spec, status, seen, unmet)
    after = proposed.status
    unmet = _list_unmet(seen, _find_progress_effects(status, after))
    if not unmet:
        return None
    refused = [one for one in seen.actions if status.last_action < one.id <= after.last_action]
    if not refused:
        return _wait(status, seen, status.candidate, unmet)
    why = _format_unmet("Uncleared", "is not permitted yet", unmet)
    events = tuple(build_ignored_event(one, seen, why) for one in refused)
    return RuleResult(status=replace(status, last_action=after.last_action), events=events)


def _find_start_effects(spec: Spec, status: Status) -> frozenset[Effect]:
    """Return what prevents a start. Testers need a running candidate only for a preview step."""
    has_preview = status.stable is not None and spec.strategy.preview is not None
    return _ALL - {Effect.SIGN_OFF} if has_preview else _ALL


def _find_progress_effects(before: Status, after: Status) -> frozenset[Effect]:
    """Return what prevents this change to a running candidate."""
    if before.stable is None:  # A first model serves as soon as it is ready.
        is_retry = before.phase is Phase.FAILED and after.phase is Phase.INITIALIZING
        return _ALL if is_retry else frozenset()
    is_promoted = after.stable != before.stable or (
        after.phase is Phase.PROMOTING and before.phase is not Phase.PROMOTING
    )
    if is_promoted or after.weight > before.weight:
        return _ALL
    if after.mirror > before.mirror:
        return _ALL - {Effect.FREEZE}
    has_moved = (after.phase, after.step) != (before.phase, before.step)
    has_new_testers = set(after.routing.testers) - set(before.routing.testers)
    return _TO_LOAD if has_moved or has_new_testers else frozenset()


def _list_unmet(seen: Observation, effects: frozenset[Effect]) -> tuple[Requirement, ...]:
    clearance = seen.clearance
    assert clearance is not None
    return () if clearance.override else tuple(r for r in clearance.unmet if r.effect in effects)


def _format_unmet(code: str, lead: str, unmet: tuple[Requirement, ...]) -> Message:
    details = "; ".join(f"{one.name}: {one.message}" for one in unmet)
    return Message(code, f"{lead}. {details}", requirements=tuple(one.name for one in unmet))


def _wait(
    status: Status, seen: Observation, revision: Revision, unmet: tuple[Requirement, ...]
) -> RuleResult:
    """Keep the traffic as it is. Only the beginning of a wait is an event."""
    message = _format_unmet(WAITING, f"{revision.uri} is waiting for clearance", unmet)
    if status.waiting is not None and status.waiting.revision == revision:
        return stay(status, message)
    waiting = replace(status, waiting=Waiting(revision=revision, since=seen.now))
    return with_event(waiting, seen.now, WAITING, message)


def _keep_baking(
    spec: Spec, status: Status, seen: Observation, wanted: Revision
) -> RuleResult | None:
    """Keep the guardrails and the rollback target while the next model cannot start."""
    unmet = _list_unmet(seen, _find_start_effects(spec, status))
    if not unmet or wanted.name in status.rejected or wanted in status.promoted:
        return None
    baking = bake(spec, status, seen)
    assert baking is not None
    waiting = _wait(baking.status, seen, wanted, unmet)
    return replace(waiting, events=(*baking.events, *waiting.events))


def _withdraw(
    spec: Spec, status: Status, seen: Observation, unmet: tuple[Requirement, ...]
) -> RuleResult:
    """Remove the candidate without rejecting it, so that it starts again once it is cleared."""
    assert status.candidate is not None
    cause = _format_unmet("NotCleared", f"{status.candidate.uri} is not cleared", unmet)
    if status.stable is not None:
        return start_rollback(status, seen.now, Outcome.WITHDRAWN, cause)
    dropped = drop_first_model(spec, status, seen, Outcome.WITHDRAWN, cause)
    waiting = _wait(dropped, seen, status.candidate, unmet)
    stopped = Event(at=seen.now, reason="Stopped", message=cause, warning=True)
    return replace(waiting, events=(stopped, *waiting.events))


def _is_late(proposed: RuleResult) -> bool:
    retreat = proposed.status.retreat
    return retreat is not None and get_code(retreat.cause) == "CandidateNotReady"


def _end_wait(status: Status, proposed: RuleResult, seen: Observation) -> RuleResult | None:
    """End the wait, unless the permitted decision leaves the rollout where it was held."""
    after = proposed.status
    if after.waiting is None or _is_still_held(status, after, seen.clearance):
        return None
    after = replace(after, waiting=None)
    if after.phase is Phase.PREPARING:
        after = replace(after, since=seen.now)
    if get_code(after.message) == WAITING:  # The spec names a rejected model again.
        after = replace(after, message=after.history[-1].cause if after.history else "")
    return replace(proposed, status=after)


def _is_still_held(before: Status, after: Status, clearance: Clearance | None) -> bool:
    if clearance is None or clearance.may_promote:
        return False
    is_unmoved = (before.phase, before.step) == (after.phase, after.step)
    return is_unmoved and (after.on_trial or after.last_action != before.last_action)
