"""Failover: while stable is unavailable, the candidate serves without being promoted.

Any response is better than none. But an outage of stable proves nothing about the candidate, and
stable may only be restarting. The rollout therefore pauses, and restores its weights once stable is
ready.
"""

from dataclasses import replace
from datetime import timedelta

from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.phase import Phase
from sluice_core.types import Observation, ServingStatus

from sluice_operator.rollout.rules.result import RuleResult, pause_rollout
from sluice_operator.rollout.status import PauseReason, Status

FAILED_LIMIT = timedelta(seconds=10)
"""How long stable may be unavailable if the engine reports that it has failed."""
RESTART_LIMIT = timedelta(seconds=30)
"""How long it may be unavailable otherwise. A restart takes seconds, longer on a busy machine."""
_BY_PEOPLE = frozenset({PauseReason.MANUAL, PauseReason.STABLE_AWAY})


def is_stable_down(status: Status, seen: Observation) -> bool:
    """Return whether stable has been unavailable for longer than a restart takes."""
    since = status.stable_silent_since
    if since is None or status.stable is None:
        return False
    has_failed = status.stable.name in seen.serving.failed
    return seen.now - since > (FAILED_LIMIT if has_failed else RESTART_LIMIT)


def fail_over_to_candidate(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """While stable is unavailable, a candidate that already serves clients gets all traffic."""
    if status.phase not in {Phase.SHADOWING, Phase.PROGRESSING} or spec.suspend:
        return None
    is_held = status.preview or status.manual_pause or status.is_withheld
    if is_held or status.pause_reason in _BY_PEOPLE:
        return None
    assert status.stable is not None
    assert status.candidate is not None
    candidate = status.candidate.name
    if candidate not in seen.serving.ready or not is_stable_down(status, seen):
        return None
    outage = format_outage(status.stable.name, seen.serving)
    remedy = f"`promote --full` makes {candidate} stable"
    if status.new_inputs:
        remedy += " once spec.compatibility.accept lists its new inputs"
    if status.weight:
        status = replace(status, peak_weight=100)
        text = f"{outage}; {candidate} serves all requests until stable recovers; {remedy}"
        message = Message("StableAway", text, revision=candidate, detail=outage)
    else:
        text = f"{outage}, and {candidate} only receives mirrored requests; {remedy}"
        message = Message("StableAwayInShadow", text, revision=candidate, detail=outage)
    return pause_rollout(status, seen.now, PauseReason.STABLE_AWAY, message)


def format_outage(name: str, serving: ServingStatus) -> str:
    """Describe an unavailable revision, with the cause if the engine knows it."""
    why = serving.failed.get(name) or serving.waiting.get(name) or serving.error
    text = f"{name} is unavailable" + (f": {why}" if why else "")
    return Message("RevisionUnavailable", text, revision=name, detail=why)
