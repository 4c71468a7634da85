"""Assesses one model against the policy of its namespace."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from fnmatch import fnmatchcase

from sluice_core.api.approval import APPROVAL_REQUIREMENTS, NO_REJECTION, ModelApproval
from sluice_core.api.governance import ClassRequirements, Freeze, GovernancePolicy, StageRequirement
from sluice_core.api.metric import LABEL_METRICS, GateRole, Metric
from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.clearance import Clearance, Effect, Requirement
from sluice_core.governance.approvals import Decisions
from sluice_core.governance.policy_digest import compute_policy_digest
from sluice_core.text import format_count, format_time

_QUALITY_METRICS = LABEL_METRICS | {Metric.BUSINESS_KPI}
_ATTEST = "submit its evidence with `sluice stage attest`"
_NO_PACKAGE = (
    "only a model package has this evidence; import the model, or remove the requirement from the"
    " policy's class"
)
_MAX_PROBLEMS = 3
"""Refused attestations that one message describes."""
_DAY = timedelta(days=1)


@dataclass(frozen=True, slots=True, kw_only=True)
class StageResult:
    """A verified statement that a stage has promoted the model."""

    name: str
    """Name of the stage."""
    soak: timedelta
    """How long the model had served there when the statement was signed."""
    key: str = ""
    """Name of the policy's key that verified the statement."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PackageEvidence:
    """What the ModelAttestations of one digest prove."""

    acceptance: bool | None = None
    """Whether the package passed its acceptance checks. None if that is unknown."""
    fairness: bool | None = None
    """Whether it passed a fairness check. None if it has none, or if that is unknown."""
    signed_by: tuple[str, ...] = ()
    """Names of the policy's keys that verified a signature."""
    stages: tuple[StageResult, ...] = ()
    problems: tuple[str, ...] = ()
    """Why attestations were refused. They explain unmet requirements and block nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LedgerState:
    """What is known about the ledger of a namespace."""

    retention: timedelta | None = None
    """How long it keeps predictions: None for indefinitely, zero if there is no ledger."""
    retention_problem: str = ""
    """Why the retention period is unknown."""
    audit_problem: str = ""
    """Why the audit log is unavailable or lacks an approval."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnreadablePolicy:
    """A policy that may govern a namespace, but cannot be read."""

    name: str
    problem: str
    namespaces: tuple[str, ...] = ("*",)
    """Its namespace patterns, or all namespaces if those are unreadable too."""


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
        freeze = _find_freeze(policy.spec.freezes, now)
        requirements = (
            *_check_spec(spec, digest, needs),
            *(check_release(spec, evidence, needs) if evidence is not None else ()),
            rejections,
            *counted,
            *(check_ledger(ledger, needs) if ledger is not None else ()),
            *((_check_freeze(freeze),) if freeze else ()),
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


def _check_spec(spec: Spec, digest: str, needs: ClassRequirements) -> Iterator[Requirement]:
    """Check that the model is pinned, and that it has an owner and a purpose."""
    unpinned = "the model has no digest; set spec.model.digest"
    if spec.model.version and not spec.model.image:
        unpinned = (
            "a server that Sluice does not run has no verifiable digest; use model.image, import"
            " the model, or use a namespace without a GovernancePolicy"
        )
    yield Requirement(name="Digest", met=bool(digest), message=digest or unpinned)
    if needs.owner:
        given = spec.governance
        if given and given.owner.strip() and given.purpose.strip():
            yield Requirement(name="Owner", met=True, message=f"owned by {given.owner}")
        else:
            message = "set spec.governance.owner and spec.governance.purpose"
            yield Requirement(name="Owner", met=False, message=message)


def check_release(
    spec: Spec, evidence: PackageEvidence, needs: ClassRequirements
) -> Iterator[Requirement]:
    """Check what a model needs only to be released: package evidence and a quality gate."""
    for one in _check_package(evidence, needs):
        yield replace(one, met=False, message=_NO_PACKAGE) if spec.model.version else one
    if needs.quality_gate:
        yield _check_quality_gate(spec)


def _check_package(evidence: PackageEvidence, needs: ClassRequirements) -> Iterator[Requirement]:
    refused = "; ".join(evidence.problems[:_MAX_PROBLEMS])
    note = f" (problems with its evidence: {refused})" if refused else ""
    if needs.acceptance:
        yield _check_result("Acceptance", evidence.acceptance, note)
    if needs.fairness:
        yield _check_result("Fairness", evidence.fairness, note)
    if needs.signature:
        message = (
            "no signature by a key of the policy is attached; sign the package if necessary, and"
            f" {_ATTEST}{note}"
        )
        if evidence.signed_by:
            message = f"signed with {', '.join(evidence.signed_by)}"
        yield Requirement(name="Signature", met=bool(evidence.signed_by), message=message)
    if needs.stage:
        yield _check_stage(needs.stage, evidence, note)


def _check_result(name: str, passed: bool | None, note: str) -> Requirement:
    check = f"{name.lower()} checks"
    message = {
        True: f"the package passed its {check}",
        False: f"the package failed its {check}",
        None: f"no passed {check} are attached; train the model with them if necessary, and"
        f" {_ATTEST}{note}",
    }[passed]
    return Requirement(name=name, met=bool(passed), message=message)


def _check_stage(needed: StageRequirement, evidence: PackageEvidence, note: str) -> Requirement:
    soak = max((one.soak for one in evidence.stages if one.name == needed.name), default=None)
    if soak is None:
        message = f"no signed result from {needed.name}; run `sluice stage promote` there{note}"
        return Requirement(name="Stage", met=False, message=message)
    is_met = soak >= needed.min_soak
    message = f"served in {needed.name} for {_format_span(soak)}"
    if not is_met:
        message += f", but {_format_span(needed.min_soak)} is required; promote it again later"
    return Requirement(name="Stage", met=is_met, message=message)


def _check_quality_gate(spec: Spec) -> Requirement:
    enforced = (gate for gate in spec.gates if gate.role is not GateRole.OBSERVE)
    names = [gate.name for gate in enforced if gate.metric in _QUALITY_METRICS]
    is_immediate = spec.strategy.type is StrategyType.IMMEDIATE
    message = f"enforced by {', '.join(names)}"
    if is_immediate:
        message = "the strategy Immediate waits for no gate; use another strategy"
    elif not names:
        message = "add an enforced gate on Accuracy, MeanAbsoluteError or BusinessKPI"
    return Requirement(name="QualityGate", met=bool(names) and not is_immediate, message=message)


def check_ledger(ledger: LedgerState, needs: ClassRequirements) -> Iterator[Requirement]:
    """Check the ledger's retention period, and that the audit log is available."""
    if needs.retention:
        yield _check_retention(ledger, needs.retention)
    if ledger.audit_problem:
        yield Requirement(
            name="AuditLog", met=False, message=ledger.audit_problem, effect=Effect.HOLD
        )


def _check_retention(ledger: LedgerState, needed: timedelta) -> Requirement:
    kept, name = ledger.retention, "Retention"
    if ledger.retention_problem:
        message = f"the ledger's retention period is unknown: {ledger.retention_problem}"
        return Requirement(name=name, met=False, message=message, effect=Effect.HOLD)
    if kept is None:
        return Requirement(name=name, met=True, message="the ledger keeps predictions indefinitely")
    message = f"the ledger keeps predictions for {_format_span(kept)}"
    if not kept:
        message = f"configure a ledger that keeps predictions for {_format_span(needed)}"
    elif kept < needed:
        message += f", but {_format_span(needed)} are required; raise its retention period"
    return Requirement(name=name, met=kept >= needed, message=message)


def _find_freeze(freezes: tuple[Freeze, ...], now: datetime) -> Freeze | None:
    """Return the current freeze, extended by those that overlap or adjoin it."""
    found = None
    for one in sorted(freezes, key=lambda one: one.start):
        if one.start <= (found.until if found else now) < one.until:
            found = found.model_copy(update={"until": one.until}) if found else one
    return found


def _check_freeze(freeze: Freeze) -> Requirement:
    """Return the unmet requirement for a freeze that is in effect."""
    reason = f" ({freeze.reason})" if freeze.reason else ""
    message = f"promotions are frozen until {format_time(freeze.until)}{reason}"
    return Requirement(name="Freeze", met=False, message=message, effect=Effect.FREEZE)


def _format_span(span: timedelta) -> str:
    if span >= 2 * _DAY and not span % _DAY:
        return format_count(span.days, "day")
    return format_duration(timedelta(seconds=int(span.total_seconds())))
