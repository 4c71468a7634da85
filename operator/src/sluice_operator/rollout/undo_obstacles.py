"""Finds the reason why an undo is not possible, or does not follow proven harm."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import OnLateHarm, Spec
from sluice_core.phase import Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.text import format_message
from sluice_core.types import Observation, Revision

from sluice_operator.rollout.servers import describe_change, describe_reuse, find_retired_url
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.undo_target import find_previous_stable

_RESTORE = (
    "start the earlier model again, and apply it as a new version with the Immediate strategy"
)
RESTORE_PACKAGE = "restore the earlier files, and then restart the revision's servers"


def find_undo_obstacle(status: Status, seen: Observation) -> str:
    """Return why the undo target's server cannot get the traffic, or ""."""
    target = status.previous if status.phase is Phase.BAKING else find_previous_stable(status)
    if change := describe_reuse(status, seen, target) or describe_change(
        status, seen.serving, target
    ):
        advice = advise_on_replacement(target, going_back=True)
        return f"is not possible, because {change}; {advice}"
    url = find_retired_url(status, seen)
    return url and f"is not possible while {url} is unavailable; start it first"


def advise_on_replacement(revision: Revision | None, *, going_back: bool) -> str:
    """Return what to do about a revision whose package or server has been replaced."""
    if revision and not revision.server:
        return RESTORE_PACKAGE if going_back else "set spec.model.digest to the package to roll out"
    if going_back:
        return _RESTORE
    return "give the new model its own version, or correct model.identity"


def needs_undo(status: Status, seen: Observation) -> bool:
    """Return whether stable has proven harm. In log-only mode, Sluice cannot move its traffic."""
    is_proven = status.follow_up is not None and status.follow_up.harm_proven
    return is_proven and seen.rules >= PROOF_RULES and not status.is_external


def note_undo_obstacle(spec: Spec, status: Status, seen: Observation) -> Status:
    """Return the status with what currently prevents the undo. A failed undo is not repeated."""
    follow_up = status.follow_up
    if not (follow_up and status.stable and needs_undo(status, seen)):
        return status
    ended = (one for one in status.history if one.number == follow_up.undo_attempt)
    if not follow_up.undo_attempt:
        why = _find_obstacle(spec, status, seen, follow_up.baseline)
    elif failed := next(ended, None):
        why = f"the undo to {follow_up.baseline} has failed: {failed.cause}"
    else:
        return status
    text = why and f"{status.stable.name} still serves despite proven harm, because {why}."
    return replace(status, follow_up=replace(follow_up, obstacle=format_message(text)))


def _find_obstacle(spec: Spec, status: Status, seen: Observation, name: str) -> str:
    target = find_previous_stable(status)
    if spec.rollback.on_late_harm is OnLateHarm.REPORT:
        undo = f"To return to {name}, run `sluice rollout undo {status.deployment}`"
        return f"rollback.onLateHarm is {OnLateHarm.REPORT}. {undo}"
    if target is None or target.name != name:
        return f"{name} is no longer the undo target"
    if name in status.rejected:
        return f"{name} was rolled back earlier"
    if name in seen.barred:
        return f"the GovernancePolicy no longer permits {name}"
    obstacle = find_undo_obstacle(status, seen)
    return obstacle and f"an undo {obstacle}"
