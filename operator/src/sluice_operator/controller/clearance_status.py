"""Builds `status.governance` and the condition `Approved`, and reads back what they remember."""

from collections.abc import Iterable, Sequence

from sluice_core.api.approval import APPROVAL_REQUIREMENTS, ApprovalDecision, ModelApproval
from sluice_core.api.governance import RiskClass
from sluice_core.api.status import (
    MAX_REFUSALS,
    MAX_RELEASE_APPROVALS,
    ApprovalStatus,
    GovernanceStatus,
    ReleaseStatus,
    RequirementStatus,
    SettingsStatus,
    StableClearanceStatus,
    StableState,
)
from sluice_core.clearance import Approval, Clearance, Effect, Requirement
from sluice_core.governance.approvals import REFUSALS, get_sequence
from sluice_core.text import format_message, format_time
from sluice_kube.resources import MODEL_APPROVAL, Object, status_of

from sluice_operator.controller.governance_objects import parse_approval
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.status import Status

APPROVED = "Approved"
_RANKS = {one.value: one.rank for one in RiskClass}


def restore_governance(body: Object) -> GovernanceStatus | None:
    """Return the saved `status.governance`, unless it is missing or damaged."""
    try:
        return GovernanceStatus.model_validate(status_of(body).get("governance"))
    except ValueError:
        return None


def build_governance_status(clearance: Clearance) -> GovernanceStatus:
    """Return the fields about the desired model."""
    return GovernanceStatus(
        policy=clearance.policy,
        risk_class=clearance.risk_class,
        digest=clearance.digest,
        policy_digest=clearance.policy_digest,
        requirements=tuple(
            RequirementStatus(name=one.name, met=one.met, message=format_message(one.message))
            for one in clearance.requirements
        ),
        approvers=tuple(_show_approval(one, clearance) for one in clearance.approvers),
        expires=clearance.expires,
        override=clearance.override and _show_approval(clearance.override, clearance),
        frozen_until=clearance.frozen_until,
    )


def build_stable_status(
    clearance: Clearance, released: Sequence[ReleaseStatus], trainers: tuple[str, ...]
) -> StableClearanceStatus:
    """Return how the stable model stands."""
    shown = build_governance_status(clearance)
    state = _find_stable_state(clearance, find_release(released, clearance))
    message = _format_unmet(one for one in clearance.unmet if one.effect is not Effect.FREEZE)
    if clearance.override or not message:
        message = _format_grant(clearance)
    return StableClearanceStatus(
        state=state,
        message=format_message(message),
        digest=clearance.digest,
        policy_digest=clearance.policy_digest,
        approvers=shown.approvers,
        expires=clearance.expires,
        override=shown.override,
        trainers=trainers,
    )


def _find_stable_state(clearance: Clearance, release: ReleaseStatus | None) -> StableState:
    if clearance.override:
        return StableState.OVERRIDDEN
    if clearance.is_approved:
        return StableState.APPROVED if clearance.may_load else StableState.UNKNOWN
    lacks_approval = any(one.name in APPROVAL_REQUIREMENTS for one in clearance.unmet)
    has_lapsed = release is not None and (lacks_approval or release.override)
    return StableState.LAPSED if has_lapsed or clearance.is_refused else StableState.UNAPPROVED


def find_release(released: Sequence[ReleaseStatus], clearance: Clearance) -> ReleaseStatus | None:
    """Return the record that the model was once cleared as stable, in this class or a higher."""
    rank = _RANKS.get(clearance.risk_class, 0)
    own = (one for one in released if one.digest == clearance.digest)
    return next((one for one in own if _RANKS.get(one.risk_class, -1) >= rank), None)


def complete_releases(known: GovernanceStatus, status: Status) -> tuple[ReleaseStatus, ...]:
    """Return the releases, including a model that was promoted since the last assessment.

    A pass assesses before it decides, so the status of a promotion still describes the candidate.
    A backup or a restart can capture that status.
    """
    is_promoted = status.stable is not None and status.stable.digest == known.digest != ""
    is_waived = not all(one.met for one in known.requirements)
    if not is_promoted or (known.stable and known.stable.digest == known.digest):
        return known.released
    if is_waived and not known.override:
        return known.released
    release = ReleaseStatus(
        digest=known.digest,
        risk_class=known.risk_class,
        override=is_waived,
        approvals=tuple(filter(None, (*known.approvers, known.override)))[:MAX_RELEASE_APPROVALS],
    )
    is_recorded = any(one.digest == known.digest for one in known.released)
    return known.released if is_recorded else (*known.released, release)


def record_release(
    released: Sequence[ReleaseStatus],
    stable: Clearance | None,
    approvals: Iterable[ModelApproval],
    status: Status,
) -> tuple[ReleaseStatus, ...]:
    """Add a stable model that is cleared, and drop the models that cannot return."""
    records = {one.digest: one for one in released}
    if stable is not None and stable.is_cleared:
        is_waived = any(one.effect is not Effect.FREEZE for one in stable.unmet)
        record = (find_release(released, stable) if is_waived else None) or ReleaseStatus(
            digest=stable.digest, risk_class=stable.risk_class, override=is_waived
        )
        grants = _list_grants(approvals, stable)
        records[stable.digest] = record.model_copy(update={"approvals": grants})
    revisions = *status.routing.revisions, *(one.revision for one in status.history)
    known = {one.digest for one in revisions}
    return tuple(one for digest, one in records.items() if digest in known)


def list_refusals(approvals: Iterable[ModelApproval], desired: str) -> tuple[ApprovalStatus, ...]:
    """Return the refusals to remember: those of the desired digest, then the newest."""
    refusals = sorted(
        (one for one in approvals if one.spec.decision in REFUSALS),
        key=lambda one: (one.spec.digest == desired, one.created_at, one.metadata.name),
    )
    return tuple(map(_record_decision, refusals[-MAX_REFUSALS:]))


def list_declined(known: GovernanceStatus, approvals: Iterable[ModelApproval]) -> tuple[str, ...]:
    """Return the refusals that were made about a change of settings while it was waiting."""
    last = known.settings or SettingsStatus()

    def is_about_change(one: ModelApproval) -> bool:
        if not (last.waiting_since and one.created_at and one.created_at >= last.waiting_since):
            return False
        return (one.spec.digest, one.spec.policy_digest) == (known.digest, known.policy_digest)

    refusals = (one for one in approvals if one.spec.decision in REFUSALS)
    names = (one.metadata.name for one in refusals if is_about_change(one))
    return tuple(dict.fromkeys((*last.declined, *names)))[-MAX_REFUSALS:]


def format_waiting_change(fields: Iterable[str]) -> str:
    """Describe a change of the stable model's settings that is not in effect."""
    return f"the change to {', '.join(fields)} waits for clearance, and is not in effect"


def _list_grants(
    approvals: Iterable[ModelApproval], stable: Clearance
) -> tuple[ApprovalStatus, ...]:
    """Return the approvals to remember. One that does not count may still lift a refusal."""
    counted = {one.name for one in (*stable.approvers, stable.override) if one}
    own = (one for one in approvals if one.spec.digest == stable.digest)
    grants = sorted(
        (one for one in own if one.spec.decision not in REFUSALS),
        key=lambda one: (one.metadata.name in counted, one.created_at, one.metadata.name),
    )
    return tuple(map(_record_decision, grants[-MAX_RELEASE_APPROVALS:]))


def _record_decision(one: ModelApproval) -> ApprovalStatus:
    return ApprovalStatus(
        name=one.metadata.name,
        by=one.spec.by,
        role=one.spec.role or "",
        decision=one.spec.decision,
        digest=one.spec.digest,
        policy_digest=one.spec.policy_digest,
        reason=one.spec.reason,
        at=one.created_at,
        expires=one.spec.expires,
        sequence=get_sequence(one),
    )


def restore_decision(target: str, decision: ApprovalStatus) -> ModelApproval | None:
    """Return a remembered decision as the object that it was."""
    saved = decision.to_dict()
    fields = ("by", "role", "decision", "digest", "policyDigest", "reason", "expires")
    return parse_approval(
        {
            "apiVersion": MODEL_APPROVAL.api_version,
            "kind": MODEL_APPROVAL.kind,
            "metadata": {
                "name": decision.name,
                "creationTimestamp": saved.get("at"),
                "resourceVersion": decision.sequence,
            },
            "spec": {"target": target} | {name: saved[name] for name in fields if saved.get(name)},
        }
    )


def build_approved_condition(
    desired: Clearance,
    stable: StableClearanceStatus | None,
    waiting: Sequence[str],
    *,
    is_stable: bool,
) -> Condition:
    """Return a condition that is true only if both the stable and the desired model are cleared."""
    holds, reason, message = _describe(desired)
    if waiting:
        reason = "ChangeWaiting" if reason == "RequirementsUnmet" else reason
        message = f"{format_waiting_change(waiting)}. {message}"
    if stable and stable.state in {StableState.LAPSED, StableState.UNAPPROVED}:
        rest = "" if is_stable and not waiting else f". The desired model: {message}"
        message = f"the stable model serves without clearance: {stable.message}{rest}"
        holds, reason = False, f"Stable{stable.state}"
    elif stable and stable.state == StableState.UNKNOWN and holds:
        holds, reason, message = None, "StableUnknown", f"the stable model: {stable.message}"
    elif stable and stable.state == StableState.OVERRIDDEN and holds:
        reason, message = "Overridden", stable.message
    return Condition(type=APPROVED, status=holds, reason=reason, message=message)


def _describe(clearance: Clearance) -> tuple[bool | None, str, str]:
    if clearance.override:
        return True, "Overridden", _format_grant(clearance)
    message = _format_unmet(clearance.unmet)
    held = next((one.name for one in clearance.unmet if one.effect is Effect.HOLD), "")
    if not clearance.is_approved:
        return False, held if held.startswith("Policy") else "RequirementsUnmet", message
    if held:
        return None, held if held.startswith("Policy") else f"{held}Unavailable", message
    return (True, "Frozen", message) if message else (True, APPROVED, _format_grant(clearance))


def _format_unmet(unmet: Iterable[Requirement]) -> str:
    return "; ".join(f"{one.name}: {one.message}" for one in unmet)


def _format_grant(clearance: Clearance) -> str:
    if (override := clearance.override) is not None:
        assert override.expires is not None
        waived = ", ".join(one.name for one in clearance.unmet) or "nothing"
        return (
            f"an emergency override by {override.by} waives {waived} until"
            f" {format_time(override.expires)}: {override.reason}"
        )
    people = ", ".join(f"{one.by} ({one.role})" for one in clearance.approvers)
    return f"meets the class {clearance.risk_class}" + (f", approved by {people}" if people else "")


def _show_approval(approval: Approval, clearance: Clearance) -> ApprovalStatus:
    return ApprovalStatus(
        name=approval.name,
        by=approval.by,
        role=approval.role,
        decision=ApprovalDecision.APPROVE if approval.role else ApprovalDecision.OVERRIDE,
        digest=clearance.digest,
        policy_digest=clearance.policy_digest,
        reason=format_message(approval.reason),
        at=approval.at,
        expires=approval.expires,
    )
