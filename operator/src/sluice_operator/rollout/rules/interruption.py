"""The rule that takes a candidate out of traffic while both revisions have an outage."""

from dataclasses import replace

from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.phase import Outcome
from sluice_core.types import Observation

from sluice_operator.rollout.gates import SETTLING_TIME
from sluice_operator.rollout.rules.actions import resume_rollout
from sluice_operator.rollout.rules.failover import format_outage
from sluice_operator.rollout.rules.result import RuleResult, start_rollback, stay, with_event
from sluice_operator.rollout.shared_outage import (
    end_interruption,
    is_outage_shared,
    is_stable_failing,
)
from sluice_operator.rollout.status import Interruption, Pause, PauseReason, Recovery, Status


def wait_out_shared_outage(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """If both revisions fail at once, traffic returns to stable until they recover, three times."""
    if not is_outage_shared(spec, status, seen):
        return None
    if (held := status.interruption) is None:
        return _interrupt(status, seen)
    assert status.candidate is not None
    name, recovery = status.candidate.name, _find_recovery(spec, status, seen)
    if recovery is not held.recovery or held.since > seen.now:
        held = replace(held, recovery=recovery, since=seen.now)
    waited = seen.now - held.since
    if recovery is Recovery.SETTLING and waited >= SETTLING_TIME:
        return _resume(end_interruption(spec, status), held, seen)
    if recovery is Recovery.STABLE_ONLY and waited > spec.progress_deadline:
        outage, limit = format_outage(name, seen.serving), format_duration(spec.progress_deadline)
        text = f"Stable recovered from an outage {limit} ago, but {outage}"
        cause = Message("NotReadyAfterOutage", text, revision=name)
        return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)
    return stay(replace(status, interruption=held), _describe(status, seen))


def _find_recovery(spec: Spec, status: Status, seen: Observation) -> Recovery:
    """The rollout also resumes if only the candidate recovers, which allows a failover to it."""
    assert status.candidate is not None
    name, serving = status.candidate.name, seen.serving
    if is_stable_failing(spec, status, seen):
        return Recovery.DOWN
    if name in serving.ready and name not in serving.failed:
        return Recovery.SETTLING
    return Recovery.DOWN if status.stable_away else Recovery.STABLE_ONLY


def _interrupt(status: Status, seen: Observation) -> RuleResult:
    assert status.candidate is not None
    name, outages = status.candidate.name, status.outages + 1
    if outages > seen.max_outages:
        text = (
            f"Both revisions failed {outages} times while {name} had traffic, so it may be the"
            " cause; check the logs and the CPU of the model servers, then run `sluice rollout"
            f" retry {status.deployment}`"
        )
        cause = Message("RepeatedOutages", text, revision=name, outages=outages)
        return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)
    earlier = status.pause
    held = Interruption(
        recovery=Recovery.DOWN,
        since=seen.now,
        weight=status.weight,
        mirror=status.mirror,
        pause=earlier.reason if earlier else None,
    )
    after = replace(
        status, interruption=held, outages=outages, weight=0, mirror=0, unready_since=None
    )
    message, since = _describe(after, seen), earlier.since if earlier else seen.now
    pause = Pause(reason=PauseReason.SHARED_OUTAGE, since=since, message=message)
    return with_event(replace(after, pause=pause), seen.now, "Paused", message, warning=True)


def _describe(status: Status, seen: Observation) -> Message:
    text = (
        "Both revisions failed at once, which does not count against the candidate. It has no"
        f" traffic until {format_duration(SETTLING_TIME)} after they recover (outage"
        f" {status.outages} of at most {seen.max_outages}). To continue sooner, run"
        f" `sluice rollout resume {status.deployment}`"
    )
    return Message("SharedOutage", text, outages=status.outages)


def _resume(status: Status, held: Interruption, seen: Observation) -> RuleResult:
    assert status.pause is not None

    if held.pause is None:
        return resume_rollout(status, seen, Message("OutageEnded", "Resumed after the outage"))
    text = f"The outage has ended, and the rollout is still paused ({held.pause})"
    message = Message("PausedAfterOutage", text, reason=held.pause)
    pause = replace(status.pause, reason=held.pause, message=message)
    return with_event(replace(status, pause=pause), seen.now, "Paused", message)
