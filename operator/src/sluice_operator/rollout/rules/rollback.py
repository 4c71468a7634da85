"""Rules that remove traffic. A rollback needs neither evidence nor a working candidate."""

from dataclasses import replace
from datetime import timedelta

from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import Metric, Spec
from sluice_core.message import Message
from sluice_core.model_name import format_model
from sluice_core.phase import Outcome, Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Observation, Revision, Routes, Verdict
from sluice_judge.pair_evidence import Concern

from sluice_operator.rollout.concerns import find_concerns
from sluice_operator.rollout.gates import (
    find_enforced_gates,
    find_harmful_gate,
    format_verdict,
    get_verdict,
)
from sluice_operator.rollout.rules.result import (
    RuleResult,
    add_to_history,
    enter_phase,
    start_rollback,
    stay,
    undo_promotion,
    with_event,
)
from sluice_operator.rollout.servers import find_retired_url
from sluice_operator.rollout.shared_outage import is_outage_shared
from sluice_operator.rollout.status import ALL_TRAFFIC, Status

UNREADY_LIMIT = timedelta(seconds=10)
"""How long a candidate with traffic may be unready before it is rolled back."""

MAX_REJECTED = 50
"""Number of rejected revisions to keep, which limits the size of the status."""

_REJECTING = frozenset({Outcome.ROLLED_BACK, Outcome.UNDONE})


def remove_when_deleted(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A deleted deployment loses all routes before its servers stop."""
    if not seen.deleted:
        return None
    text = "The deployment was deleted; removing its routes and model servers"
    if spec.is_external:
        text = "The deployment was deleted, and accepts no more logs"
    message = Message("Deleted", text)
    if status.phase is Phase.TERMINATING:
        return stay(status, message)
    leaving = replace(
        enter_phase(status, Phase.TERMINATING, seen.now), pause=None, interruption=None
    )
    return with_event(leaving, seen.now, "Deleted", message)


def finish_rollback(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A rollback is complete when the router reports that stable serves all requests.

    It is also complete if the router has no routes and stable is unavailable.
    """
    if status.phase is not Phase.ROLLING_BACK:
        return None
    assert status.retreat is not None
    assert status.candidate is not None
    name = status.candidate.name
    unrouted = status.stable_away and seen.serving.routes == Routes()
    if seen.serving.routes != status.routing.routes and not unrouted:
        message = Message(
            "RemovingRoutes", f"Rolling back: removing {name} from all routes", revision=name
        )
        return stay(status, message)
    outcome, cause = status.retreat.outcome, status.retreat.cause
    refused = (name,) if outcome in _REJECTING else ()
    kept = tuple(one for one in status.rejected if one not in refused)
    over = replace(
        enter_phase(status, Phase.ROLLED_BACK if refused else Phase.HEALTHY, seen.now),
        candidate=None,
        retreat=None,
        going_back=False,
        rejected=(*kept, *refused)[-MAX_REJECTED:],
        history=add_to_history(status, seen.now, outcome, cause, spec),
    )
    text = f"{name} was removed from traffic: {cause}"
    if spec.is_external:
        text = f"{format_model(status.candidate.uri)} is not recommended: {cause}"
    message = Message("CandidateRemoved", text, revision=name, detail=cause)
    return with_event(over, seen.now, outcome.value, message)


def roll_back_on_harm(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """Proven harm, a failed load or an outage under traffic causes a rollback, even if paused."""
    cause = _find_harm(spec, status, seen)
    if cause is None or find_retired_url(status, seen):
        return None
    cause = _add_problem(cause, status, seen)
    if status.phase is Phase.BAKING:
        return undo_promotion(status, seen.now, cause)
    return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)


def _add_problem(cause: str, status: Status, seen: Observation) -> str:
    """Add what a relay knows about its server's failures, because it stops after the rollback."""
    assert status.judged_revision is not None
    problem = seen.serving.problems.get(status.judged_revision.name)
    if not (problem and isinstance(cause, Message)):
        return cause
    failure = f"Its latest failure: {problem}"
    return Message(cause.code, f"{cause}. {failure}", **cause.params, server_failure=failure)


def _find_harm(spec: Spec, status: Status, seen: Observation) -> str | None:
    judged = status.judged_revision
    if not (status.on_trial or status.phase is Phase.BAKING) or judged is None:
        return None
    gate = find_harmful_gate(spec, status)
    if name := gate.name if gate else _find_unpausable_harm(spec, status, seen):
        return format_verdict(name, status.gates[name])
    if is_outage_shared(spec, status, seen):
        return None
    if judged.name in seen.serving.failed:
        name, why = judged.name, seen.serving.failed[judged.name]
        return Message("CandidateFailed", f"{name} failed: {why}", revision=name, detail=why)
    rejections = _find_rejections(spec, status, judged, seen)
    return rejections or _find_long_outage(spec, status, judged, seen)


def _find_unpausable_harm(spec: Spec, status: Status, seen: Observation) -> str:
    """A bake has no pause, so harm that would pause undoes it. The follow-up judges pairs."""
    if status.phase is not Phase.BAKING or seen.rules < PROOF_RULES:
        return ""
    harmed = (name for name, one in find_concerns(spec, status).items() if one is Concern.HARM)
    return next((name for name in harmed if not status.gates[name].evidence.paired), "")


def _find_rejections(spec: Spec, status: Status, judged: Revision, seen: Observation) -> str | None:
    """Detect rejections at 100% traffic. With no stable to compare with, only an outage counts."""
    outage, comparison = seen.serving.outages.get(judged.name), seen.comparison
    has_all_traffic = status.phase is Phase.BAKING or status.live_weight == ALL_TRAFFIC
    if not has_all_traffic or outage is None or outage.rejected <= outage.failed:
        return None
    if comparison is None or not comparison.may_reject_more:
        return None
    gates = (gate for gate in find_enforced_gates(spec) if gate.metric is Metric.REJECTION_RATE)
    if any(get_verdict(status, gate.name) is Verdict.SAFE for gate in gates):
        return None
    text = f"{judged.name} rejected {outage.rejected:,} of its last {outage.total:,} requests"
    return Message("RejectsRequests", text, revision=judged.name)


def _find_long_outage(
    spec: Spec, status: Status, judged: Revision, seen: Observation
) -> str | None:
    """Detect a long outage. A restarted candidate without traffic gets the progress deadline."""
    since = status.unready_since
    routes = status.routing.routes if seen.serving.route_error else seen.serving.routes
    if since is None or routes is None or seen.serving.error:
        return None
    name = judged.name
    has_traffic = name in routes.weights or name in routes.mirror or status.phase is Phase.BAKING
    limit = UNREADY_LIMIT if has_traffic else spec.progress_deadline
    if seen.now - since <= limit:
        return None
    seconds = limit.total_seconds()
    if has_traffic:
        text = f"{name} had traffic but was unavailable for more than {format_duration(limit)}"
        return Message("NotReadyWithTraffic", text, revision=name, seconds=seconds)
    text = f"{name} became unavailable and did not recover within {format_duration(limit)}"
    return Message("NotReadyAfterRestart", text, revision=name, seconds=seconds)
