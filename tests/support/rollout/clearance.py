"""Policies and approvals for tests of the clearance rule."""

import hashlib
from datetime import datetime
from itertools import count
from typing import Any

from sluice_core.api.approval import ModelApproval
from sluice_core.api.governance import GovernancePolicy

OWNER, VALIDATOR, TESTER = (f"{role}@example.com" for role in ("owner", "validator", "tester"))
GOVERNANCE = {"owner": OWNER, "purpose": "Predicts churn"}
ONLY_APPROVALS = {
    name: {"acceptance": False, "signature": False, "fairness": False, "qualityGate": False}
    | {"stage": {"required": False}, "retention": "0s"}
    for name in ("medium", "high")
}
"""Class overrides that need no attestations and no ledger."""
_numbers = count(1)


def digest_of(text: str) -> str:
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"


def policy_body(name: str = "production", **spec: Any) -> dict[str, Any]:
    defaults = {"namespaces": ["*"], "minimumClass": "Medium", "classes": ONLY_APPROVALS}
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "GovernancePolicy",
        "metadata": {"name": name},
        "spec": defaults | spec,
    }


def build_policy(name: str = "production", **spec: Any) -> GovernancePolicy:
    return GovernancePolicy.model_validate(policy_body(name, **spec))


def approval_body(
    digests: tuple[str, str], by: str, role: str | None, decision: str = "Approve", **spec: Any
) -> dict[str, Any]:
    """A decision about the deployment `churn`, given the digests of its model and its policy."""
    given = {"digest": digests[0], "policyDigest": digests[1], "by": by, "decision": decision}
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "ModelApproval",
        "metadata": {"name": f"decision-{next(_numbers)}", "namespace": "default"},
        "spec": {"target": "churn", "reason": "reviewed", **given, **spec}
        | ({"role": role} if role else {}),
    }


def store_approval(body: dict[str, Any], at: datetime) -> ModelApproval:
    """The approval as an API server returns it."""
    stored = {"creationTimestamp": at.isoformat(), "resourceVersion": str(next(_numbers))}
    return ModelApproval.model_validate(body | {"metadata": body["metadata"] | stored})
