"""Assesses a deployment against the cached policies, approvals and attestations. Never blocks."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Protocol

from sluice_core.api.approval import ModelApproval
from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.status import GovernanceStatus, ReleaseStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.clearance import Clearance
from sluice_core.governance import LedgerState, PackageEvidence, assess, compute_policy_digest
from sluice_core.governance.approvals import REFUSALS
from sluice_core.governance.assessment import Policy
from sluice_core.types import Revision
from sluice_kube.resources import Object

from sluice_operator.controller.clearance_status import (
    build_approved_condition,
    build_governance_status,
    build_stable_status,
    complete_releases,
    find_release,
    list_refusals,
    record_release,
    restore_decision,
)
from sluice_operator.controller.governance_objects import GovernanceObjects, parse_approval
from sluice_operator.controller.workqueue import Key
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status

RETENTION_RECHECK = timedelta(seconds=10)
"""The interval between passes while the ledger's retention period is too short or unknown."""


class AuditLog(Protocol):
    """What the operator knows about the audit log."""

    def find_problem(self, key: Key) -> str:
        """Return why the log is unavailable, or "" if it is available or there is none."""
        ...

    def is_recorded(self, key: Key, approval: Object, /) -> bool:
        """Return whether a ModelApproval is in the log."""
        ...

    def list_refusals(self, key: Key) -> tuple[Object, ...]:
        """Return the rejections and revocations in the log, including deleted ones."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Governed:
    """How one deployment stands against its policy. Empty if it has none."""

    clearance: Clearance | None = None
    barred: tuple[str, ...] = ()
    status: GovernanceStatus | None = None
    conditions: tuple[Condition, ...] = ()
    due: datetime | None = None
    """When the result changes without any change to an object."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Assessor:
    """Assesses the revisions of one deployment in one pass."""

    key: Key
    spec: Spec
    now: datetime
    policies: Sequence[Policy]
    approvals: Sequence[ModelApproval]
    ledger: LedgerState
    released: Sequence[ReleaseStatus]
    read_evidence: Callable[[str, bool], PackageEvidence]
    policy_digest: str

    def assess_new(self, digest: str, *, replaces: bool) -> Clearance:
        """Assess a model that is not yet stable."""
        return self._assess(digest, self.read_evidence(digest, replaces), self.policy_digest)

    def assess_served(self, revision: Revision, *, is_desired: bool) -> Clearance:
        """Assess a current or former stable revision.

        Once the spec names another model, its rollout policy is meant for that one. The approvals
        of this revision then count under the rollout policy for which they were given.
        """
        digest = revision.digest
        evidence = self._find_needed_evidence(digest)
        results = (
            self._assess(digest, evidence, one, is_replaced=not is_desired)
            for one in self._list_policy_digests(digest, is_desired=is_desired)
        )
        return min(results, key=lambda one: (not one.is_approved, len(one.unmet)))

    def _list_policy_digests(self, digest: str, *, is_desired: bool) -> Iterator[str]:
        yield self.policy_digest
        if not is_desired:
            own = {one.spec.policy_digest for one in self.approvals if one.spec.digest == digest}
            yield from sorted(own - {self.policy_digest})

    def _find_needed_evidence(self, digest: str) -> PackageEvidence | None:
        """Return None if the evidence was verified at release, because it may expire later."""
        release = find_release(self.released, self._assess(digest, None, self.policy_digest))
        return None if release and not release.override else self.read_evidence(digest, False)  # noqa: FBT003 - a callable

    def _assess(
        self,
        digest: str,
        evidence: PackageEvidence | None,
        policy_digest: str,
        *,
        is_replaced: bool = False,
    ) -> Clearance:
        found = assess(
            *(self.policies, *self.key, self.spec, digest, self.approvals, evidence, self.now),
            ledger=self.ledger,
            policy_digest=policy_digest,
            approve_flags="--stable" if is_replaced else "",
        )
        assert found is not None
        return found


@dataclass(slots=True)
class Clearances:
    """Observes the clearance of all deployments of one process."""

    store: ObjectCache
    audit: AuditLog | None = None
    read_ledger: Callable[[Key], LedgerState] = lambda _: LedgerState()
    """Returns what is known about the retention period, without blocking."""
    _objects: GovernanceObjects = field(init=False)

    def __post_init__(self) -> None:
        self._objects = GovernanceObjects(self.store)

    def observe(
        self, key: Key, spec: Spec, status: Status, known: GovernanceStatus | None, now: datetime
    ) -> Governed:
        """Assess the desired, stable and standby models. `known` is the result of the last pass."""
        policies = self._objects.list_policies(key)
        if not policies:
            return Governed()
        known = known or GovernanceStatus()
        released = complete_releases(known, status)
        approvals = self.list_decisions(key, known)
        assessor = _Assessor(
            key=key,
            spec=spec,
            now=now,
            policies=policies,
            approvals=approvals,
            ledger=self._read_retention(key, policies, spec),
            released=released,
            read_evidence=lambda digest, replaces: self._objects.verify(
                key[0], digest, policies, now, replaces=replaces
            ),
            policy_digest=compute_policy_digest(spec),
        )
        wanted, stable = build_revision(status.deployment, spec), status.stable
        served = replace(assessor, approvals=_add_released(key[1], approvals, released))
        serving = served.assess_served(stable, is_desired=stable == wanted) if stable else None
        if serving and stable == wanted:
            desired = serving
        else:
            problem = self._find_audit_problem(key, wanted.digest)
            ledger = replace(assessor.ledger, audit_problem=problem)
            desired = replace(assessor, ledger=ledger).assess_new(
                wanted.digest, replaces=stable is not None and stable.digest != wanted.digest
            )
        shown = build_stable_status(serving, released) if serving else None
        return Governed(
            clearance=desired,
            barred=tuple(_list_barred(served, status)),
            status=build_governance_status(desired).model_copy(
                update={
                    "stable": shown,
                    "released": record_release(released, serving, served.approvals, status),
                    "refusals": list_refusals(approvals, wanted.digest),
                }
            ),
            conditions=(build_approved_condition(desired, shown, is_stable=stable == wanted),),
            due=_find_due(desired, serving, now),
        )

    def list_decisions(self, key: Key, known: GovernanceStatus | None) -> tuple[ModelApproval, ...]:
        """Return the live decisions, and the refusals that the status or the log remembers."""
        logged = self.audit.list_refusals(key) if self.audit else ()
        saved = (one for one in (known.refusals if known else ()) if one.decision in REFUSALS)
        found = (
            *map(self._objects.parse_approval, self._objects.list_approvals(key)),
            *(restore_decision(key[1], one) for one in saved),
            *map(parse_approval, logged),
        )
        return _drop_repeats(found)

    def _read_retention(self, key: Key, policies: Sequence[Policy], spec: Spec) -> LedgerState:
        is_needed = any(
            one.spec.resolve_requirements(one.spec.resolve_class(spec.governance)).retention
            for one in policies
            if isinstance(one, GovernancePolicy)
        )
        return self.read_ledger(key) if is_needed else LedgerState()

    def _find_audit_problem(self, key: Key, digest: str) -> str:
        if self.audit is None:
            return ""
        if problem := self.audit.find_problem(key):
            return problem
        bodies = self._objects.list_approvals(key)
        own = (one for one in bodies if one["spec"].get("digest") == digest)
        if all(self.audit.is_recorded(key, one) for one in own):
            return ""
        return "the latest decision is not in the audit log yet"


def _add_released(
    target: str, approvals: Sequence[ModelApproval], released: Sequence[ReleaseStatus]
) -> tuple[ModelApproval, ...]:
    """Add the approvals that were recorded at a release. They must never count for a candidate."""
    live = {(one.metadata.name, one.created_at) for one in approvals}
    lost = (one for each in released for one in each.approvals if (one.name, one.at) not in live)
    return _drop_repeats((*approvals, *(restore_decision(target, one) for one in lost)))


def _drop_repeats(approvals: Iterable[ModelApproval | None]) -> tuple[ModelApproval, ...]:
    unique: dict[object, ModelApproval] = {}
    for one in filter(None, approvals):
        identity = one.metadata.name, one.created_at, one.spec.digest, one.spec.decision
        unique.setdefault(identity, one)
    return tuple(unique.values())


def _list_barred(assessor: _Assessor, status: Status) -> Iterator[str]:
    """Yield the revisions that must not be a standby. One that is loaded stays unless refused."""
    fallback = assessor.spec.fallback
    if fallback is None or not fallback.previous:
        return
    former = (status.stable, status.previous, status.standby, *status.promoted)
    for revision in dict.fromkeys(filter(None, former)):
        clearance = assessor.assess_served(revision, is_desired=False)
        is_kept = revision in status.routing.revisions and not clearance.is_refused
        if not (is_kept or (clearance.may_load and clearance.is_approved)):
            yield revision.name


def _find_due(desired: Clearance, serving: Clearance | None, now: datetime) -> datetime | None:
    lacks_retention = any(one.name == "Retention" for one in desired.unmet)
    times = (
        *(desired.expires, desired.frozen_until, serving.expires if serving else None),
        now + RETENTION_RECHECK if lacks_retention else None,
    )
    return min(filter(None, times), default=None)
