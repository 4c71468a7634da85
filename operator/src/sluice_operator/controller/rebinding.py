"""Keeps the approvals of version 0.2.0 valid, whose policy digest covered fewer fields."""

import re
from collections.abc import Iterable

from sluice_core.api.approval import ModelApproval
from sluice_core.api.status import MAX_REBOUND, GovernanceStatus, RebindingStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance.policy_digest import digest_later_fields, extend_digest

_POLICY_DIGEST = re.compile(r'(?<="policy_digest":")sha256:\w+')


def start_rebinding(
    known: GovernanceStatus, spec: Spec, approvals: Iterable[ModelApproval]
) -> GovernanceStatus:
    """Bind the approvals in a status of version 0.2.0 to the settings that are in effect now."""
    if (
        known.settings
        or not known.policy_digest
        or not (later := digest_later_fields(spec.to_dict()))
    ):
        return known
    names = [one.metadata.name for one in approvals]
    rebinding = RebindingStatus(later_fields=later, approvals=tuple(names[-MAX_REBOUND:]))
    text = _POLICY_DIGEST.sub(lambda old: extend_digest(old[0], later), known.model_dump_json())
    return GovernanceStatus.model_validate_json(text).model_copy(update={"rebinding": rebinding})


def rebind(approval: ModelApproval, rebinding: RebindingStatus | None) -> ModelApproval:
    """Return an approval with the policy digest under which it counts."""
    if rebinding is None or approval.metadata.name not in rebinding.approvals:
        return approval
    digest = extend_digest(approval.spec.policy_digest, rebinding.later_fields)
    spec = approval.spec.model_copy(update={"policy_digest": digest})
    return approval.model_copy(update={"spec": spec})
