"""Decides when an incident opens, what it records and when it closes. Performs no I/O."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from sluice_core.api.incident import (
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
from sluice_core.api.modelmonitor import Signal
from sluice_core.text import format_message

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.drift import judge_drifted_inputs
from sluice_monitor.earlier import EARLIER_CAUSE
from sluice_monitor.finding import Finding
from sluice_monitor.runbook import RUNBOOK, format_link
from sluice_monitor.wording import format_names

WARNING, INFO = "warning", "info"
MAX_QUIET: Final = timedelta(days=1)
"""An incident closes after half of its duration without an alarm, or after this at most."""
MAX_RELAPSE: Final = timedelta(days=8)
"""If an alarm recurs within this time, its incident needs twice that gap of quiet to close."""
_CONSEQUENCES: Final = {Signal.ANSWER_DRIFT, Signal.DECAY, Signal.LABEL_SHIFT, Signal.KPI_DECLINE}
"""Signals that can follow a change of the inputs, sometimes weeks later."""
_DRIFTS: Final = frozenset({Signal.INPUT_DRIFT, Signal.ANSWER_DRIFT})
_OF_DEPLOYMENT: Final = frozenset({Signal.OVERRIDE, Signal.SILENCE})
"""Signals that say nothing about the stable revision, and so outlast a promotion."""
_RECOVERED: Final = ". No longer in alarm: "
_MAX_HEADLINE: Final = 400
"""The characters of a summary that leave room for the names of what has recovered."""

ONSET: Final = timedelta(days=1)
"""Alarms that begin within this time belong to the same fault."""

SEPARATE: Final = timedelta(days=8)
"""Alarms that are further apart than this have separate faults. It includes a weekly upload."""
MIN_GROWTH: Final = 0.25
"""A size must also grow by this much, because small ones double at random."""
_OF_LABELS: Final = frozenset({Signal.DECAY, Signal.LABEL_SHIFT})
_OF_ALL_ROWS: Final = frozenset({"accuracy", "mae", "pinball", "custom-loss", "skill", "labels"})
"""The causes that concern the whole model, instead of one class or segment."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """The inputs that determine the next status of an incident."""

    deployment: Deployment
    found: Assessment
    now: datetime
    retraining: tuple[TimelineEntry, ...] = ()
    runbook: str = RUNBOOK
    """The runbook for a deployment that does not specify one."""


def list_uncovered(latest: Incident | None, seen: Observation) -> tuple[Finding, ...]:
    """Return the alarms that no open incident covers and that no user has dismissed."""
    if latest and latest.status.state is not IncidentState.CLOSED:
        return ()
    return _hide_known(seen.found, _list_dismissed(latest, seen.deployment.stable.name)).alarms


def _list_dismissed(incident: Incident | None, revision: str) -> tuple[Cause, ...]:
    """Return the dismissals that apply to a revision."""
    if incident is None:
        return ()
    is_same = incident.spec.revision == revision
    return tuple(c for c in incident.status.dismissed if is_same or c.signal in _OF_DEPLOYMENT)


def advance(incident: Incident, previous: Incident | None, seen: Observation) -> IncidentStatus:
    """Return the next status of an incident. A new incident has an empty status."""
    status = incident.status if incident.status.opened_at else _open(incident, previous, seen)
    if incident.spec.revision == seen.deployment.stable.name:
        status = status.model_copy(update={"dismissed": _drop_ended(status.dismissed, seen.found)})
        status = status.model_copy(update={"model": seen.deployment.model})
        seen = replace(seen, found=_hide_known(seen.found, status.dismissed))
    elif any(one.signal is Signal.SILENCE and one.is_over for one in seen.found.findings):
        others = tuple(one for one in status.dismissed if one.signal != Signal.SILENCE)
        status = status.model_copy(update={"dismissed": others})
    if status.state is not IncidentState.CLOSED:
        status = _follow(status, incident.spec.revision, previous, seen)
        section = next(iter(status.signals), "signals")
        link = format_link(seen.deployment.spec, seen.runbook, section)
        status = status.model_copy(update={"runbook": link})
    status = status.model_copy(update={"signal_names": ",".join(status.signals)})
    return _take_actions(status, incident, seen)


def settle(
    incident: Incident,
    seen: Observation,
    resolution: str = "Superseded",
    message: str = "The incident's status was lost, for example in a restore from backup",
) -> IncidentStatus:
    """Return the status of an earlier incident, closing it in this way if it is still open."""
    status = incident.status
    if not status.closed_at:
        status = _close(status, resolution, message, seen.now)
    return _take_actions(status, incident, seen)


def _open(incident: Incident, previous: Incident | None, seen: Observation) -> IncidentStatus:
    """Return the initial status. Dismissals carry over, and a superseding cause is first."""
    if previous is None or previous.spec.revision != incident.spec.revision:
        dismissed = _list_dismissed(previous, incident.spec.revision)
        return IncidentStatus(opened_at=seen.now, dismissed=dismissed)
    before = previous.status
    status = IncidentStatus(opened_at=seen.now, dismissed=before.dismissed)
    if before.resolution != "Superseded":
        return status
    news = _hide_known(seen.found, _merge_causes(*before.dismissed, *before.causes))
    return _take_alarms(status, replace(seen, found=news))


def _follow(
    status: IncidentStatus, revision: str, previous: Incident | None, seen: Observation
) -> IncidentStatus:
    deployment = seen.deployment
    known = {(entry.reason, entry.message) for entry in status.timeline}
    news = [entry for entry in seen.retraining if (entry.reason, entry.message) not in known]
    status = status.model_copy(update={"owner": deployment.spec.owner})
    status = _record(status, news[: MAX_ENTRIES - len(status.timeline)])
    if not deployment.spec.enabled and not seen.found.alarms:  # those of a policy remain
        return _close(status, "Unwatched", "monitor.enabled was set to false", seen.now)
    if status.severity == WARNING and _find_new_override(status, seen):
        message = "A new incident was opened for an emergency override, and has these alarms too"
        return _close(status, "Superseded", message, seen.now)
    if revision == deployment.previous or not deployment.stable.name:
        return _end_replaced_alarms(_take_alarms(status, seen), seen)
    if revision != deployment.stable.name and not _outlasts_promotion(status, seen):
        message = f"{deployment.stable.uri} was promoted and replaced {revision}"
        return _close(status, "Replaced", message, seen.now)
    if _has_new_fault(status, seen) or _has_further_decay(status, seen.found, seen.now):
        return _close(
            status, "Superseded", "A new incident was opened for a further change", seen.now
        )
    status = _take_ends(_take_alarms(status, seen), seen)
    return _close_if_quiet(_refresh_summary(status, seen.found), previous, seen)


def _find_new_override(status: IncidentStatus, seen: Observation) -> Finding | None:
    news = _hide_known(seen.found, _merge_causes(*status.dismissed, *status.causes)).alarms
    return next((one for one in news if one.signal is Signal.OVERRIDE), None)


def _outlasts_promotion(status: IncidentStatus, seen: Observation) -> bool:
    return {*status.signals, *(one.signal for one in seen.found.alarms)} <= _OF_DEPLOYMENT


def _has_new_fault(status: IncidentStatus, seen: Observation) -> bool:
    """Return whether a new fault needs its own incident, so an old warning cannot hide it.

    A minor incident is not superseded, because it alerts again when it becomes a warning.
    """
    if status.severity != WARNING or (_is_at_onset(status, seen) and not status.quiet_since):
        return False
    expected = {Signal.ANSWER_DRIFT} if status.quiet_since else _CONSEQUENCES
    news = _hide_known(seen.found, status.causes).alarms
    return any(not one.is_minor and one.signal not in expected for one in news)


def _is_at_onset(status: IncidentStatus, seen: Observation) -> bool:
    return seen.now - (status.warned_at or seen.now) <= ONSET


def _take_alarms(status: IncidentStatus, seen: Observation) -> IncidentStatus:
    """Record new signals and columns. An incident that gets worse is reopened."""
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
        if _has_ended(status, one.signal)
        or one.signal not in status.signals
        or any(column.name in one.causes for column in columns)
    ]
    shares = {one.name: one.error_share for one in found.inputs}
    changes: dict[str, object] = {
        "signals": tuple(dict.fromkeys([*status.signals, *(one.signal.value for one in news)])),
        "evidence": sorted((*status.evidence, *columns), key=lambda one: -shares.get(one.name, 0)),
    }
    has_decayed = Signal.DECAY in status.signals
    if found.diagnosis and (not has_decayed or found.verdicts[Signal.DECAY][0]):
        changes["diagnosis"] = tuple(map(format_message, found.diagnosis))
    unsettled = _list_unsettled(status, found, seen.now)
    causes = (c for c in unsettled if _is_at_onset(status, seen) or c.signal in _CONSEQUENCES)
    changes["causes"] = _merge_causes(*status.causes, *causes)
    worst = found.alarms[0]
    severity = INFO if worst.is_minor else WARNING
    if status.severity not in {severity, WARNING}:
        override = _find_new_override(status, seen) or worst
        summary = format_message(" Also: ".join(dict.fromkeys((worst.message, override.message))))
        changes |= {"severity": severity, "summary": summary, "state": IncidentState.OPEN}
        changes["warned_at"] = None if worst.is_minor else seen.now
        news = [worst, *(one for one in news if one is not worst)]
    else:
        changes |= _escalate_on_decay(status, seen)
    entries = [
        TimelineEntry(at=seen.now, reason=one.signal, message=format_message(one.message))
        for one in news
    ]
    return _record(IncidentStatus.model_validate(dict(status) | changes), entries)


def _escalate_on_decay(status: IncidentStatus, seen: Observation) -> dict[str, object]:
    """Return the changes that reopen an incident and alert again when Decay first joins it."""
    decay = next((one for one in seen.found.alarms if one.signal is Signal.DECAY), None)
    if decay is None or Signal.DECAY in status.signals:
        return {}
    summary = f"{decay.message} Earlier: {status.summary}"
    if status.opened_at == seen.now:  # the cause that superseded an incident stays first
        summary = f"{status.summary.rstrip('.')}. Also: {decay.message}"
    return {
        "summary": format_message(summary),
        "state": IncidentState.OPEN,
        "decay_joined_at": seen.now,
    }


def _take_ends(status: IncidentStatus, seen: Observation) -> IncidentStatus:
    """Record the signals whose alarm has ended, unless flapping is filling the timeline."""
    entries = [
        TimelineEntry(at=seen.now, reason=f"{one.signal}Ended", message="The alarm has ended")
        for one in seen.found.findings
        if one.is_over and one.signal in status.signals and not _has_ended(status, one.signal)
    ]
    return _record(status, entries) if len(status.timeline) < MAX_ENTRIES // 2 else status


def _refresh_summary(status: IncidentStatus, found: Assessment) -> IncidentStatus:
    """Describe the current alarms whenever a column or a signal recovers or relapses.

    The summary is a label of a metric, so it does not follow the figures of each check.
    """
    drift = (one for one in found.findings if one.signal in _DRIFTS & {*status.signals})
    if not all(one.alarm or one.is_over for one in drift):
        return status
    alarms = [one for one in found.alarms if one.signal is not Signal.STALE]
    headline, _, listed = status.summary.partition(_RECOVERED)
    recovered = format_names(_list_recovered(status, found))
    if recovered == listed or not (alarms or listed):
        return status
    if alarms:
        shown = (alarms[0], *(one for one in alarms[1:] if one.signal is Signal.OVERRIDE))
        headline = " Also: ".join(one.message for one in shown)
    summary = headline[:_MAX_HEADLINE].rstrip(".") + _RECOVERED + recovered
    summary = summary if recovered else headline
    return IncidentStatus.model_validate(dict(status) | {"summary": format_message(summary)})


def _list_recovered(status: IncidentStatus, found: Assessment) -> list[str]:
    """Return the incident's columns that no longer drift, and its other signals that have ended."""
    known = {one.name for one in status.evidence}
    known |= {one.name for one in status.causes if one.signal in _DRIFTS}
    drifting = {one.name for one in (*found.inputs, *found.answers) if one.alarm}
    drifting |= {one.name for one in _list_causes(found) if one.signal in _DRIFTS}
    return [*sorted(known - drifting), *sorted(status.ended_signals - _DRIFTS)]


def _end_replaced_alarms(status: IncidentStatus, seen: Observation) -> IncidentStatus:
    """End the alarms of a model that has no traffic, although a rollback may bring it back."""
    if not seen.deployment.stable.name:
        return status
    current = {one.signal for one in seen.found.alarms}
    message = f"{seen.deployment.model} serves all requests now, and has not raised this alarm"
    ended = (one for one in status.signals if one not in current and not _has_ended(status, one))
    return _record(
        status, [TimelineEntry(at=seen.now, reason=f"{one}Ended", message=message) for one in ended]
    )


def _has_ended(status: IncidentStatus, signal: str) -> bool:
    reasons = [entry.reason for entry in status.timeline if entry.reason.startswith(signal)]
    return reasons[-1:] == [f"{signal}Ended"]


def _close_if_quiet(
    status: IncidentStatus, previous: Incident | None, seen: Observation
) -> IncidentStatus:
    """Close the incident once its alarms have been over for long enough.

    Missing data never ends an alarm. Model age alone does not keep a warning open.
    """
    signals = set(status.signals) - ({Signal.STALE} if status.severity == WARNING else set())
    if any(not one.is_over for one in seen.found.findings if one.signal in signals):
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
            causes = _merge_causes(*status.dismissed, *status.causes, *_list_causes(seen.found))
            status = status.model_copy(update={"dismissed": causes})
    return status


def _close(status: IncidentStatus, resolution: str, message: str, now: datetime) -> IncidentStatus:
    closed = {"state": IncidentState.CLOSED, "closed_at": now, "resolution": resolution}
    entry = TimelineEntry(at=now, reason=resolution, message=message)
    return _record(status.model_copy(update=closed), [entry])


def _record(status: IncidentStatus, entries: Sequence[TimelineEntry]) -> IncidentStatus:
    """Append timeline entries. A timeline that is too long keeps its beginning and end."""
    timeline, half = (*status.timeline, *entries), MAX_ENTRIES // 2
    return status.model_copy(update={"timeline": timeline[:half] + timeline[half:][-half:]})


def _list_causes(found: Assessment) -> Iterator[Cause]:
    """Yield the causes of all alarms."""
    for alarm in found.alarms:
        for name, size in _get_sizes(alarm).items():
            yield Cause(signal=alarm.signal, name=name, size=round(size, 3))


def _merge_causes(*causes: Cause) -> tuple[Cause, ...]:
    """Return each cause once, with its largest size."""
    greatest = {(one.signal, one.name): one for one in sorted(causes, key=lambda one: one.size)}
    return tuple(greatest[key] for key in sorted(greatest))[:MAX_CAUSES]


def _drop_ended(causes: Iterable[Cause], found: Assessment) -> tuple[Cause, ...]:
    """Return the causes that are still in alarm or whose state is unknown."""
    unknown = {one.signal for one in found.findings if not (one.alarm or one.is_over)}
    lasting = {(cause.signal, cause.name) for cause in _list_causes(found)}
    return tuple(c for c in causes if c.signal in unknown or (c.signal, c.name) in lasting)


def _hide_known(found: Assessment, known: Iterable[Cause]) -> Assessment:
    """Suppress the alarms of known causes, unless their size has doubled."""
    limits = {(one.signal, one.name): _double(one.size) for one in known}

    def hide(alarm: Finding) -> Finding:
        sizes = _get_sizes(alarm)
        news = {n: size for n, size in sizes.items() if size > limits.get((alarm.signal, n), -1)}
        columns = [one for one in found.inputs if one.name in news]
        if alarm.signal is Signal.INPUT_DRIFT and columns and news != sizes:
            alarm = judge_drifted_inputs(columns)
        return replace(alarm, alarm=bool(news), causes=news)

    return replace(found, findings=tuple(hide(one) if one.alarm else one for one in found.findings))


def _double(size: float) -> float:
    """Double a size. A fraction above one third moves halfway to 1 instead."""
    return min(2 * size, (1 + size) / 2) if size < 1 else 2 * size


def _get_sizes(alarm: Finding) -> dict[str, float]:
    return {name: abs(size) for name, size in alarm.causes.items()} or {"": 1}


def _has_further_decay(status: IncidentStatus, found: Assessment, now: datetime) -> bool:
    """Return whether the labels show something clearly worse than the reported decay.

    One decay reaches more measures and segments as its labels arrive, and its estimate varies.
    Neither is news.
    """
    age = _find_age(status, now)
    return age is not None and any(
        (age > ONSET and _is_worse(one, status, is_separate=age > SEPARATE))
        or _has_returned(one, status, now)
        for one in found.alarms
        if one.signal in _OF_LABELS and not one.is_minor
    )


def _list_unsettled(status: IncidentStatus, found: Assessment, now: datetime) -> Iterator[Cause]:
    """Yield the causes, except those that keep their reported size, so that slow growth shows."""
    age = _find_age(status, now)
    known = {(one.signal, one.name) for one in status.causes if one.signal in _OF_LABELS}
    settled = known if age is not None and age > ONSET else set()
    return (one for one in _list_causes(found) if (one.signal, one.name) not in settled)


def _find_age(status: IncidentStatus, now: datetime) -> timedelta | None:
    """Return the time since a warning first included decay, if it has."""
    if status.warned_at is None or Signal.DECAY not in status.signals:
        return None
    return now - max(status.warned_at, status.decay_joined_at or status.warned_at)


def _is_worse(alarm: Finding, status: IncidentStatus, *, is_separate: bool) -> bool:
    known = {one.name: one.size for one in status.causes if one.signal == alarm.signal}
    if known.keys() == {EARLIER_CAUSE} and alarm.causes.keys() - known.keys():
        return True  # the stable revision's own labels now prove what was only feared
    return any(
        abs(size) > known[name] + max(known[name], MIN_GROWTH)
        if name in known
        else is_separate and name in _OF_ALL_ROWS
        for name, size in alarm.causes.items()
    )


def _has_returned(alarm: Finding, status: IncidentStatus, now: datetime) -> bool:
    if alarm.signal is not Signal.DECAY or alarm.signal not in status.ended_signals:
        return False
    ended = max(one.at or now for one in status.timeline if one.reason == f"{alarm.signal}Ended")
    return now - ended > SEPARATE
