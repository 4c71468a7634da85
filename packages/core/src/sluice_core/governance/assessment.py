"""Assesses one model against the policy of its namespace."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime
from fnmatch import fnmatchcase

from sluice_core.api.approval import APPROVAL_REQUIREMENTS, NO_REJECTION, ModelApproval
from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.v1alpha1 import Spec
from sluice_core.clearance import Clearance, Effect, Requirement
from sluice_core.governance.approvals import Decisions
from sluice_core.governance.checks import (
    check_freeze,
    check_ledger,
    check_release,
    check_spec,
    find_freeze,
)
from sluice_core.governance.inputs import LedgerState, PackageEvidence, UnreadablePolicy
from sluice_core.governance.policy_digest import compute_policy_digest

Policy = GovernancePolicy | UnreadablePolicy
POLICY_CONFLICT, POLICY_UNREADABLE = "PolicyConflict", "PolicyUnreadable"


def select_policies(policies: Iterable[Policy], namespace: str) -> tuple[Policy, ...]:
    """Return the policies that govern a namespace or may do so, sorted by name."""
    return tuple(sorted((one for one in policies if _matches(one, namespace)), key=_get_name))


def needs_approvals(requirements: Iterable[str]) -> bool:
    """Return whether these requirements include an approval, or the policy is unknown."""
    names = (APPROVAL_REQUIREMENTS - {NO_REJECTION}) | {POLICY_CONFLICT, POLICY_UNREADABLE}
    return not names.isdisjoint(requirements)


def assess(  # noqa: PLR0913 - independent facts, which every caller must supply
    policies: Iterable[Policy],
    namespace: str,
    name: str,
    spec: Spec,
    digest: str,
    approvals: Iterable[ModelApproval],
    evidence: PackageEvidence | None,
    now: datetime,
    *,
    ledger: LedgerState | None = None,
    policy_digest: str = "",
    approve_flags: str = "",
    by_trainers: frozenset[str] = frozenset(),
) -> Clearance | None:
    """Return what the policy permits for a model, or None if no policy governs the namespace.

    Args:
        policies: All policies of the cluster.
        namespace: The namespace of the deployment.
        name: The name of the deployment.
        spec: Its spec, with templates merged.
        digest: The digest of the model package, or "" if the model is not pinned.
        approvals: The namespace's ModelApprovals, and deleted rejections and revocations.
        evidence: What is proven about the package. None for a model that was already released,
            whose evidence may have expired since.
        now: The current time.
        ledger: The state of the ledger. None omits the requirements on it.
        policy_digest: The rollout policy that approvals must be for. Default: that of `spec`.
        approve_flags: The options with which `sluice approve` selects this model, for messages.
        by_trainers: The result of `find_self_validations`.
    """
    matching = select_policies(policies, namespace)
    if not matching:
        return None
    digests = digest, policy_digest or compute_policy_digest(spec)
    decisions = replace(
        Decisions.select(approvals, name, digests, now),
        approve_flags=approve_flags,
        by_trainers=by_trainers,
    )
    rejections = decisions.check_rejections()
    base = Clearance(
        policy="",
        risk_class="",
        digest=digest,
        policy_digest=digests[1],
        requirements=(rejections,),
        override=decisions.find_override(),
        is_refused=not rejections.met or decisions.is_revoked(),
    )

    def assess_one(policy: Policy) -> Clearance:
        if isinstance(policy, UnreadablePolicy):
            return _hold_unreadable(base, policy)
        risk_class = policy.spec.resolve_class(spec.governance)
        needs = policy.spec.resolve_requirements(risk_class)
        counted, approvers = decisions.count(needs)
        freeze = find_freeze(policy.spec.freezes, now)
        requirements = (
            *check_spec(spec, digest, needs),
            *(check_release(spec, evidence, needs) if evidence is not None else ()),
            rejections,
            *counted,
            *(check_ledger(ledger, needs) if ledger is not None else ()),
            *((check_freeze(freeze),) if freeze else ()),
        )
        return replace(
            base,
            policy=policy.metadata.name,
            risk_class=risk_class.value,
            requirements=requirements,
            approvers=approvers,
            needs_own_proof=needs.own_proof,
            frozen_until=freeze.until if freeze else None,
        )

    results = [assess_one(policy) for policy in matching]
    return _set_expiry(results[0] if len(results) == 1 else _hold_conflict(results, namespace))


def _matches(policy: Policy, namespace: str) -> bool:
    if isinstance(policy, UnreadablePolicy):
        return any(fnmatchcase(namespace, pattern) for pattern in policy.namespaces)
    return policy.spec.matches(namespace)


def _get_name(policy: Policy) -> str:
    return policy.name if isinstance(policy, UnreadablePolicy) else policy.metadata.name


def _hold_unreadable(base: Clearance, policy: UnreadablePolicy) -> Clearance:
    """Hold the model. Only a refusal stops a candidate, because it would under any policy."""
    unreadable = Requirement(
        name=POLICY_UNREADABLE,
        met=False,
        message=f"cannot read the policy: {policy.problem}",
        effect=Effect.STOP if base.is_refused else Effect.HOLD,
    )
    requirements = (unreadable, *base.requirements)
    return replace(base, policy=policy.name, requirements=requirements, needs_own_proof=True)


def _hold_conflict(results: list[Clearance], namespace: str) -> Clearance:
    """Hold the model. A candidate that one of the policies permits keeps its traffic."""
    mildest = min(results, key=lambda one: (one.must_stop, not one.signed_off))
    names = ", ".join(one.policy for one in results)
    conflict = Requirement(
        name=POLICY_CONFLICT,
        met=False,
        message=f"the policies {names} all match the namespace {namespace}; change their"
        " spec.namespaces so that only one does",
        effect=Effect.STOP if mildest.is_refused else Effect.HOLD,
    )
    return replace(mildest, policy=names, requirements=(conflict, *mildest.requirements))


def _set_expiry(clearance: Clearance) -> Clearance:
    counted = (*clearance.approvers, *filter(None, (clearance.override,)))
    expires = min((one.expires for one in counted if one.expires), default=None)
    return replace(clearance, expires=expires)
