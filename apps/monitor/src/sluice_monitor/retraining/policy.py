"""Decides when a run is requested and when it may start. TrainingRuns are the only state."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from itertools import takewhile
from typing import Final

from sluice_components.errors import ProjectError
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import Signal
from sluice_core.api.retraining import AUTO_SCHEDULE, Retraining, Trigger
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.api.trainingrun import Cause, Fingerprints, TrainingRunSpec, TrainingState
from sluice_core.backtest import PROBATION, RefitResult
from sluice_core.phase import Outcome, Phase
from sluice_core.text import format_time
from sluice_pipelines.kubeflow.cron import find_next_time

from sluice_monitor.retraining.runs import (
    ACTIVE_STATES,
    UNPROVEN,
    Run,
    find_version,
    has_undecided_model,
    is_replaceable,
)

LONGEST_PAUSE: Final = timedelta(days=7)
"""The maximum backoff, unless `minInterval` is longer."""
UNPROVEN_LIMIT: Final = timedelta(days=30)
"""How long automatic runs leave an Unproven candidate to collect labels. Unlike an Inconclusive
one, it has not used up a `maxDuration`."""
OUTDATED_AFTER: Final = timedelta(days=7)
"""A shadow that was trained this long before a decay was found may be replaced."""
MAX_INTERRUPTIONS: Final = 3
"""The number of interrupted runs after which the same inputs are not retried."""
KEPT_SKIPPED: Final = 5
AUTO_DAYS: Final = 7
"""The interval of `schedule: auto`, unless the last run was promoted and recommends another."""
_SIGNALS: Final = {
    Trigger.DECAY: {Signal.DECAY, Signal.LABEL_SHIFT, Signal.KPI_DECLINE},
    Trigger.DRIFT: {Signal.INPUT_DRIFT, Signal.ANSWER_DRIFT, Signal.REFUSED_ROWS},
}
_ALARMS: Final = frozenset({Cause.DECAY, Cause.DRIFT})
_INPUTS: Final = {
    Trigger.NEW_PARAMETERS: "parameters",
    Trigger.NEW_CODE: "code",
    Trigger.NEW_PACKAGES: "packages",
    Trigger.NEW_DATA: "data",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """The inputs of the policy for one deployment."""

    name: str
    retraining: Retraining
    rollout: ModelDeploymentStatus
    generation: int
    is_suspended: bool
    created_at: datetime
    runs: Sequence[Run]
    """The runs of the deployment, oldest first."""
    incident: Incident | None
    now: datetime
    maturity: timedelta = timedelta(0)
    """How long the gates wait for a label."""

    @property
    def is_new(self) -> bool:
        """Whether the first runs that can see labels of the deployment are still to come."""
        return self.now < self.created_at + self.maturity + 2 * timedelta(days=AUTO_DAYS)

    @property
    def started(self) -> list[Run]:
        """The runs that were started, oldest first."""
        return [run for run in self.runs if run.status.started_at]

    @property
    def incident_name(self) -> str:
        """Return the name of the open incident, or "" if there is none."""
        return self.incident.metadata.name if self.incident else ""


def find_wait(seen: Observation, run: Run | None = None) -> str:
    """Return why a run (by default a new automatic one) must wait, or "" if it can start."""
    if reason := _find_other_run(seen, run) or find_deployment_wait(seen):
        return reason
    if run is None or run.spec.cause is not Cause.MANUAL:
        return _find_unproven_wait(seen) or _find_pause(seen) or _find_interval(seen)
    return "" if run.spec.force else _find_interval(seen)


def find_deployment_wait(seen: Observation) -> str:
    """Return why the deployment cannot accept a new model now, or "" if it can."""
    if seen.is_suspended:
        return "the deployment is suspended or being deleted"
    if seen.retraining.suspend:
        return "spec.retraining.suspend is set"
    if seen.rollout.observed_generation < seen.generation:
        return "the operator has not processed the deployment's latest spec yet"
    if not (is_replaceable(seen.rollout, is_new=seen.is_new) or _find_outdated_run(seen)):
        return f"a rollout is in progress{_describe_pause(seen)}"
    return ""


def _find_outdated_run(seen: Observation) -> Run | None:
    """Return the run whose model is still a shadow, although it predates a decay or a new proof.

    With late labels, a shadow can take months. It would then pass on predictions from before the
    decay, and close the incident without having learned the change.
    """
    candidate = find_version(seen.rollout, seen.rollout.candidate)
    run = next((run for run in reversed(seen.started) if run.status.model == candidate), None)
    if seen.rollout.phase != Phase.SHADOWING or not (trained_at := run and run.status.started_at):
        return None
    is_unproven = seen.rollout.backtest and seen.rollout.backtest.refit == RefitResult.UNPROVEN
    since, wait = seen.rollout.refits_withdrawn_at, PROBATION + seen.maturity + timedelta(days=1)
    if is_unproven and since and trained_at < since + wait <= seen.now:
        return run
    if seen.incident is None or find_alarm(seen) is not Cause.DECAY:
        return None
    status = seen.incident.status
    alarms = (one.at for one in status.timeline if one.reason in _SIGNALS[Trigger.DECAY])
    found_at = next(alarms, status.opened_at)
    age = timedelta(hours=1) if is_unproven else OUTDATED_AFTER
    return run if found_at and found_at - trained_at >= age else None


def _find_other_run(seen: Observation, run: Run | None) -> str:
    for other in seen.runs:
        if other.status.state in ACTIVE_STATES and (run is None or other.name != run.name):
            return f"run {other.name} is training"
        is_open = other.status.state is TrainingState.SUCCEEDED and not other.status.verdict
        is_open = is_open and other is not _find_outdated_run(seen)
        if is_open and not has_undecided_model(other.status, seen.rollout, is_new=seen.is_new):
            text = f"the rollout of {other.status.model} from run {other.name} has not ended"
            return f"{text}{_describe_pause(seen)}"
    return ""


def _describe_pause(seen: Observation) -> str:
    """Return a clause for a pause that may block retraining until a user acts."""
    if (pause := seen.rollout.pause) is None:
        return ""
    command = f"`sluice rollout get {seen.name}`"
    return f"; it is paused ({pause.reason}), and {command} shows how to continue"


def _find_interval(seen: Observation) -> str:
    last = seen.started[-1].status.started_at if seen.started else None
    if last is None or seen.now >= (end := last + seen.retraining.min_interval):
        return ""
    return (
        f"minInterval allows the next run at {format_time(end)};"
        f" `sluice retrain {seen.name} --force` starts one now"
    )


def _find_unproven_wait(seen: Observation) -> str:
    pause = seen.rollout.pause
    if pause is None or pause.reason != UNPROVEN or pause.since is None:
        return ""
    if seen.now >= (end := pause.since + UNPROVEN_LIMIT):
        return ""
    return (
        f"the candidate has until {format_time(end)} to be proven safe;"
        f" `sluice retrain {seen.name}` trains a replacement earlier"
    )


def _find_pause(seen: Observation) -> str:
    streak = list(takewhile(lambda run: run.outcome != Outcome.PROMOTED, reversed(seen.started)))
    if not streak:
        return ""
    since, result = streak[0].settled_at, f"ended as {streak[0].outcome}"
    if since is None and seen.rollout.pause:
        since, result = seen.rollout.pause.since, "has an undecided candidate"
    if since is None:
        return ""
    pause = seen.retraining.min_interval
    for _ in streak[1:]:
        pause = max(pause, min(2 * pause, LONGEST_PAUSE))
    if seen.now >= (end := since + pause):
        return ""
    return f"run {streak[0].name} {result}, so automatic runs are paused until {format_time(end)}"


def find_skip(seen: Observation, spec: TrainingRunSpec) -> str:
    """Return why a requested run should be skipped, or "" if it should start."""
    if spec.cause is Cause.MANUAL:
        return ""
    if spec.cause is Cause.BASELINE:
        return "this run only records a baseline for detecting changed inputs"
    if spec.cause in _ALARMS and (spec.incident != seen.incident_name or not find_alarm(seen)):
        return f"incident {spec.incident} no longer needs retraining"
    return _find_repeat(seen, spec.fingerprints) if spec.fingerprints else ""


def _find_repeat(seen: Observation, inputs: Fingerprints) -> str:
    """Return why training on these inputs would repeat an earlier run, or "".

    Inputs that produced a good model are retried only after another model has replaced it.
    """
    replaced = {run.name for run in [run for run in seen.started if run.is_in_charge][:-1]}
    same = [
        run
        for run in seen.started
        if inputs in (run.spec.fingerprints, run.status.fingerprints) and run.name not in replaced
    ]
    are_interrupted = all(run.status.state is TrainingState.INTERRUPTED for run in same)
    if are_interrupted and len(same) < MAX_INTERRUPTIONS:
        return ""
    return (
        f"data, code, packages and parameters are those of run {same[-1].name}"
        f" ({same[-1].outcome}); change one of them, or run `sluice retrain {seen.name}`"
    )


def find_alarm(seen: Observation) -> Cause | None:
    """Return the cause for which the open incident needs a run, if any."""
    incident, stable = seen.incident, seen.rollout.stable
    if incident is None or stable is None or incident.spec.revision != stable.name:
        return None
    if incident.status.quiet_since or _has_reached_cap(seen):
        return None
    for trigger, signals in _SIGNALS.items():
        if trigger in seen.retraining.triggers and signals.intersection(incident.status.signals):
            return Cause(trigger)
    return None


def list_incident_runs(seen: Observation) -> list[Run]:
    """Return the runs that the open incident has started."""
    alarmed = (run for run in seen.started if run.spec.cause in _ALARMS)
    return [run for run in alarmed if seen.incident and run.spec.incident == seen.incident_name]


def _has_reached_cap(seen: Observation) -> bool:
    return len(list_incident_runs(seen)) >= seen.retraining.max_runs_per_incident


def is_exhausted(seen: Observation) -> bool:
    """Return whether the open incident has used all its runs without a promotion."""
    runs = list_incident_runs(seen)
    return _has_reached_cap(seen) and all(
        run.settled_at and run.outcome != Outcome.PROMOTED for run in runs
    )


def has_promoted_run(seen: Observation) -> bool:
    """Return whether any run led to a promotion during the open incident."""
    runs = (run for run in seen.started if run.status.incident == seen.incident_name)
    return any(run.outcome == Outcome.PROMOTED for run in runs)


def find_scheduled_time(seen: Observation) -> datetime | None:
    """Return the first scheduled time that no run has covered, if any."""
    if seen.retraining.schedule is None:
        return None
    served = (
        run.status.started_at or run.status.finished_at
        for run in seen.runs
        if run.status.started_at or run.spec.cause is Cause.SCHEDULE
    )
    last = max(filter(None, served), default=seen.created_at)
    if seen.retraining.schedule != AUTO_SCHEDULE:
        return _find_next(seen.retraining.schedule, last)
    days = (last - seen.created_at).days + _choose_days(seen.started)
    return seen.created_at + timedelta(days=days)  # whole days keep the time of day


def _choose_days(started: Sequence[Run]) -> int:
    """Return the interval of `schedule: auto`. A broken run must not postpone the next model.

    Most faults of a table are gone the next day, so a failed or doubtful run is repeated once.
    """
    if not started or started[-1].is_in_charge:
        return next((run.status.every_days for run in started[-1:]), 0) or AUTO_DAYS
    is_first = all(run.is_in_charge for run in started[-2:-1])
    return 1 if is_first and not started[-1].status.verdict else AUTO_DAYS


@lru_cache(maxsize=4096)
def _find_next(schedule: str, after: datetime) -> datetime | None:
    try:
        return find_next_time(schedule, after.astimezone(UTC))
    except ProjectError:  # a reversed range matches no time
        return None


def find_due_time(seen: Observation) -> datetime | None:
    """Return the scheduled time that is due, if any."""
    time = find_scheduled_time(seen)
    return time if time and time <= seen.now else None


def needs_fingerprints(seen: Observation) -> bool:
    """Return whether a run could be requested now, depending on the inputs."""
    return bool(_list_watched(seen) or find_alarm(seen) or find_due_time(seen))


def _list_watched(seen: Observation) -> list[Trigger]:
    return [trigger for trigger in _INPUTS if trigger in seen.retraining.triggers]


def propose_run(seen: Observation, inputs: Fingerprints) -> TrainingRunSpec | str:
    """Return the automatic run to request, why a trigger gets none, or "" if none fired.

    A scheduled run is requested even if it will be skipped, because its record marks the scheduled
    time as covered.
    """
    repeat, alarm, due = _find_repeat(seen, inputs), find_alarm(seen), find_due_time(seen)
    change = _find_change(seen, inputs)
    if alarm and seen.incident and not repeat:
        cause, reason = alarm, seen.incident.status.summary
    elif due:
        cause, reason = Cause.SCHEDULE, f"due at {format_time(due)}"
    elif change and not repeat:
        cause, reason = change
    else:
        return repeat if alarm or change else ""
    return TrainingRunSpec(
        deployment=seen.name,
        cause=cause,
        reason=reason,
        incident=seen.incident_name,
        fingerprints=inputs,
    )


def _find_change(seen: Observation, inputs: Fingerprints) -> tuple[Cause, str] | None:
    watched = _list_watched(seen)
    baselines = [run for run in seen.runs if run.spec.cause is Cause.BASELINE]
    tried = [run for run in seen.started if run.status.state is not TrainingState.INTERRUPTED]
    last = next((run for run in reversed([*baselines, *tried]) if run.fingerprints), None)
    if last is None:
        return (Cause.BASELINE, "") if watched else None
    changed = [
        trigger
        for trigger in watched
        if getattr(inputs, _INPUTS[trigger]) != getattr(last.fingerprints, _INPUTS[trigger])
    ]
    names = ", ".join(_INPUTS[trigger] for trigger in changed)
    if changed:
        return Cause(changed[0]), f"{names} changed since run {last.name}"
    assert last.fingerprints
    added = (inputs.records or 0) - (last.fingerprints.records or 0)
    if Trigger.NEW_DATA in watched and added >= (seen.retraining.min_new_records or 1):
        return Cause.NEW_DATA, f"new records since run {last.name}: {added:,}"
    return None


def list_waiting(runs: Sequence[Run]) -> list[Run]:
    """Return the requested runs that have not started, in order of priority."""
    states = {TrainingState.PENDING, TrainingState.STARTING}
    return sorted(
        (run for run in runs if run.status.state in states),
        key=lambda run: (
            run.spec.cause is not Cause.MANUAL,
            not run.spec.force,
            run.body["metadata"]["creationTimestamp"],
            run.name,
        ),
    )


def list_expired(seen: Observation) -> list[Run]:
    """Return the runs to delete. Skipped runs never displace runs that were started."""
    skipped = [run for run in seen.runs if run.status.state is TrainingState.SKIPPED]
    last_by_cause = {run.spec.cause: run for run in skipped}
    needed = {run.name for run in (*last_by_cause.values(), *list_incident_runs(seen))}
    old = (*seen.started[: -seen.retraining.history_limit], *skipped[:-KEPT_SKIPPED])
    return [run for run in old if run.name not in needed]
