"""Conditions of a ModelDeployment, for users and `kubectl wait`."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_core.types import Event, ModelComparison, Routes, ServingStatus
from sluice_judge.pair_evidence import Concern

from sluice_operator.rollout.concerns import find_concerns, format_concerns
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.gates import (
    find_enforced_gates,
    find_harmful_gate,
    find_objectives,
    find_unproven,
    format_unproven,
)
from sluice_operator.rollout.model_interface import find_unaccepted
from sluice_operator.rollout.quality import JUDGED_CODES, assess_quality
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.failover import format_outage
from sluice_operator.rollout.rules.steps import is_routing_stalled
from sluice_operator.rollout.skew import FEATURES_VERIFIED, SKEW_STATUS, assess_skew
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.users import (
    USERS_COUNTED,
    assess_users,
    explain_gate,
    find_user_traffic,
)

QUALITY_JUDGED, COMPATIBLE = "QualityJudged", "Compatible"


@dataclass(frozen=True, slots=True, kw_only=True)
class Condition:
    """One status condition of the deployment.

    Source: metav1.Condition. Ready, Reconciling and Stalled follow kstatus.
    """

    type: str
    status: bool | None
    """None for Unknown."""
    reason: str
    message: str = ""


def build_conditions(
    spec: Spec, status: Status, serving: ServingStatus, now: datetime, unmet: str = ""
) -> tuple[Condition, ...]:
    """Return the deployment's conditions in a fixed order.

    Args:
        spec: The spec in effect.
        status: The current status.
        serving: What the engine reports.
        now: The current time.
        unmet: Why the spec in effect differs from the requested one. Empty if it does not.
    """
    return (
        _ready(status, serving),
        Condition(
            type="Reconciling",
            status=status.phase not in IDLE_PHASES,
            reason=status.phase.value,
            message=status.message,
        ),
        _stalled(
            status, serving, unmet, router_stalled=is_routing_stalled(spec, status, serving, now)
        ),
        _candidate_ready(status, serving),
        _traffic_verified(status, serving),
        _metrics_available(status),
        _gates_passing(spec, status),
        _paused(status),
        _rolled_back(status),
        _scaling_limited(serving),
    )


def build_attempt_conditions(
    spec: Spec, status: Status, comparison: ModelComparison | None
) -> tuple[Condition, ...]:
    """Return what has been checked about the judged revision, if it replaces another one."""
    if status.follow_up and status.follow_up.overturned and status.candidate is None:
        quality = Message(OVERTURNED, status.follow_up.finding)
    elif status.baseline_revision is None or status.evidence_revision is None:
        return ()
    else:
        quality = assess_quality(spec, status, comparison)
    judged = Condition(
        type=QUALITY_JUDGED,
        status=quality.code in JUDGED_CODES,
        reason=quality.code,
        message=quality,
    )
    if status.judged_revision is None:
        return (judged,)
    checks = (judged, _compatible(spec, comparison, status.new_inputs)) if comparison else (judged,)
    return (*checks, *_features_verified(spec, status), *_users_counted(status))


def _features_verified(spec: Spec, status: Status) -> tuple[Condition, ...]:
    found = assess_skew(spec, status)
    if found is None:
        return ()
    holds = SKEW_STATUS.get(found.code)
    return (Condition(type=FEATURES_VERIFIED, status=holds, reason=found.code, message=found),)


def _users_counted(status: Status) -> tuple[Condition, ...]:
    users = find_user_traffic(status)
    if users is None:
        return ()
    found = assess_users(users)
    holds = found.code == "ByUser"
    return (Condition(type=USERS_COUNTED, status=holds, reason=found.code, message=found),)


def _compatible(spec: Spec, comparison: ModelComparison, new_inputs: tuple[str, ...]) -> Condition:
    status: bool | None
    if comparison.unknown and new_inputs:
        status, reason, message = False, "Incompatible", ", ".join(new_inputs)
    elif comparison.unknown:
        status, reason, message = (
            None,
            "InterfaceUnknown",
            f"compatibility was not checked: {comparison.unknown}",
        )
    elif unaccepted := find_unaccepted(spec, comparison):
        status, reason, message = False, "Incompatible", ", ".join(one.name for one in unaccepted)
    elif comparison.differences:
        names = ", ".join(one.name for one in comparison.differences)
        status, reason, message = (
            True,
            "DifferencesAccepted",
            f"the spec accepts the differences {names}",
        )
    elif comparison.lacks_inputs:
        status, reason = None, "InterfaceUnknown"
        message = "the classes are compatible; " + (
            "logs have no inputs"
            if spec.is_external
            else "comparing inputs needs a sample for both revisions"
        )
        if spec.model.is_judged_on_feedback:
            message = "the formats of requests and responses are not compared"
    else:
        status, reason, message = True, "Compatible", "inputs, classes and outputs are compatible"
    return Condition(type=COMPATIBLE, status=status, reason=reason, message=message)


def format_failing_requests(name: str, serving: ServingStatus) -> str:
    """Describe a revision that rejects or fails nearly all requests, or return ""."""
    outage = serving.outages.get(name)
    if outage is None:
        return ""
    return (
        f"{name} rejected {outage.rejected:,} (4xx) and failed {outage.failed:,} (5xx) of its last"
        f" {outage.total:,} requests"
    )


def build_scaling_events(before: str, serving: ServingStatus, now: datetime) -> tuple[Event, ...]:
    """Return an event when scaling becomes limited, or the reason for the limit changes."""
    if serving.limit in {"", before}:
        return ()
    return (Event(at=now, reason="ScalingLimited", message=serving.limit, warning=True),)


def build_correction_events(edits: Sequence[str], now: datetime) -> tuple[Event, ...]:
    """Return an event for each object that was restored after an external edit."""
    return tuple(Event(at=now, reason="PutBack", message=edit, warning=True) for edit in edits)


def is_between_attempts(spec: Spec, status: Status) -> bool:
    """Return whether the idle phase predates this spec, so that the next pass will leave it."""
    if status.phase not in IDLE_PHASES or status.stable is None:
        return False
    wanted = build_revision(status.deployment, spec)
    if status.phase is Phase.HEALTHY:
        return wanted != status.stable
    return wanted == status.stable or wanted.name not in status.rejected


def _ready(status: Status, serving: ServingStatus) -> Condition:
    stable = status.stable
    answers = stable is not None and stable.name in serving.ready
    if stable and answers and (failing := format_failing_requests(stable.name, serving)):
        return Condition(type="Ready", status=False, reason="RequestsFailing", message=failing)
    return Condition(
        type="Ready",
        status=answers,
        reason="StableServes" if answers else "NoStable",
        message=_format_readiness(stable.name, serving) if stable else "no model is deployed yet",
    )


def _stalled(
    status: Status, serving: ServingStatus, unmet: str, *, router_stalled: bool
) -> Condition:
    failed = status.phase is Phase.FAILED
    normal = "Idle" if status.phase in IDLE_PHASES else "Moving"
    return Condition(
        type="Stalled",
        status=failed or router_stalled or bool(unmet),
        reason="TemplateUnmet" if unmet else "Stalled" if failed or router_stalled else normal,
        message=unmet
        or (status.message if failed else _format_drift(status, serving) if router_stalled else ""),
    )


def _candidate_ready(status: Status, serving: ServingStatus) -> Condition:
    judged = status.judged_revision
    ready = judged is not None and judged.name in serving.ready
    message = _format_readiness(judged.name, serving) if judged else "there is no candidate"
    if judged and not ready and status.phase is Phase.FAILED:
        message = f"{judged.name} has failed; see the condition Stalled"
    return Condition(
        type="CandidateReady",
        status=ready,
        reason="Ready" if ready else "NotReady" if judged else "NoCandidate",
        message=message,
    )


def _traffic_verified(status: Status, serving: ServingStatus) -> Condition:
    drifts = status.drift_since is not None
    return Condition(
        type="TrafficVerified",
        status=not drifts,
        reason="Drift" if drifts else "Verified",
        message=_format_drift(status, serving) if drifts else _format_routes(status.routing.routes),
    )


def _metrics_available(status: Status) -> Condition:
    blind: dict[str, list[str]] = {}
    for name, state in status.gates.items():
        if state.blind_since:
            blind.setdefault(state.error, []).append(name)
    return Condition(
        type="MetricsAvailable",
        status=not blind,
        reason="NoCounts" if blind else "Counting",
        message="; ".join(
            ": ".join(filter(None, (", ".join(names), error))) for error, names in blind.items()
        ),
    )


def _gates_passing(spec: Spec, status: Status) -> Condition:
    harm, open_ones = find_harmful_gate(spec, status), find_unproven(status, find_objectives(spec))
    enforced = [gate.name for gate in find_enforced_gates(spec)]
    unproven = find_unproven(status, enforced)
    has_passed = _was_promoted(status) and not (harm or open_ones) and len(unproven) < len(enforced)
    is_forgotten = status.phase in IDLE_PHASES and not status.gates  # after a restart
    if (status.stable is None or status.phase is Phase.HEALTHY or is_forgotten) and not has_passed:
        message = "no rollout is in progress, so no gate is evaluated"
        return Condition(type="GatesPassing", status=None, reason="NoCandidate", message=message)
    if harm is not None:
        state = status.gates[harm.name]
        message = f"{harm.name}: {explain_gate(state.deciding)}"
    elif concerns := find_concerns(spec, status, Concern.SUSPECTED):
        found = format_concerns(status.gates, concerns)
        return Condition(type="GatesPassing", status=False, reason="TradeOff", message=found)
    elif open_ones:
        yet = " yet" if status.on_trial else ""
        message = f"not proven safe{yet}: {format_unproven(status, open_ones)}"
    else:
        message = f"no harm found, but not proven safe: {', '.join(unproven)}" if unproven else ""
    return Condition(
        type="GatesPassing",
        status=harm is None and not open_ones,
        reason="Harm" if harm else "NotProven" if open_ones else "Safe",
        message=message,
    )


def _was_promoted(status: Status) -> bool:
    return bool(status.history) and status.history[-1].outcome is Outcome.PROMOTED


def _paused(status: Status) -> Condition:
    waits = status.pause.reason.value if status.pause else ""
    return Condition(
        type="Paused",
        status=bool(waits),
        reason=waits or "NotPaused",
        message=status.pause.message if status.pause else "",
    )


def _rolled_back(status: Status) -> Condition:
    taken_back = status.phase in {Phase.ROLLING_BACK, Phase.ROLLED_BACK}
    last = status.history[-1] if taken_back and status.history else None
    past = last.cause if last else ""
    if last and last.outcome is Outcome.PROMOTED:  # such as after an undo that followed the bake
        past = f"the model in the spec was rolled back, and {last.revision.name} serves instead"
    return Condition(
        type="RolledBack",
        status=taken_back,
        reason=status.phase.value,
        message=status.retreat.cause if status.retreat else past,
    )


def _scaling_limited(serving: ServingStatus) -> Condition:
    return Condition(
        type="ScalingLimited",
        status=bool(serving.limit),
        reason=serving.limit_reason if serving.limit else "AsWanted",
        message=serving.limit,
    )


def _format_readiness(name: str, serving: ServingStatus) -> str:
    """Describe whether a revision is ready, and if not, why."""
    if name not in serving.ready:
        return format_outage(name, serving)
    why = serving.failed.get(name)
    return f"{name} is ready" + (f", but one of its servers has failed: {why}" if why else "")


def _format_drift(status: Status, serving: ServingStatus) -> str:
    """Describe how the router's routes differ from the desired ones."""
    if serving.routes is None:
        return serving.error or serving.route_error or "the router's routes cannot be read"
    wanted = _format_routes(status.routing.routes)
    return (
        f"the desired traffic is {wanted}, but the router reports {_format_routes(serving.routes)}"
    )


def _format_routes(routes: Routes) -> str:
    """Describe the share of traffic of each revision."""
    shares = [f"{name} {weight}%" for name, weight in sorted(routes.weights.items())]
    copies = [f"{part}% mirrored to {name}" for name, part in sorted(routes.mirror.items())]
    return ", ".join(shares + copies) or "no routes"
