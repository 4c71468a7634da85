"""Choose the former stable revision that stays loaded, as a fallback or for scoring."""

from dataclasses import replace
from datetime import timedelta

from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import IDLE_PHASES
from sluice_core.text import format_message
from sluice_core.types import Observation, Revision

from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.failover import format_outage
from sluice_operator.rollout.scoring import PREFIX, set_scoring
from sluice_operator.rollout.servers import list_replaced
from sluice_operator.rollout.status import Scoring, Status
from sluice_operator.rollout.undo_obstacles import find_undo_obstacle
from sluice_operator.rollout.undo_target import find_previous_stable

RETRY = timedelta(days=1)
"""A previous model that misses the progress deadline is unloaded, and tried again after this."""


def set_standby(spec: Spec, before: Status, after: Status, seen: Observation) -> Status:
    """Return the decided status with its standby, if any, and with the standby's requests."""
    barred = (*seen.barred, *list_replaced(after, seen))
    after, standby = _plan_scoring(spec, after, seen)
    if standby is None and spec.fallback is not None and spec.fallback.previous:
        standby = _find_standby(before, after, barred)
    return after if standby == after.standby else replace(after, standby=standby)


def _plan_scoring(spec: Spec, status: Status, seen: Observation) -> tuple[Status, Revision | None]:
    """Return the status with the share to mirror, and the revision to load for that."""
    if (scoring := status.scoring) is None:
        return status, None
    target, problem = find_previous_stable(status), ""
    if not _is_scoring_due(spec, status, seen) or (problem := _find_ban(status, seen)):
        stopped = replace(scoring, mirror=0, unready_since=None, problem=problem)
        return set_scoring(status, stopped), None
    assert target is not None
    if seen.serving.error and status.standby == target:  # its readiness is unknown
        return status, target
    if target.name not in seen.serving.ready:
        scoring = _wait_for(target, scoring, seen)
        is_late = seen.now - (scoring.unready_since or seen.now) > spec.progress_deadline
        return set_scoring(status, scoring), None if is_late else target
    errors = [one.error for one in seen.windows if one.gate.startswith(PREFIX)]
    if errors and all(errors):  # the first text stays, because each change would be a write
        problem = (scoring.mirror and scoring.problem) or f"labels cannot be read: {errors[0]}"
    elif any(one.unpaired for one in seen.windows if one.gate.startswith(PREFIX)):
        problem = (
            f"{target.name} has no prediction for most of the rows that it should score. It may"
            " reject the current inputs, so check its logs. Streams and batches are not mirrored"
        )
    elif doubt := next(filter(None, (one.state.doubt for one in scoring.gates.values())), None):
        problem = f"the labels fit neither model ({doubt}), so they prove no harm; correct them"
    percent = (spec.rollback.scoring and spec.rollback.scoring.percent) or scoring.default_percent
    running = replace(scoring, mirror=percent, unready_since=None, problem=format_message(problem))
    return set_scoring(status, running), target


def _is_scoring_due(spec: Spec, status: Status, seen: Observation) -> bool:
    """Rollouts go first, because Seldon has only one mirror, and a candidate needs the memory."""
    assert status.follow_up is not None
    assert status.scoring is not None
    if status.phase not in IDLE_PHASES or status.follow_up.harm_proven:
        return False
    wanted = build_revision(status.deployment, spec)
    stays = wanted == status.stable or wanted.name in status.rejected or status.waiting
    return bool(stays) and seen.now < status.scoring.until


def _find_ban(status: Status, seen: Observation) -> str:
    assert status.follow_up is not None
    assert status.scoring is not None
    name, target = status.follow_up.baseline, find_previous_stable(status)
    if not status.scoring.gates:
        return "no gate compares the two models"
    if target is None or target.name != name or name in status.rejected:
        return f"{name} was rolled back, or is no longer the undo target"
    if name in seen.barred:
        return f"the GovernancePolicy no longer permits {name}"
    return f"another model has replaced {name}" if find_undo_obstacle(status, seen) else ""


def _wait_for(target: Revision, scoring: Scoring, seen: Observation) -> Scoring:
    since = scoring.unready_since
    is_new = since is None or seen.now - since > RETRY
    problem = scoring.problem
    if is_new or target.name in seen.serving.failed:
        problem = format_message(format_outage(target.name, seen.serving))
    return replace(scoring, mirror=0, unready_since=seen.now if is_new else since, problem=problem)


def _find_standby(before: Status, after: Status, barred: tuple[str, ...]) -> Revision | None:
    """Return the latest former stable that was not rolled back, even if the history dropped it."""
    was_promoted = after.stable == before.candidate
    newest_first = (
        before.stable if was_promoted else None,
        after.previous,
        before.standby,
        *reversed(after.promoted),
    )
    former = (one for one in newest_first if one is not None and one != after.stable)
    return next((one for one in former if one.name not in {*after.rejected, *barred}), None)
