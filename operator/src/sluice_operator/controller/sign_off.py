"""Reads the decisions of testers for a preview step, with or without a GovernancePolicy."""

from contextlib import suppress
from datetime import datetime

from sluice_core.api.approval import ApprovalRole, ModelApproval
from sluice_core.api.governance import ClassRequirements
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance import compute_policy_digest
from sluice_core.governance.approvals import Decisions
from sluice_core.types import SignOff
from sluice_kube.resources import MODEL_APPROVAL, namespace_of

from sluice_operator.controller.workqueue import Key
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.status import Status

_ONE_TESTER = ClassRequirements(approvals={ApprovalRole.TESTER: 1})
_UNPINNED = SignOff(problem="a sign-off is bound to the package's digest; set spec.model.digest")


def read_sign_off(
    store: ObjectCache, key: Key, spec: Spec, status: Status, now: datetime
) -> SignOff | None:
    """Return what testers have decided about the candidate, if its strategy has a preview."""
    if spec.strategy.preview is None or not status.on_trial or status.candidate is None:
        return None
    if status.was_candidate_stable:
        return None
    if not status.candidate.digest:
        return _UNPINNED
    digests = status.candidate.digest, compute_policy_digest(spec)
    decisions = Decisions.select(_list_by_testers(store, key), key[1], digests, now)
    rejections, (_, approvals) = decisions.check_rejections(), decisions.count(_ONE_TESTER)
    return SignOff(
        approved_by=tuple(one.by for one in approvals),
        rejection="" if rejections.met else rejections.message,
    )


def _list_by_testers(store: ObjectCache, key: Key) -> list[ModelApproval]:
    found = []
    for body in store.all(MODEL_APPROVAL):
        with suppress(ValueError, KeyError, TypeError):  # a file that was edited by hand
            is_own = (namespace_of(body), body["spec"]["target"]) == key
            if is_own and body["spec"]["role"] == ApprovalRole.TESTER:
                found.append(ModelApproval.model_validate(body))
    return found
