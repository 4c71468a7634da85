"""When an incident opens, what goes into its record, and when it closes. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from sluice_operator.api.incident import (
    MAX_CAUSES,
    MAX_ENTRIES,
    MAX_EVIDENCE,
    Cause,
    Incident,
    IncidentState,
    IncidentStatus,
    IncidentVerb,
    TimelineEntry,
)
from sluice_operator.api.modelmonitor import Signal
from sluice_operator.text import format_message

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment

WARNING, INFO = "warning", "info"
MAX_QUIET: Final = timedelta(days=1)
"""An incident closes after half of its length without an alarm, but after this at the latest."""
MAX_RELAPSE: Final = timedelta(days=8)
"""If its alarm came back within this time after the last one, it waits for twice that pause."""
REOPENING_GROWTH: Final = 2
"""Times its size at which a cause that was dismissed opens an incident again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """All that an incident goes by."""

    deployment: Deployment
    found: Assessment
    now: datetime
    retraining: tuple[TimelineEntry, ...] = ()


def should_open(latest: Incident | None, seen: Observation) -> bool:
    """Whether there is an alarm that no incident covers, and that no person has dismissed."""
    if latest and latest.status.state is not IncidentState.CLOSED:
        return False
    dismissed = {}
    if latest and latest.spec.revision == seen.deployment.stable.name:
        dismissed = {(one.signal, one.name): one.size for one in latest.status.dismissed}
    return any(
        cause.size > REOPENING_GROWTH * dismissed.get((cause.signal, cause.name), -1)
        for cause in _list_causes(seen.found)
    )


def advance(incident: Incident, previous: Incident | None, seen: Observation) -> IncidentStatus:
    """The next status of the latest incident; that of a new one is empty so far."""
    status, deployment, revision = incident.status, seen.deployment, incident.spec.revision
    if status.state is IncidentState.CLOSED:
        return _take_actions(_drop_ended_dismissals(status, seen.found), incident, seen)
    opened = {"opened_at": status.opened_at or seen.now, "owner": deployment.spec.owner}
    known = {(entry.reason, entry.message) for entry in status.timeline}
    news = [entry for entry in seen.retraining if (entry.reason, entry.message) not in known]
    status = _record(status.model_copy(update=opened), news[: MAX_ENTRIES - len(status.timeline)])
    if not deployment.spec.enabled:
        status = _close(status, "Unwatched", "monitor.enabled was set to false", seen.now)
    elif revision == deployment.stable.name:
        status = _close_if_quiet(_take_alarms(status, seen), previous, seen)
    elif deployment.stable.name and revision != deployment.previous:
        message = f"{deployment.stable.uri} was promoted and has taken over from {revision}"
        status = _close(status, "Replaced", message, seen.now)
    return _take_actions(status, incident, seen)


def _take_alarms(status: IncidentStatus, seen: Observation) -> IncidentStatus:
    """Record signals and columns that are new; an incident that gets worse is open again."""
    found = seen.found
    if not found.alarms:
        return status
    known = {column.name for column in status.evidence}
    columns = [
        one for one in (*found.inputs, *found.answers) if one.alarm and one.name not in known
    ]
    columns = columns[: MAX_EVIDENCE - len(status.evidence)]
    news = [
        one
        for one in found.alarms
        if one.signal not in status.signals or any(column.name in one.causes for column in columns)
    ]
    changes: dict[str, object] = {
        "signals": tuple(dict.fromkeys([*status.signals, *(one.signal.value for one in news)])),
        "evidence": (*status.evidence, *columns),
    }
    worst = found.alarms[0]
    severity = INFO if worst.is_minor else WARNING
    if status.severity not in {severity, WARNING}:
        summary = format_message(worst.message)
        changes |= {"severity": severity, "summary": summary, "state": IncidentState.OPEN}
        news = [worst, *(one for one in news if one is not worst)]
    entries = [
        TimelineEntry(at=seen.now, reason=one.signal, message=format_message(one.message))
        for one in news
    ]
    return _record(IncidentStatus.model_validate(dict(status) | changes), entries)


def _close_if_quiet(
    status: IncidentStatus, previous: Incident | None, seen: Observation
) -> IncidentStatus:
    """Only data end an alarm, never their absence. Age alone keeps no warning open."""
    signals = set(status.signals) - ({Signal.STALE} if status.severity == WARNING else set())
    if any(one.alarm is not False for one in seen.found.findings if one.signal in signals):
        return status.model_copy(update={"quiet_since": None})
    since, opened = min(status.quiet_since or seen.now, seen.now), status.opened_at or seen.now
    needed = min((since - opened) / 2, MAX_QUIET)
    last_ended = previous.status.quiet_since if previous else None
    if last_ended and opened - last_ended <= MAX_RELAPSE:
        needed = max(needed, 2 * (opened - last_ended))
    status = status.model_copy(update={"quiet_since": since})
    if seen.now - since < needed:
        return status
    return _close(status, "Recovered", f"No alarm since {since:%Y-%m-%d %H:%M} UTC", seen.now)


def _take_actions(status: IncidentStatus, incident: Incident, seen: Observation) -> IncidentStatus:
    for action in incident.spec.actions[status.actions_seen :]:
        entry = TimelineEntry(at=seen.now, by=action.by, reason=action.verb, message=action.reason)
        status = _record(status, [entry]).model_copy(
            update={"actions_seen": status.actions_seen + 1}
        )
        if status.state is IncidentState.CLOSED:
            continue
        if action.verb is IncidentVerb.ACKNOWLEDGE:
            status = status.model_copy(update={"state": IncidentState.ACKNOWLEDGED})
        elif action.verb is IncidentVerb.CLOSE:
            status = _close(status, "Dismissed", f"Closed by {action.by}", seen.now)
            causes = tuple(_list_causes(seen.found))[:MAX_CAUSES]
            status = status.model_copy(update={"dismissed": causes})
    return status


def _drop_ended_dismissals(status: IncidentStatus, found: Assessment) -> IncidentStatus:
    """What ends and comes back is news again."""
    unknown = {one.signal for one in found.findings if one.alarm is None}
    lasting = {(cause.signal, cause.name) for cause in _list_causes(found)}
    kept = (c for c in status.dismissed if c.signal in unknown or (c.signal, c.name) in lasting)
    return status.model_copy(update={"dismissed": tuple(kept)})


def _list_causes(found: Assessment) -> Iterator[Cause]:
    for alarm in found.alarms:
        for name, size in (alarm.causes or {"": 1}).items():
            yield Cause(signal=alarm.signal, name=name, size=abs(size))


def _close(status: IncidentStatus, resolution: str, message: str, now: datetime) -> IncidentStatus:
    closed = {"state": IncidentState.CLOSED, "closed_at": now, "resolution": resolution}
    entry = TimelineEntry(at=now, reason=resolution, message=message)
    return _record(status.model_copy(update=closed), [entry])


def _record(status: IncidentStatus, entries: Sequence[TimelineEntry]) -> IncidentStatus:
    """A timeline that is too long keeps its beginning and its end."""
    timeline, half = (*status.timeline, *entries), MAX_ENTRIES // 2
    return status.model_copy(update={"timeline": timeline[:half] + timeline[half:][-half:]})
