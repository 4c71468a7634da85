"""Rules that run the steps: set traffic, wait for the router, for verdicts and for approval."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from types import MappingProxyType

from sluice_core.api.scalars import format_with_days
from sluice_core.api.v1alpha1 import OnInconclusive, OnNoData, OnTimeout, Spec, Step
from sluice_core.backtest import WAITING
from sluice_core.message import Message
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Observation, ServingStatus
from sluice_judge.pairs.review_sample import describe_need

from sluice_operator.rollout.concerns import find_holding_gates, find_open_gates
from sluice_operator.rollout.gates import (
    find_time_limit,
    format_unproven,
)
from sluice_operator.rollout.reviews import find_requesting_gate
from sluice_operator.rollout.rules.promotion import start_promotion
from sluice_operator.rollout.rules.result import (
    RuleResult,
    enter_phase,
    format_time_left,
    pause_rollout,
    start_rollback,
    stay,
    with_event,
)
from sluice_operator.rollout.status import PauseReason, Status
from sluice_operator.rollout.step_conditions import (
    choose_timeout_action,
    find_final_backtest,
    find_next_step,
    is_step_done,
)
from sluice_operator.rollout.users import reset_step_safety

DRIFT_LIMIT = timedelta(seconds=90)
"""How long the routes may differ from the desired ones before the rollout pauses (three tries of 30
s). Each pass reapplies them. While replicas are starting, the limit is `spec.progressDeadline`,
because Seldon Core 1 waits for them before it moves traffic.
"""


def advance(spec: Spec, status: Status, now: datetime, to: int) -> RuleResult:
    """Propose to enter step `to`, or to start the promotion if no step is left."""
    is_last = to >= len(spec.strategy.plan)
    result = start_promotion(status, now) if is_last else _enter_step(spec, status, now, to)
    return replace(result, origin=status)


def format_unproven_objectives(spec: Spec, weight: int, gates: tuple[str, ...]) -> Message:
    """Describe the Objectives that forbid a weight."""
    held = f"shift {weight}% of the traffic until these Objective gates"
    if spec.is_external:
        held = "recommend the version until these gates"
    text = f"Cannot {held} are proven safe: {', '.join(gates)}"
    return Message("Unproven", text, weight=weight, gates=gates)


def _enter_step(spec: Spec, status: Status, now: datetime, to: int) -> RuleResult:
    step = spec.strategy.plan[to]
    weight = step.set_weight or status.weight
    mirror = status.mirror if step.mirror is None else step.mirror.percent
    if step.set_weight is not None:  # no router can send the same request to a revision twice
        mirror = 0
    elif step.mirror and status.progress:  # an edit can return the rollout to its shadow
        weight = 0
    going = replace(
        enter_phase(status, Phase.SHADOWING if mirror and not weight else Phase.PROGRESSING, now),
        step=to,
        step_since=None,
        weight=weight,
        mirror=mirror,
        peak_weight=max(status.peak_weight, weight),
        pause=None,
        drift_since=None,
        blind_since=None,
    )
    steps = len(spec.strategy.plan)
    title = Message(
        "StepStarted",
        f"Step {to + 1} of {steps}: {step.title}",
        step=to + 1,
        steps=steps,
        name=step.name,
        kind=step.kinds[0],
        percent=step.mirror.percent if step.mirror else step.set_weight,
    )
    return with_event(_reset_safety(going, step), now, "StepStarted", title)


def _reset_safety(status: Status, step: Step) -> Status:
    """Require a new proof of safety in each analysis. Harm accumulates over the attempt."""
    if step.analysis is None:
        return status
    restarted = {
        name: reset_step_safety(status.gates[name])
        for name in step.analysis.gates
        if name in status.gates
    }
    return replace(status, gates={**status.gates, **restarted})


def wait_for_router(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A step starts only after the router reports the desired traffic."""
    if not status.on_trial:
        return None
    if status.drift_since is None and not status.is_withheld:
        return None
    if is_routing_stalled(spec, status, seen.serving, seen.now):
        error = seen.serving.error or seen.serving.route_error
        text = (
            "The router has not applied the desired traffic split:"
            f" {error or 'it reports different routes'}"
        )
        if spec.is_external:
            text = f"Waiting for complete logs: {error}"
        message = Message("TrafficDrift", text, detail=error)
        return pause_rollout(status, seen.now, PauseReason.TRAFFIC_DRIFT, message)
    text = (
        f"Waiting for the router to confirm the traffic split ({status.weight}% to the candidate)"
    )
    if spec.is_external:
        text = "Waiting for complete logs"
    return stay(status, Message("WaitingForRouter", text, weight=status.weight))


def is_routing_stalled(spec: Spec, status: Status, serving: ServingStatus, now: datetime) -> bool:
    """Return whether the routes have differed from the desired ones for too long."""
    if status.drift_since is None:
        return False
    asked = {one.name for one in (status.stable, status.candidate) if one is not None}
    asked |= status.routing.routes.mirror.keys()
    starting = asked & serving.ready & serving.waiting.keys()
    limit = max(DRIFT_LIMIT, spec.progress_deadline) if starting else DRIFT_LIMIT
    return now - status.drift_since > limit


def wait_for_metrics(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """Missing metrics neither pass nor fail a gate. The step waits, subject to `onNoData`."""
    if not status.on_trial or status.blind_since is None:
        return None
    blind = [
        (spec.gate(name), state)
        for name, state in status.gates.items()
        if state.blind_since and any(gate.name == name for gate in spec.gates)
    ]
    errors = tuple(state.error for _, state in blind)
    text = f"Waiting for metrics: {'; '.join(dict.fromkeys(errors))}"
    waiting = Message("WaitingForMetrics", text, detail=errors)
    if seen.now - status.blind_since <= spec.no_data_limit:
        return stay(status, waiting)
    for gate, state in blind:
        if gate.on_no_data is OnNoData.ROLLBACK:
            limit = spec.no_data_limit
            text = (
                f"Gate {gate.name} has had no metrics for {format_with_days(limit)}: {state.error}"
            )
            cause = Message(
                "MetricsTimeout",
                text,
                gate=gate.name,
                limit=limit.total_seconds(),
                detail=state.error,
            )
            return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)
    if any(gate.on_no_data is OnNoData.PAUSE for gate, _ in blind):
        message = Message(
            "NoMetrics",
            "A gate has had no metrics for longer than noDataLimit; see the gate's status for the"
            " cause",
        )
        return pause_rollout(status, seen.now, PauseReason.NO_METRICS, message)
    return stay(status, waiting)


def run_step(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """The current step of the plan runs."""
    if status.phase not in {Phase.SHADOWING, Phase.PROGRESSING}:
        return None
    if status.step >= len(spec.strategy.plan):
        return advance(spec, status, seen.now, to=status.step)
    if status.step_since is None:
        status = replace(status, step_since=seen.now)
    step = spec.strategy.plan[status.step]
    if is_step_done(spec, status, step, seen.now):
        return advance(spec, status, seen.now, to=find_next_step(spec, status))
    return _RUNNERS[step.kinds[0]](spec, status, step, seen.now)


def _run_pause(spec: Spec, status: Status, step: Step, now: datetime) -> RuleResult:
    assert step.pause is not None
    if step.pause.duration is None:
        text = "Paused by a step without a duration; continue with `sluice rollout resume`"
        message = Message("WaitingForResume", text)
        return pause_rollout(status, now, PauseReason.STEP, message)
    left = step.pause.duration - status.time_in_step(now)
    if left > timedelta(0):
        text = f"Pausing for another {format_time_left(left)}"
        return stay(status, Message("Pausing", text, seconds=left.total_seconds()))
    gates = format_unproven(status, find_holding_gates(spec, status))
    message = _format_timeout(gates, step.pause.duration)
    return pause_rollout(status, now, PauseReason.INCONCLUSIVE, message)


def _run_analysis(spec: Spec, status: Status, step: Step, now: datetime) -> RuleResult:
    analysis = step.analysis
    assert analysis is not None
    missing = find_open_gates(spec, status)
    spent = status.time_in_step(now)
    if not missing:
        left = analysis.min_duration - spent
        text = (
            f"Proven safe: {', '.join(analysis.gates)}; waiting another {format_time_left(left)}"
            " for the step's minDuration"
        )
        return stay(status, Message("WaitingForMinDuration", text, seconds=left.total_seconds()))
    gates, limit = format_unproven(status, missing), find_time_limit(spec, analysis)
    if spent < limit:
        left = limit - spent
        text = f"Waiting for a verdict from {gates}"
        if name := find_requesting_gate(spec, status):
            text += f"; to decide by review, {describe_need(status.gates[name].evidence.review)}"
        text += f"; {format_time_left(left)} left"
        message = Message("WaitingForGates", text, seconds=left.total_seconds(), detail=gates)
        return stay(status, message)
    action = choose_timeout_action(spec, status, analysis, missing)
    return _end_undecided(status, now, action, _format_timeout(gates, limit))


def _format_timeout(gates: str, limit: timedelta) -> Message:
    text = f"No verdict within {format_with_days(limit)} from {gates}"
    return Message("Inconclusive", text, limit=limit.total_seconds(), detail=gates)


def _run_backtest(spec: Spec, status: Status, step: Step, now: datetime) -> RuleResult:
    given, found = step.backtest, find_final_backtest(spec, status)
    assert given is not None
    command = f"`sluice rollout backtest {status.deployment} TABLE`"
    if found is None and (left := given.max_duration - status.time_in_step(now)) > timedelta(0):
        who = "the monitor" if spec.starts_backtests else command
        text = f"Waiting for a backtest from {who}; {format_time_left(left)} left"
        return stay(status, Message(WAITING, text, seconds=left.total_seconds()))
    late = f"No backtest within {format_with_days(given.max_duration)}; run {command}"
    message = found.message if found else Message("NoBacktest", late)
    return _end_undecided(status, now, given.on_inconclusive, message)


def _end_undecided(
    status: Status, now: datetime, action: OnInconclusive, message: str
) -> RuleResult:
    if action is OnInconclusive.ROLLBACK:
        return start_rollback(status, now, Outcome.ROLLED_BACK, message)
    return pause_rollout(status, now, PauseReason.INCONCLUSIVE, message)


def _run_approval(spec: Spec, status: Status, step: Step, now: datetime) -> RuleResult:
    approval = step.approval
    assert approval is not None
    if approval.timeout is None or status.time_in_step(now) < approval.timeout:
        text = "Waiting for approval; approve with `sluice rollout promote`"
        if holding := find_holding_gates(spec, status):
            text += f"; first check {format_unproven(status, holding)}"
        return stay(status, Message("WaitingForApproval", text))
    text = f"The rollout was not approved within {format_with_days(approval.timeout)}"
    message = Message("Unapproved", text, limit=approval.timeout.total_seconds())
    if approval.on_timeout is OnTimeout.ROLLBACK:
        return start_rollback(status, now, Outcome.ROLLED_BACK, message)
    return pause_rollout(status, now, PauseReason.UNAPPROVED, message)


_RUNNERS: Mapping[str, Callable[[Spec, Status, Step, datetime], RuleResult]] = MappingProxyType(
    {
        "pause": _run_pause,
        "analysis": _run_analysis,
        "approval": _run_approval,
        "backtest": _run_backtest,
    }
)
"""What each kind of step does until it is done. `run_preview` runs a preview."""
