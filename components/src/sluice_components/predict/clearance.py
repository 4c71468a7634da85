"""Checks that a deployment's stable model is still approved before a batch loads it."""

from datetime import datetime

from sluice_kube.resources import Object, name_of

from sluice_components.predict.errors import UnapprovedModelError


def check_clearance(deployment: Object, now: datetime) -> str:
    """Return a warning about the stable model, or "" if it is approved or has no policy.

    Raises:
        UnapprovedModelError: It was rejected, or its approval or override has ended.
    """
    name = name_of(deployment)
    stable = ((deployment.get("status") or {}).get("governance") or {}).get("stable") or {}
    state, message = stable.get("state"), stable.get("message", "")
    # The status is outdated if the operator is down.
    is_granted = state in {"Approved", "Overridden"}
    if is_granted and "expires" in stable and datetime.fromisoformat(stable["expires"]) <= now:
        state, message = "Lapsed", f"Its clearance expired at {stable['expires']}"
    if state == "Lapsed":
        raise UnapprovedModelError(
            f"{name}: the stable model is no longer approved, so no batch was run. {message}."
            " Have it approved again, or roll back",
            code="ApprovalLapsed",
        )
    if state in {"Unapproved", "Unknown"}:
        return f"{name}: the stable model is not cleared by its GovernancePolicy. {message}"
    return ""
