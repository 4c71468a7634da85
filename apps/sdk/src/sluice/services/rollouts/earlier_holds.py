"""Infers holds from the status of an operator before 0.4, which published none."""

from collections.abc import Iterator
from typing import Final

from sluice_core.api.holds import Hold, HoldKind
from sluice_core.api.status import ModelDeploymentStatus, RequirementStatus
from sluice_operator.controller.stored_messages import find_awaited

_RESUME: Final = "Resume the rollout"
_APPROVE: Final = HoldKind.APPROVAL, "Approve the step", True
_ACCEPT: Final = HoldKind.FINDING, "Accept the finding, or abort the rollout", True
_RESTORE: Final = "Restore the data of the gates"
_HOLDS: Final[dict[str, tuple[HoldKind, str, bool]]] = {
    "Manual": (HoldKind.MANUAL_PAUSE, _RESUME, True),
    "Step": (HoldKind.PAUSE_STEP, _RESUME, True),
    "Inconclusive": (HoldKind.ANALYSIS, "Give the gates more time, or abort the rollout", True),
    "Unproven": (HoldKind.OBJECTIVE, "Send more requests and labels", True),
    "Unapproved": _APPROVE,
    "NoMetrics": (HoldKind.NO_METRICS, _RESTORE, True),
    "TrafficDrift": (HoldKind.ROUTER, "Repair the router", True),
    "SharedOutage": (HoldKind.SHARED_OUTAGE, "Wait until both models have recovered", False),
    "StableAway": (HoldKind.STABLE_AWAY, "Restore the stable model", False),
    "Incompatible": (HoldKind.INCOMPATIBLE, "Set spec.compatibility.accept if intended", True),
    "TradeOff": _ACCEPT,
    "Overturned": _ACCEPT,
    "Suspended": (HoldKind.SUSPENDED, "Remove spec.suspend and apply the deployment", True),
    "WaitingForApproval": _APPROVE,
    "WaitingForBacktest": (HoldKind.BACKTEST, "Wait for the backtest", False),
    "WaitingForClearance": (HoldKind.CLEARANCE, "Meet the GovernancePolicy", True),
    "WaitingForGates": (HoldKind.ANALYSIS, "Wait for more requests or labels", False),
    "WaitingForMetrics": (HoldKind.NO_METRICS, _RESTORE, False),
    "WaitingForMetricsSource": (HoldKind.NO_METRICS, _RESTORE, False),
    "WaitingForRouter": (HoldKind.ROUTER, "If this lasts, check the router", False),
    "WaitingForSignOff": (HoldKind.PREVIEW, "A tester signs off", True),
    "PreviewUnavailable": (HoldKind.PREVIEW, "Fix the cause", True),
}
"""The kind, the remedy and whether a user must act, by pause reason or status code."""


def infer_holds(status: ModelDeploymentStatus) -> Iterator[Hold]:
    """Yield the holds that the status shows. They have no keys."""
    governance = status.governance
    requirements = governance.requirements if governance and governance.waiting else ()
    if unmet := [one for one in requirements if not one.met]:
        yield from map(_build_clearance_hold, unmet)
        return
    cause = status.pause.reason if status.pause else status.code
    is_open = status.candidate or cause == "WaitingForClearance"
    if cause not in _HOLDS or status.retreat or not is_open:
        return
    kind, remedy, needs_user = _HOLDS[cause]
    yield Hold.model_construct(
        kind=kind.value,
        blocking=True,
        needs_user=needs_user,
        subjects=_list_subjects(status, kind),
        message=status.message,
        remedy=remedy,
    )


def _build_clearance_hold(requirement: RequirementStatus) -> Hold:
    kind, remedy, needs_user = _HOLDS["WaitingForClearance"]
    return Hold.model_construct(
        kind=kind.value,
        blocking=True,
        needs_user=needs_user,
        subjects=(requirement.name,),
        message=f"{requirement.name}: {requirement.message}",
        remedy=remedy,
    )


def _list_subjects(status: ModelDeploymentStatus, kind: HoldKind) -> tuple[str, ...]:
    gates = {one.name: one for one in status.gates}
    if kind is HoldKind.FINDING:
        found = ((name, one.concern) for name, one in gates.items() if one.concern)
        return tuple(one[0] for one in found if "/".join(one) not in status.accepted)
    if kind is not HoldKind.ANALYSIS:
        return ()
    awaited = tuple(name for name, one in gates.items() if one.wait)
    return awaited or find_awaited(status.message, gates)
