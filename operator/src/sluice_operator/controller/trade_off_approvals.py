"""Requires the approvals of a model once more before a user accepts its trade-off. No I/O."""

from dataclasses import replace

from sluice_core.api.status import TradeOffStatus
from sluice_core.clearance import Clearance
from sluice_core.governance.assessment import needs_approvals
from sluice_core.governance.policy_digest import hash_json
from sluice_core.text import format_message

from sluice_operator.controller.assessor import Assessor
from sluice_operator.controller.clearance_status import build_governance_status
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.status import Status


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
