"""Rules that start attempts: the first model, a changed model, and candidate preparation."""

from dataclasses import replace

from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.message import Message, get_code
from sluice_core.model_name import format_model
from sluice_core.phase import FIRST_MODEL, IDLE_PHASES, Outcome, Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Observation, Revision

from sluice_operator.rollout.follow_up import detach_follow_up
from sluice_operator.rollout.gates import create_gate_states, find_missing_sources
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.promotion import start_promotion
from sluice_operator.rollout.rules.rejections import describe_rejection
from sluice_operator.rollout.rules.result import (
    RuleResult,
    add_to_history,
    enter_phase,
    start_rollback,
    stay,
    undo_promotion,
    with_event,
)
from sluice_operator.rollout.rules.steps import advance
from sluice_operator.rollout.servers import find_retired_url, get_relayed, is_correction, locate
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.undo_target import find_previous_stable


def supersede_candidate(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A candidate that the spec no longer names loses its traffic before another one starts."""
    wanted = build_revision(status.deployment, spec)
    if status.phase is Phase.BAKING and status.stable != wanted:
        return _end_bake_early(status, wanted, seen)
    if not status.on_trial or status.candidate == wanted or status.going_back:
        return None
    if status.stable == wanted:
        return start_rollback(status, seen.now, Outcome.REVERTED, _format_reverted(wanted))
    return start_rollback(status, seen.now, Outcome.SUPERSEDED, _format_superseded(wanted))


def _format_superseded(wanted: Revision) -> Message:
    text = f"The spec changed to another model, {wanted.name}"
    return Message("Superseded", text, revision=wanted.name)


def _format_reverted(wanted: Revision) -> Message:
    return Message("Reverted", f"The spec was reverted to {wanted.name}", revision=wanted.name)


def format_initializing(first: Revision) -> Message:
    """Describe the start of a revision that has nothing to be compared with."""
    text = f"Starting the first model, {first.name}"
    if first.is_external:
        text = f"Recording {format_model(first.uri)} as the baseline"
    return Message("Initializing", text, revision=first.name)


def _format_serving(stable: Revision) -> Message:
    text = f"{stable.name} serves all requests"
    if stable.is_external:
        text = f"The baseline is {format_model(stable.uri)}"
    return Message("Serving", text, revision=stable.name)


def _format_waiting(name: str, why: str = "") -> Message:
    text = f"Waiting for {name} to be ready" + (f": {why}" if why else "")
    return Message("WaitingForReady", text, revision=name)


def _end_bake_early(status: Status, wanted: Revision, seen: Observation) -> RuleResult | None:
    is_blocked = status.previous == wanted and find_retired_url(status, seen)
    if is_blocked or wanted.name in status.rejected:
        return None
    if status.previous == wanted:
        return undo_promotion(status, seen.now, _format_reverted(wanted), Outcome.REVERTED)
    over = replace(enter_phase(status, Phase.HEALTHY, seen.now), previous=None)
    text = f"The bake period ended early, because the spec changed to {wanted.name}"
    message = Message("BakeEndedEarly", text, revision=wanted.name)
    return with_event(over, seen.now, "BakeEnded", message)


def deploy_first_model(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """The first model gets all traffic once it is ready, as there is nothing to compare it with."""
    if status.stable is not None:
        return None
    wanted = _choose_first_model(spec, status, seen)
    if status.candidate and status.candidate.name != wanted.name and seen.rules >= PROOF_RULES:
        name, cause = status.candidate.name, _format_superseded(wanted)
        ended = drop_first_model(spec, status, seen, Outcome.SUPERSEDED, cause)
        text = f"{name} was removed: {cause}"
        message = Message("CandidateRemoved", text, revision=name, detail=cause)
        return with_event(ended, seen.now, "Superseded", message)
    if wanted.name in status.rejected and not wanted.server:
        idle = replace(enter_phase(status, Phase.PENDING, seen.now), candidate=None)
        return stay(idle, describe_rejection(status, wanted, seen))
    if status.candidate != wanted:
        number = status.attempt if status.history else 1  # log-only mode can start again
        if seen.rules >= PROOF_RULES:  # the record of an attempt names one model
            number = status.attempt + (status.candidate is None)
        first = replace(
            enter_phase(status, Phase.PENDING, seen.now), candidate=wanted, attempt=number
        )
        return with_event(
            enter_phase(first, Phase.INITIALIZING, seen.now),
            seen.now,
            "Initializing",
            format_initializing(wanted),
        )
    if wanted.name in seen.serving.ready and seen.serving.routes == status.routing.routes:
        return _finish_first_model(spec, status, seen)
    return _wait_for_first_model(spec, status, seen)


def drop_first_model(
    spec: Spec, status: Status, seen: Observation, outcome: Outcome, cause: str
) -> Status:
    """End the attempt of a first model that has not become stable, if there is one."""
    if status.stable is not None:
        return status
    if status.candidate and seen.rules >= PROOF_RULES:
        status = replace(status, history=add_to_history(status, seen.now, outcome, cause, spec))
    return replace(enter_phase(status, Phase.PENDING, seen.now), candidate=None)


def _choose_first_model(spec: Spec, status: Status, seen: Observation) -> Revision:
    """Keep a server that is starting, so that the next version is compared with it."""
    wanted, first = build_revision(status.deployment, spec), status.candidate
    old, new = get_relayed(first), get_relayed(wanted)
    if not (first and old and new) or status.phase is not Phase.INITIALIZING or seen.clearance:
        return wanted
    is_declared = spec.model.baseline or spec.strategy.type is StrategyType.IMMEDIATE
    is_next = old.version != new.version and (locate(old), old.image) != (locate(new), new.image)
    return first if is_next and not is_declared else wanted


def _finish_first_model(spec: Spec, status: Status, seen: Observation) -> RuleResult:
    assert status.candidate is not None
    text = "first model, deployed without a rollout"
    if spec.is_external:
        text = "recorded as the baseline, without an evaluation"
    served, cause = replace(status, peak_weight=100), Message(FIRST_MODEL, text)
    history = add_to_history(served, seen.now, Outcome.PROMOTED, cause, spec)
    serving = replace(
        enter_phase(status, Phase.HEALTHY, seen.now),
        stable=status.candidate,
        candidate=None,
        history=history,
    )
    return with_event(serving, seen.now, "Adopted", _format_serving(status.candidate))


def _wait_for_first_model(spec: Spec, status: Status, seen: Observation) -> RuleResult:
    assert status.candidate is not None
    name = status.candidate.name
    if status.phase is Phase.FAILED:
        return stay(status, status.message)
    waited = seen.now - status.since if status.since else spec.progress_deadline * 0
    reason = seen.serving.failed.get(name, "")
    hint = ""
    if server := get_relayed(status.candidate):
        hint = f"; if version {server.version} is retired, name the current one in model.baseline"
    if not reason and waited <= spec.progress_deadline:
        why = seen.serving.waiting.get(name, "") if server else ""
        is_down = server and server.url and server.url.rstrip("/") in why
        return stay(status, _format_waiting(name, why + hint if is_down else why))
    reason = reason or _format_late_start(spec, name, seen)
    failed = enter_phase(status, Phase.FAILED, seen.now)
    failure = "Cannot accept logs" if spec.is_external else f"{name} cannot serve requests"
    message = Message("Failed", f"{failure}: {reason}{hint}", revision=name, detail=reason)
    return with_event(failed, seen.now, "Failed", message, warning=True)


def _format_late_start(spec: Spec, name: str, seen: Observation) -> str:
    """Describe a missed progress deadline, with the cause if the engine knows it."""
    why = seen.serving.waiting.get(name, "")
    late = f"not ready within {format_duration(spec.progress_deadline)}"
    text, limit = f"{late}: {why}" if why else late, spec.progress_deadline.total_seconds()
    return Message("ProgressDeadlineExceeded", text, limit=limit, detail=why)


def stay_idle(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """Stable serves until the spec names another model. A rejected model waits for Retry."""
    if status.phase not in IDLE_PHASES or status.stable is None:
        return None
    wanted = build_revision(status.deployment, spec)
    if wanted == status.stable:
        return stay(enter_phase(status, Phase.HEALTHY, seen.now), _format_serving(wanted))
    if wanted.name in status.rejected:
        is_applied_again = get_code(status.message) == "Serving" and seen.rules >= PROOF_RULES
        message = (
            _format_rejected(status, wanted)
            if is_applied_again
            else describe_rejection(status, wanted, seen)
        )
        return stay(enter_phase(status, Phase.ROLLED_BACK, seen.now), message)
    return None


def _format_rejected(status: Status, wanted: Revision) -> Message:
    text = (
        f"{wanted.name} was rolled back earlier, so it gets no traffic; to try it again, run"
        f" `sluice rollout retry {status.deployment}`"
    )
    return Message("StillRejected", text, revision=wanted.name)


def start_attempt_if_changed(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A new attempt starts when the spec names a new model that was not rejected."""
    if status.phase not in IDLE_PHASES:
        return None
    return start_attempt(spec, status, build_revision(status.deployment, spec), seen)


def start_attempt(spec: Spec, status: Status, candidate: Revision, seen: Observation) -> RuleResult:
    """Start a new attempt without any evidence."""
    trying = replace(
        enter_phase(status, Phase.PREPARING, seen.now),
        attempt=status.attempt + 1,
        candidate=candidate,
        previous=None,
        step=0,
        step_since=None,
        weight=0,
        mirror=0,
        peak_weight=0,
        withholdings=0,
        pause=None,
        going_back=False,
        new_inputs=(),
        accepted=(),
        waivers=(),
        objective=None,
        follow_up=detach_follow_up(spec, status, seen.rules),
        previous_follow_up=None,
        gates=create_gate_states(spec),
        blind_since=None,
        unready_since=None,
        drift_since=None,
    )
    text = f"Started rollout attempt {trying.attempt} with candidate {candidate.name}"
    if spec.is_external:
        text = f"Started evaluation {trying.attempt} with {format_model(candidate.uri)}"
    message = Message("RolloutStarted", text, attempt=trying.attempt, revision=candidate.name)
    return with_event(trying, seen.now, "RolloutStarted", message)


def start_undo(spec: Spec, status: Status, seen: Observation) -> RuleResult:
    """Reject stable, and start an attempt without steps for the undo target."""
    target = find_previous_stable(status)
    assert status.stable is not None
    assert target is not None
    leaving = replace(status, rejected=(*status.rejected, status.stable.name))
    result = start_attempt(spec, leaving, target, seen)
    return replace(result, status=replace(result.status, going_back=True))


def prepare_candidate(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A candidate gets traffic once it is ready and has metrics. A late one is rolled back."""
    if status.phase is not Phase.PREPARING:
        return None
    assert status.candidate is not None
    name = status.candidate.name
    if name in seen.serving.ready:
        is_immediate = spec.strategy.type is StrategyType.IMMEDIATE
        if status.going_back or is_immediate or is_correction(status, seen):
            return start_promotion(status, seen.now)
        if unseen := find_missing_sources(spec, seen.windows):
            return stay(status, format_missing_sources(status.candidate, unseen))
        return advance(spec, status, seen.now, to=0)
    waited = seen.now - status.since if status.since else spec.progress_deadline * 0
    if waited > spec.progress_deadline:
        late = _format_late_start(spec, name, seen)
        cause = Message("CandidateNotReady", f"{name} was {late}", revision=name, detail=late)
        return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)
    return stay(status, _format_waiting(name))


def format_missing_sources(candidate: Revision, errors: dict[str, str]) -> Message:
    """Describe the gates whose sources must be available before the candidate gets traffic."""
    listed = "; ".join(f"{gate}: {error}" for gate, error in errors.items())
    text = f"Waiting for metrics before sending traffic to {candidate.name}: {listed}"
    if candidate.is_external:
        text = f"Waiting for the ledger before evaluating {format_model(candidate.uri)}"
    return Message(
        "WaitingForMetricsSource",
        text,
        revision=candidate.name,
        gates=tuple(errors),
        detail=tuple(errors.values()),
    )
