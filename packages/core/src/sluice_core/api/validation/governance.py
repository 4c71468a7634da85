"""Rules about GovernancePolicies, ModelApprovals and ModelAttestations."""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

from sluice_core.api.approval import ApprovalDecision, ModelApproval
from sluice_core.api.attestation import ModelAttestation
from sluice_core.api.governance import GovernancePolicy, KeyUse
from sluice_core.api.validation.rule import Rule
from sluice_core.errors import Problem

GovernanceObject = GovernancePolicy | ModelApproval | ModelAttestation
_PUBLIC, _PRIVATE = "-----BEGIN PUBLIC KEY-----", "PRIVATE KEY"
_WITH_EXPIRY = (ApprovalDecision.APPROVE, ApprovalDecision.OVERRIDE)


def _build_approval_rule(name: str, cel: str, holds: Callable[[Any], bool], message: str) -> Rule:
    return Rule(
        name=name, kinds=("ModelApproval",), at="spec", cel=cel, message=message, holds=holds
    )


GOVERNANCE = (
    Rule(
        name="stage-key-names-its-stage",
        kinds=("GovernancePolicy",),
        at="spec.keys[]",
        cel="(self.use == 'Stage') == has(self.stage)",
        message="only a key with use: Stage has a stage, and it needs one; set or remove stage",
        holds=lambda key: (key.use is KeyUse.STAGE) == (key.stage is not None),
    ),
    Rule(
        name="key-is-public",
        kinds=("GovernancePolicy",),
        at="spec.keys[]",
        cel=f"self.publicKey.contains('{_PUBLIC}') && !self.publicKey.contains('{_PRIVATE}')",
        message="publicKey must be a public key in PEM format, and never a private key; use the"
        " block that starts with BEGIN PUBLIC KEY",
        holds=lambda key: _PUBLIC in key.public_key and _PRIVATE not in key.public_key,
    ),
    Rule(
        name="freeze-ends-after-it-starts",
        kinds=("GovernancePolicy",),
        at="spec.freezes[]",
        cel="self.from < self.until",
        message="the freeze ends before it starts; set until to a time after from",
        holds=lambda freeze: freeze.start < freeze.until,
    ),
    _build_approval_rule(
        "decision-has-a-role",
        "self.decision == 'Revoke' || (self.decision == 'Override') != has(self.role)",
        lambda spec: (
            spec.decision is ApprovalDecision.REVOKE
            or (spec.decision is ApprovalDecision.OVERRIDE) == (spec.role is None)
        ),
        "Approve and Reject need a role, and Override has none; set or remove role",
    ),
    _build_approval_rule(
        "override-expires",
        "self.decision != 'Override' || has(self.expires)",
        lambda spec: spec.decision is not ApprovalDecision.OVERRIDE or spec.expires is not None,
        "an Override must expire; set expires to a time within the next 24 hours",
    ),
    _build_approval_rule(
        "refusal-never-expires",
        "self.decision in ['Approve', 'Override'] || !has(self.expires)",
        lambda spec: spec.decision in _WITH_EXPIRY or spec.expires is None,
        "Reject and Revoke do not expire; remove expires",
    ),
    _build_approval_rule(
        "decision-has-a-reason",
        "self.reason.trim() != ''",
        lambda spec: bool(spec.reason.strip()),
        "reason is blank; state why you made this decision",
    ),
    Rule(
        name="approval-never-changes",
        kinds=("ModelApproval",),
        at="spec",
        cel="self == oldSelf",
        message="the spec of a ModelApproval is immutable; create a new ModelApproval instead",
    ),
    Rule(
        name="attestation-never-changes",
        kinds=("ModelAttestation",),
        at="spec",
        cel="self == oldSelf",
        message="the spec of a ModelAttestation is immutable; create a new one instead",
    ),
)


def validate_governance(document: GovernanceObject) -> tuple[Problem, ...]:
    """Return every rule violation. The result is empty for a valid object."""
    broken = (
        Problem(code="RuleViolation", field=at, message=f"{at}: {rule.message}", rule=rule.name)
        for rule in GOVERNANCE
        if rule.holds is not None and document.kind in rule.kinds
        for at, value in _select(document, rule.at)
        if not rule.holds(value)
    )
    return (*_check_unique_keys(document), *broken)


def _select(document: GovernanceObject, at: str) -> Iterator[tuple[str, Any]]:
    """Yield the spec, or the items of one of its lists, with their paths."""
    if at == "spec":
        yield at, document.spec
        return
    field = at.removeprefix("spec.").removesuffix("[]")
    for index, item in enumerate(getattr(document.spec, field)):
        yield f"spec.{field}[{index}]", item


def _check_unique_keys(document: GovernanceObject) -> Iterator[Problem]:
    keys = document.spec.keys if isinstance(document, GovernancePolicy) else ()
    for name, count in Counter(key.name for key in keys).items():
        if count > 1:
            message = f"spec.keys: {count} keys are named {name}; give each key its own name"
            yield Problem(code="DuplicateName", field="spec.keys", message=message)
