"""Which trade-offs a user can accept, and whether a GovernancePolicy permits that."""

from sluice_core.api.holds import select_keys
from sluice_core.api.v1alpha1 import Spec
from sluice_core.clearance import Clearance
from sluice_core.types import Action, ActionVerb
from sluice_judge.pair_evidence import Concern

from sluice_operator.rollout.findings import find_findings
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.status import Status


def list_trade_offs(spec: Spec, status: Status) -> tuple[str, ...]:
    """Return the findings that wait for acceptance: the candidate's, or else those of stable."""
    if _has_new_candidate(status):
        concerns = find_findings(spec, status)
        return tuple(sorted(f"{gate}/{concern}" for gate, concern in concerns.items()))
    return (OVERTURNED,) if status.is_overturned else ()


def list_keys(status: Status, verb: ActionVerb, revision: str) -> tuple[str, ...]:
    """Return the keys of an action whose user has seen all holds and findings of a revision."""
    if verb is ActionVerb.ACCEPT and status.stable and status.stable.name == revision:
        return (OVERTURNED,) if status.is_overturned else ()
    return select_keys(status.holds, verb)


def lacks_approval(
    before: Status, after: Status, action: Action, clearance: Clearance | None
) -> bool:
    """Return whether the result of an action passes over a finding that is not approved."""
    if clearance is None or (approved := clearance.approved_trade_offs) is None:
        return False
    if action.verb is ActionVerb.ACCEPT and before.is_overturned and not after.is_overturned:
        return OVERTURNED not in approved
    if not _has_new_candidate(before):
        return False
    skips = action.verb in {ActionVerb.SKIP_STEP, ActionVerb.PROMOTE_FULL} or (
        action.verb is ActionVerb.PROMOTE and before.pause is not None
    )
    accepted = set(after.accepted) - {*before.accepted, *approved}
    is_proven = any(not one.endswith(f"/{Concern.SUSPECTED}") for one in accepted)
    return is_proven or (skips and clearance.has_open_trade_off)


def _has_new_candidate(status: Status) -> bool:
    return status.on_trial and not (status.going_back or status.was_candidate_stable)
