"""Moves a candidate's clients to stable while a finding waits for a user.

This runs after the rules, so it applies whichever rule has decided and whichever pause is shown.
The candidate keeps its step and its earned weight.
"""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Event, Observation

from sluice_operator.rollout.findings import describe_findings, find_findings
from sluice_operator.rollout.rules.result import RuleResult
from sluice_operator.rollout.status import CONCERN_PAUSES, PauseReason, Status

_KEEPING_PAUSES = CONCERN_PAUSES | {PauseReason.INCOMPATIBLE}


def withhold_traffic(spec: Spec, result: RuleResult, seen: Observation) -> RuleResult:
    """Return the result with the candidate's traffic withheld or returned, by its findings."""
    status = result.status
    is_withheld = seen.rules >= PROOF_RULES and _must_withhold(spec, status)
    if is_withheld == status.is_withheld:
        return result
    status = replace(
        status, is_withheld=is_withheld, withholdings=status.withholdings + is_withheld
    )
    events = (_build_event(spec, status, seen),) if status.on_trial and status.weight else ()
    return replace(result, status=status, events=(*result.events, *events))


def _must_withhold(spec: Spec, status: Status) -> bool:
    """A failover that has begun continues, because stable cannot serve clients again yet."""
    is_serving = status.on_trial and status.weight > 0 and not spec.is_external
    if not is_serving or status.going_back or status.has_failed_over:
        return False
    is_paused = status.manual_pause or spec.suspend or status.pause_reason in _KEEPING_PAUSES
    return bool(find_findings(spec, status) or (status.is_withheld and is_paused))


def _build_event(spec: Spec, status: Status, seen: Observation) -> Event:
    reason, text = "TrafficReturned", f"The candidate serves {status.weight}% of the requests again"
    if status.is_withheld:
        found = describe_findings(status, find_findings(spec, status))
        reason, text = "TrafficWithheld", f"Stable serves all requests, because {found}"
    message = Message(reason, text, weight=status.weight)
    return Event(at=seen.now, reason=reason, message=message, warning=status.is_withheld)
