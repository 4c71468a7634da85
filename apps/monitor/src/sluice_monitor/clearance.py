"""Derives findings from the approvals and verdicts that the operator reports. Performs no I/O."""

from collections.abc import Iterator
from dataclasses import replace

from sluice_core.api.modelmonitor import Signal
from sluice_core.api.status import ApprovalStatus, StableClearanceStatus, StableState
from sluice_core.text import format_time

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.finding import Finding


def assess_clearance(found: Assessment, deployment: Deployment) -> Assessment:
    """Add the findings on whether the stable model's promotion and approval still hold."""
    return replace(found, findings=(*found.findings, *_list_findings(deployment)))


def _list_findings(deployment: Deployment) -> Iterator[Finding]:
    if deployment.overturned:
        yield Finding(
            signal=Signal.OVERTURNED,
            alarm=True,
            reason="VerdictOverturned",
            message=deployment.overturned,
        )
    governance = deployment.governance
    if governance is None or governance.stable is None or not deployment.stable.name:
        return
    yield _judge_stable(deployment.model, governance.stable)
    yield _judge_overrides(tuple(filter(None, (governance.override, governance.stable.override))))


def _judge_stable(model: str, stable: StableClearanceStatus) -> Finding:
    has_lapsed = stable.state == StableState.LAPSED
    lapse = f"{model} keeps serving, but is no longer approved. {stable.message}"
    return Finding(
        signal=Signal.APPROVAL_LAPSED,
        alarm=None if stable.state == StableState.UNKNOWN else has_lapsed,
        reason=stable.state,
        message=lapse if has_lapsed else stable.message,
    )


def _judge_overrides(overrides: tuple[ApprovalStatus, ...]) -> Finding:
    if not overrides:
        message = "No emergency override is in effect"
        return Finding(signal=Signal.OVERRIDE, alarm=False, reason="NoOverride", message=message)
    first = overrides[0]
    until = f" until {format_time(first.expires)}" if first.expires else ""
    return Finding(
        signal=Signal.OVERRIDE,
        alarm=True,
        reason="Overridden",
        message=f"{first.by} has overridden the policy for {first.digest[:19]}{until}:"
        f" {first.reason}",
        causes={one.name: 1 for one in overrides},
    )
