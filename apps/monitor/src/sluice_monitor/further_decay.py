"""Distinguishes a further decay from the one that an open incident has reported. Performs no I/O.

One decay reaches more measures and segments as its labels arrive, and its estimate varies. Neither
is news.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Final

from sluice_core.api.incident import Cause, IncidentStatus
from sluice_core.api.modelmonitor import Signal

from sluice_monitor.assessment import Assessment
from sluice_monitor.causes import ONSET, list_causes
from sluice_monitor.earlier import EARLIER_CAUSE
from sluice_monitor.finding import Finding

SEPARATE: Final = timedelta(days=8)
"""Alarms that are further apart than this have separate faults. It includes a weekly upload."""
MIN_GROWTH: Final = 0.25
"""A size must also grow by this much, because small ones double at random."""
_OF_LABELS: Final = frozenset({Signal.DECAY, Signal.LABEL_SHIFT})
_OF_ALL_ROWS: Final = frozenset({"accuracy", "mae", "pinball", "custom-loss", "skill", "labels"})
"""The causes that concern the whole model, instead of one class or segment."""


def has_further_decay(status: IncidentStatus, found: Assessment, now: datetime) -> bool:
    """Return whether the labels show something clearly worse than the reported decay."""
    age = _find_age(status, now)
    return age is not None and any(
        (age > ONSET and _is_worse(one, status, is_separate=age > SEPARATE))
        or _has_returned(one, status, now)
        for one in found.alarms
        if one.signal in _OF_LABELS and not one.is_minor
    )


def list_unsettled(status: IncidentStatus, found: Assessment, now: datetime) -> Iterator[Cause]:
    """Yield the causes, except those that keep their reported size, so that slow growth shows."""
    age = _find_age(status, now)
    known = {(one.signal, one.name) for one in status.causes if one.signal in _OF_LABELS}
    settled = known if age is not None and age > ONSET else set()
    return (one for one in list_causes(found) if (one.signal, one.name) not in settled)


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
