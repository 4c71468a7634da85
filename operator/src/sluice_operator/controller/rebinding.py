"""Keeps the approvals of version 0.2.0 valid, whose policy digest covered fewer fields."""

from collections.abc import Iterable

from sluice_core.api.approval import ModelApproval
from sluice_core.api.status import GovernanceStatus, RebindingStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance import compute_policy_digest

_MAX_APPROVALS = 256


def start_rebinding(
    known: GovernanceStatus, spec: Spec, approvals: Iterable[ModelApproval]
) -> GovernanceStatus:
    """Bind the approvals in a status of version 0.2.0 to the settings that are in effect now."""
    if known.settings or not known.policy_digest:
        return known
    old, new = compute_policy_digest(spec, is_legacy=True), compute_policy_digest(spec)
    if old == new:
        return known
    names = [one.metadata.name for one in approvals if one.spec.policy_digest == old]
    rebinding = RebindingStatus(policy_digest=new, approvals=tuple(names[-_MAX_APPROVALS:]))
    rebound = GovernanceStatus.model_validate_json(known.model_dump_json().replace(old, new))
    return rebound.model_copy(update={"rebinding": rebinding})


def rebind(approval: ModelApproval, rebinding: RebindingStatus | None) -> ModelApproval:
    """Return an approval with the policy digest under which it counts."""
    if rebinding is None or approval.metadata.name not in rebinding.approvals:
        return approval
    spec = approval.spec.model_copy(update={"policy_digest": rebinding.policy_digest})
    return approval.model_copy(update={"spec": spec})
