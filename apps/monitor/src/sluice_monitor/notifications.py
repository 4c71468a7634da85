"""Lists the events of incidents and retraining that the operator sends to receivers.

The monitor has no access to the receivers. It records each event once in the ModelMonitor's status,
with an ID that is the same for every monitor and after a restart.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from typing import Final
from uuid import NAMESPACE_URL, uuid5

from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import MAX_EVENTS, MonitorEvent, MonitorEventType
from sluice_core.text import format_message

from sluice_monitor.deployment import Deployment
from sluice_monitor.retraining.timeline import Failure

MAX_AGE: Final = timedelta(days=1)
"""Older events are not added, so that an upgrade or a restore does not report the past."""
MAX_FINDING: Final = 2800
"""Characters of an incident's description. Slack rejects a text of more than 3,000."""


def update_events(
    known: tuple[MonitorEvent, ...],
    deployment: Deployment,
    incidents: Iterable[Incident],
    failures: Iterable[Failure],
    now: datetime,
) -> tuple[MonitorEvent, ...]:
    """Return the known events and the new ones, newest first."""
    found = [event for incident in incidents for event in _describe_incident(deployment, incident)]
    found += (_describe_failure(deployment, one) for one in failures)
    ids, current = {one.id for one in known}, {one.id for one in found}
    new = [one for one in found if one.id not in ids and now - (one.time or now) <= MAX_AGE]
    events = (*reversed(sorted(new, key=lambda one: one.time or now)), *known)  # reverses ties too
    # An event that is still found must stay, or the next pass would add it again.
    kept = sorted(events, key=lambda one: one.id not in current)[:MAX_EVENTS]
    return tuple(one for one in events if one in kept)


def _describe_incident(deployment: Deployment, incident: Incident) -> Iterator[MonitorEvent]:
    """Yield the events of a warning. An incident of the severity `info` needs no user."""
    name, status = incident.metadata.name, incident.status
    if status.warned_at is None:
        return

    def build(kind: MonitorEventType, at: datetime, reason: str, message: str) -> MonitorEvent:
        return MonitorEvent(
            id=_create_id(deployment, name, kind, at.timestamp()),
            type=kind,
            time=at,
            subject=name,
            revision=incident.spec.revision,
            model=status.model,
            reason=reason,
            message=message,
        )

    opened = MonitorEventType.INCIDENT_OPENED
    finding = " ".join(map(format_message, (f"{status.summary.rstrip('.')}.", *status.diagnosis)))
    message = f"{finding[:MAX_FINDING]} See `sluice incidents get {name}`"
    signals = (one.reason for one in status.timeline if one.at == status.warned_at)
    signal = next((one for one in signals if one in status.signals), "")
    yield build(opened, status.warned_at, signal, message)
    if status.decay_joined_at and status.decay_joined_at > status.warned_at:
        yield build(MonitorEventType.INCIDENT_WORSENED, status.decay_joined_at, "Decay", message)
    if status.closed_at:
        ends = (one.message for one in reversed(status.timeline) if one.reason == status.resolution)
        closed = MonitorEventType.INCIDENT_CLOSED
        yield build(closed, status.closed_at, status.resolution, format_message(next(ends, "")))


def _describe_failure(deployment: Deployment, failure: Failure) -> MonitorEvent:
    return MonitorEvent(
        id=_create_id(deployment, failure.reason, failure.occasion),
        type=MonitorEventType.TRAINING_FAILED,
        time=failure.at,
        subject=failure.run,
        revision=deployment.stable.name,
        model=deployment.model,
        reason=failure.reason,
        message=format_message(failure.message),
    )


def _create_id(deployment: Deployment, *parts: object) -> str:
    return f"msg_{uuid5(NAMESPACE_URL, '/'.join(map(str, (deployment.uid, *parts)))).hex}"
