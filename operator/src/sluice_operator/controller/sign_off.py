"""Reads the decisions of testers for a preview step, with or without a GovernancePolicy."""

from datetime import datetime

from sluice_core.api.approval import ApprovalRole
from sluice_core.api.governance import ClassRequirements
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance import compute_policy_digest
from sluice_core.governance.approvals import Decisions
from sluice_core.types import SignOff

from sluice_operator.controller.clearance import Clearances
from sluice_operator.controller.state import DeploymentState
from sluice_operator.controller.workqueue import Key

_ONE_TESTER = ClassRequirements(approvals={ApprovalRole.TESTER: 1})
_UNPINNED = SignOff(problem="a sign-off is bound to the package's digest; set spec.model.digest")
_UNVERIFIABLE = SignOff(
    problem="a URL has no digest to sign off; end the preview with `sluice rollout promote`"
)


def read_sign_off(
    clearances: Clearances, key: Key, spec: Spec, state: DeploymentState, now: datetime
) -> SignOff | None:
    """Return what testers have decided about the candidate, if its strategy has a preview."""
    status = state.status
    if spec.strategy.preview is None or not status.on_trial or status.candidate is None:
        return None
    if status.was_candidate_stable:
        return None
    if not status.candidate.digest:
        server = status.candidate.server
        return _UNVERIFIABLE if server and server.url else _UNPINNED
    clearance = state.governed.clearance
    digests = (
        status.candidate.digest,
        clearance.policy_digest if clearance else compute_policy_digest(spec),
    )
    listed = clearances.list_decisions(key, state.governed.status)
    by_testers = (one for one in listed if one.spec.role is ApprovalRole.TESTER)
    decisions = Decisions.select(by_testers, key[1], digests, now)
    rejections, (_, approvals) = decisions.check_rejections(), decisions.count(_ONE_TESTER)
    return SignOff(
        approved_by=tuple(one.by for one in approvals),
        rejection="" if rejections.met else rejections.message,
    )
