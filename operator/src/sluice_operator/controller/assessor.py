"""Assesses the revisions, changed settings and trade-offs of one deployment in one pass."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from sluice_core.api.approval import APPROVAL_REQUIREMENTS, ModelApproval
from sluice_core.api.status import ReleaseStatus, TradeOffStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.clearance import Approval, Clearance, Effect, Requirement
from sluice_core.governance import LedgerState, PackageEvidence, assess
from sluice_core.governance.approvals import REFUSALS, find_self_validations
from sluice_core.governance.assessment import Policy, needs_approvals
from sluice_core.governance.policy_digest import hash_json
from sluice_core.text import format_message

from sluice_operator.controller.clearance_status import (
    build_governance_status,
    find_release,
    restore_decision,
)
from sluice_operator.controller.workqueue import Key
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.status import Status


@dataclass(frozen=True, slots=True, kw_only=True)
class Assessor:
    """The facts that all assessments of one deployment share."""

    key: Key
    spec: Spec
    policy_digest: str
    now: datetime
    policies: Sequence[Policy]
    approvals: Sequence[ModelApproval]
    declined: Sequence[str]
    """See `SettingsStatus.declined`."""
    ledger: LedgerState
    released: Sequence[ReleaseStatus]
    read_evidence: Callable[[str, bool], PackageEvidence]
    find_trainers: Callable[[str], tuple[str, ...] | None]
    find_audit_problem: Callable[[str], str]

    def assess_new(self, digest: str, *, replaces: bool) -> Clearance:
        """Assess a model that is not yet stable. The records of earlier releases do not count."""
        fresh = replace(self._require_log(digest), released=())
        return fresh.assess(digest, self.read_evidence(digest, replaces), self.policy_digest)

    def assess_change(self, digest: str) -> Clearance:
        """Assess the stable model with the settings of the spec."""
        evidence = self._find_needed_evidence(digest)
        return self._require_log(digest).assess(digest, evidence, self.policy_digest)

    def assess_trade_off(self, digest: str, policy_digest: str) -> Clearance:
        """Assess only the approvals that were given for a trade-off."""
        own = [
            one
            for one in self.approvals
            if one.spec.policy_digest == policy_digest or one.spec.decision in REFUSALS
        ]
        fresh = replace(self._require_log(digest), approvals=own, released=())
        found = fresh.assess(digest, None, policy_digest)
        needed = (
            one
            for one in found.requirements
            if one.name in APPROVAL_REQUIREMENTS or one.effect is Effect.HOLD
        )
        return replace(found, requirements=tuple(needed))

    def assess_served(
        self, digest: str, policy_digests: Sequence[str], flags: str = ""
    ) -> Clearance:
        """Assess a current or former stable model under the best of these digests, or of any."""
        if not policy_digests:
            given = {one.spec.policy_digest for one in self._list_decisions(digest)}
            policy_digests = self.policy_digest, *sorted(given)
        evidence = self._find_needed_evidence(digest)
        results = (self.assess(digest, evidence, one, flags) for one in policy_digests)
        return min(results, key=lambda one: (not one.is_approved, len(one.unmet)))

    def assess_assumed(self, own: Clearance, fields: Sequence[str]) -> Clearance:
        """Assess a stable model again whose settings come from the spec of another model."""
        if own.is_approved or not (earlier := self.assess_served(own.digest, ())).is_approved:
            return own
        if not fields:
            return earlier
        message = (
            f"its approvals may not cover its current {' and '.join(fields)}; apply the spec with"
            " which it was approved, or approve it again"
        )
        unknown = Requirement(name="Settings", met=False, message=message, effect=Effect.HOLD)
        return replace(
            earlier, policy_digest=own.policy_digest, requirements=(*earlier.requirements, unknown)
        )

    def after(self, approvers: Iterable[Approval]) -> "Assessor":
        """Return an assessor that ignores the approvals from before the first of these."""
        first = min((one.at for one in approvers), default=None)
        later = [
            one
            for one in self.approvals
            if one.spec.decision in REFUSALS or not first or (one.created_at or first) >= first
        ]
        released = [one.model_copy(update={"approvals": ()}) for one in self.released]
        return replace(self, approvals=later, released=released)

    def list_grants(self, stable: Clearance) -> list[ModelApproval]:
        """Return the decisions for the record of a release, in which a trainer's would count."""
        decisions = self._list_decisions(stable.digest)
        void = find_self_validations(decisions, self.find_trainers(stable.digest) or ())
        void -= {one.name for one in stable.approvers}
        return [one for one in decisions if one.metadata.name not in void]

    def _require_log(self, digest: str) -> "Assessor":
        return replace(
            self, ledger=replace(self.ledger, audit_problem=self.find_audit_problem(digest))
        )

    def _list_decisions(self, digest: str) -> Sequence[ModelApproval]:
        """Return the decisions about a model, including those that only its release still has."""
        live = {(one.metadata.name, one.created_at) for one in self.approvals}
        recorded = (
            one for each in self.released if each.digest == digest for one in each.approvals
        )
        lost = (
            restore_decision(self.key[1], one) for one in recorded if (one.name, one.at) not in live
        )
        return drop_repeats((*(one for one in self.approvals if one.spec.digest == digest), *lost))

    def _find_needed_evidence(self, digest: str) -> PackageEvidence | None:
        """Return None if the evidence was verified at release, because it may expire later."""
        release = find_release(self.released, self.assess(digest, None, self.policy_digest))
        return None if release and not release.override else self.read_evidence(digest, False)  # noqa: FBT003 - a callable

    def assess(
        self, digest: str, evidence: PackageEvidence | None, policy_digest: str, flags: str = ""
    ) -> Clearance:
        """Assess a model under one policy digest. `flags` selects it in `sluice approve`."""
        decisions = [
            one
            for one in self._list_decisions(digest)
            if one.metadata.name not in self.declined or one.spec.policy_digest == policy_digest
        ]
        # An approval that has counted for a release stays valid, and is listed as an exception.
        counted = {one.name for each in self.released for one in each.approvals}
        found = assess(
            *(self.policies, *self.key, self.spec, digest, decisions, evidence, self.now),
            ledger=self.ledger,
            policy_digest=policy_digest,
            approve_flags=flags,
            by_trainers=find_self_validations(decisions, self.find_trainers(digest) or ())
            - counted,
        )
        assert found is not None
        return found


def drop_repeats(approvals: Iterable[ModelApproval | None]) -> tuple[ModelApproval, ...]:
    """Return the first copy of each decision."""
    unique: dict[object, ModelApproval] = {}
    for one in filter(None, approvals):
        identity = one.metadata.name, one.created_at, one.spec.digest, one.spec.decision
        unique.setdefault(identity, one)
    return tuple(unique.values())


def track_trade_off(
    known: TradeOffStatus | None, status: Status, findings: tuple[str, ...] | None
) -> TradeOffStatus | None:
    """Return the findings to decide about, given those of the last pass, or None after a restart.

    Findings outlast an aborted attempt, or `retry` and `promote --full` would avoid the approvals.
    """
    if findings is None:
        return known
    model, attempt, details = status.candidate, status.attempt, []
    if OVERTURNED in findings and status.follow_up:
        model, attempt = status.stable, status.follow_up.attempt
        details = [format_message(status.follow_up.overturned)]  # another finding may follow
    if findings and model:
        digest = hash_json([model.name, attempt, findings, *details])
        return TradeOffStatus(
            findings=findings, attempt=attempt, digest=model.digest, policy_digest=digest
        )
    if known is None or OVERTURNED in known.findings:
        return None
    is_settled = status.on_trial and status.attempt == known.attempt
    return None if is_settled or known.digest in {one.digest for one in status.promoted} else known


def assess_trade_off(
    assessor: Assessor, found: TradeOffStatus | None, status: Status, desired: Clearance
) -> tuple[Clearance, TradeOffStatus | None]:
    """Return the clearance with the findings that may be accepted, and their status."""
    if not needs_approvals(one.name for one in desired.requirements):
        return desired, None
    desired = replace(desired, approved_trade_offs=())
    if found is None:
        return desired, None
    is_candidate = (
        status.on_trial and status.candidate is not None and status.candidate.digest == found.digest
    )
    if not is_candidate and OVERTURNED not in found.findings:
        return desired, found.model_copy(update={"state": "Ended"})
    own = assessor.assess_trade_off(found.digest, found.policy_digest)
    if desired.digest == found.digest:
        own = replace(own, override=own.override or desired.override)
    shown = build_governance_status(own)
    facts = {
        "state": "Approved" if own.is_cleared else "Waiting",
        "requirements": shown.requirements,
        "approvers": shown.approvers,
        "override": shown.override,
    }
    desired = replace(
        desired,
        approved_trade_offs=found.findings if own.is_cleared else (),
        has_open_trade_off=is_candidate and not own.is_cleared,
    )
    return desired, found.model_copy(update=facts)
