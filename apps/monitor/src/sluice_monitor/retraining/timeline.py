"""Describes runs for the incident timeline, the monitor status and notifications."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from sluice_core.api.incident import TimelineEntry
from sluice_core.api.trainingrun import TrainingState
from sluice_core.text import format_time

from sluice_monitor.retraining import policy
from sluice_monitor.retraining.policy import Observation
from sluice_monitor.retraining.runs import Run

_FAILURES: Final = {
    TrainingState.FAILED: "failed",
    TrainingState.REFUSED: "was refused",
    TrainingState.INTERRUPTED: "was interrupted",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """A reason why retraining has not produced a model."""

    reason: str
    occasion: str
    """Equal for as long as the failure is the same one."""
    at: datetime | None
    message: str
    run: str = ""


def list_failures(seen: Observation, unreadable: str) -> Iterator[Failure]:
    """Yield the current failures. `unreadable` is why the project's inputs cannot be read."""
    ended = [run for run in seen.started if run.status.finished_at][-1:]
    for run in ended:
        if result := _FAILURES.get(run.status.state):
            yield Failure(
                reason=run.status.state,
                occasion=run.name,
                at=run.status.finished_at,
                message=f"Run {run.name} {result}: {run.status.message}",
                run=run.name,
            )
    if policy.is_exhausted(seen) and not policy.has_promoted_run(seen):
        last = policy.list_incident_runs(seen)[-1]
        yield Failure(
            reason="RetrainingExhausted",
            occasion=seen.incident_name,
            at=last.settled_at,
            message=format_exhausted(seen),
            run=last.name,
        )
    if unreadable:
        yield Failure(
            reason="InputsUnreadable",
            occasion=" ".join((seen.incident_name, *(run.name for run in ended))),
            at=seen.now,
            message=f"Cannot retrain: {unreadable}",
        )


def build_entries(seen: Observation, blocker: str) -> Iterator[TimelineEntry]:
    """Yield the retraining entries of the open incident. Rebuilding gives equal entries.

    Args:
        seen: The deployment.
        blocker: Why the incident gets no run although it needs one.
    """
    if seen.incident is None:
        return
    runs = [run for run in seen.started if run.status.incident == seen.incident_name]
    for run in runs:
        yield from _build_run_entries(run)
    if policy.is_exhausted(seen):
        at = policy.list_incident_runs(seen)[-1].settled_at
        yield TimelineEntry(at=at, reason="RetrainingExhausted", message=format_exhausted(seen))
    elif blocker and policy.find_alarm(seen):
        at = seen.incident.status.opened_at
        if runs:
            at = runs[-1].settled_at or runs[-1].status.finished_at
        yield TimelineEntry(at=at, reason="RetrainingBlocked", message=f"No run: {blocker}")


def _build_run_entries(run: Run) -> Iterator[TimelineEntry]:
    spec, status = run.spec, run.status
    if status.log:
        cause = ": ".join(filter(None, (spec.cause, spec.reason)))
        yield TimelineEntry(
            at=status.started_at,
            by=spec.by,
            reason="TrainingStarted",
            message=f"Run {run.name} started ({cause})",
        )
    if status.finished_at:
        yield TimelineEntry(
            at=status.finished_at,
            reason=f"Training{status.state}",
            message=f"Run {run.name}: {status.message}",
        )
    if status.verdict:
        yield TimelineEntry(
            at=status.verdict_at,
            reason=status.verdict,
            message=f"{status.model} from run {run.name}: {status.verdict_message}",
        )


def format_exhausted(seen: Observation) -> str:
    """Return the message that retraining is exhausted and a user must intervene."""
    return (
        f"Incident {seen.incident_name} has reached maxRunsPerIncident"
        f" ({seen.retraining.max_runs_per_incident}) without a promoted model; see"
        f" `sluice retrain {seen.name} --list`"
    )


def format_idle(seen: Observation) -> str:
    """Describe the last run and the next one, while none is due."""
    parts = ["No run is due"]
    if seen.started:
        parts.append(f"the last one, {seen.started[-1].name}, ended as {seen.started[-1].outcome}")
    if time := policy.find_scheduled_time(seen):
        parts.append(f"the next is scheduled for {format_time(time)}")
    elif seen.retraining.schedule:
        parts.append("spec.retraining.schedule never matches a date: correct it")
    return "; ".join(parts)
