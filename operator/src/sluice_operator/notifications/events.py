"""Derives the notifications of a reconcile pass from its decision and the monitor's events."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from itertools import takewhile
from uuid import uuid4

from sluice_core.api.holds import HoldKind
from sluice_core.api.modelmonitor import MonitorEvent, MonitorEventType
from sluice_core.api.status import NotificationStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import get_code
from sluice_core.phase import Outcome, Phase
from sluice_core.text import format_message
from sluice_core.types import Event, Revision
from sluice_kube.interface import Plain

from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.rules.clearance import WAITING
from sluice_operator.rollout.status import ALL_TRAFFIC, Status


class EventType(StrEnum):
    """What a notification reports."""

    STARTED = "started"
    WAITING = "waiting"
    PROMOTED = "promoted"
    ROLLED_BACK = "rolled_back"
    FAILED = "failed"
    RECOMMENDED = "recommended"
    NOT_RECOMMENDED = "not_recommended"
    INCIDENT_OPENED = MonitorEventType.INCIDENT_OPENED.value
    INCIDENT_WORSENED = MonitorEventType.INCIDENT_WORSENED.value
    INCIDENT_CLOSED = MonitorEventType.INCIDENT_CLOSED.value
    TRAINING_FAILED = MonitorEventType.TRAINING_FAILED.value
    IMPORT_FAILED = "import_failed"
    ARCHIVE_FAILED = "archive_failed"


TEST = "test"
"""The type of a test notification, which is sent regardless of a receiver's `events`."""
MONITOR_TYPES = frozenset(MonitorEventType)
_FAILURES = {
    "ImportFailed": EventType.IMPORT_FAILED,
    "ArchiveUnavailable": EventType.ARCHIVE_FAILED,
}
"""The type for each reason of a condition that users are notified about."""
DEPLOYMENT_TYPES = MONITOR_TYPES | frozenset(_FAILURES.values())
"""The types that do not belong to an attempt."""
_REMOVALS = frozenset(Outcome) - {Outcome.PROMOTED}
_TYPES: Mapping[str, EventType] = {
    "Initializing": EventType.STARTED,
    "RolloutStarted": EventType.STARTED,
    "Paused": EventType.WAITING,
    OVERTURNED: EventType.WAITING,
    "Adopted": EventType.PROMOTED,
    "Promoted": EventType.PROMOTED,
    "Failed": EventType.FAILED,
    **dict.fromkeys(_REMOVALS, EventType.ROLLED_BACK),
}
"""The type for each event reason. A removal is reported once the router confirms it."""
_LOG_TYPES = {
    EventType.PROMOTED: EventType.RECOMMENDED,
    EventType.ROLLED_BACK: EventType.NOT_RECOMMENDED,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Transition:
    """One decision about a deployment."""

    spec: Spec
    before: Status
    decision: Decision
    name_model: Callable[[Revision], str]


def build_notifications(transition: Transition) -> Iterator[NotificationStatus]:
    """Yield a notification for each event of the decision that users are notified about."""
    before, after = transition.before, transition.decision.status
    for event in transition.decision.events:
        described = _describe(event, transition.spec, after)
        revision = after.candidate or before.candidate
        if event.reason == WAITING and after.waiting:
            revision = after.waiting.revision
        baseline = after.stable
        if event.reason == OVERTURNED:
            revision, baseline = before.stable, _find_replaced(before)
        if described is None or revision is None:
            continue
        kind, reason, message = described
        is_undo = before.going_back if kind is EventType.PROMOTED else after.going_back
        baseline = before.stable if kind is EventType.PROMOTED else baseline
        outcome = event.reason if kind is EventType.ROLLED_BACK else ""
        if kind is EventType.PROMOTED and before.stable and before.is_undoing_harm:
            kind, outcome, is_undo = EventType.ROLLED_BACK, Outcome.UNDONE, False
            revision, baseline = before.stable, after.stable
        kind = _LOG_TYPES.get(kind, kind) if revision.is_external else kind
        yield NotificationStatus(
            id=create_id(),
            type=kind,
            time=event.at,
            attempt=after.attempt,
            revision=revision.name,
            model=format_message(transition.name_model(revision)),
            baseline=format_message(transition.name_model(baseline)) if baseline else "",
            outcome=outcome,
            reason="Undo" if is_undo and kind is not EventType.WAITING else reason,
            message=format_message(message),
            peak_weight=100 if kind is EventType.PROMOTED else _find_peak_weight(event, after),
        )


def build_stall_notification(
    transition: Transition, shown: Plain, now: datetime
) -> NotificationStatus:
    """Return the notification for a status whose analysis no longer receives data."""
    status, name = transition.decision.status, transition.name_model
    hold = next(one for one in shown["holds"] if one["kind"] == HoldKind.ANALYSIS)
    assert status.candidate is not None
    return NotificationStatus(
        id=create_id(),
        type=EventType.WAITING,
        time=now,
        attempt=status.attempt,
        revision=status.candidate.name,
        model=format_message(name(status.candidate)),
        baseline=format_message(name(status.stable)) if status.stable else "",
        reason="NoData",
        message=format_message(f"{hold['message']}. {hold['remedy']}"),
        peak_weight=status.peak_weight,
    )


def find_failures(status: Plain) -> dict[str, Plain]:
    """Return the conditions that notify, by a key that stays the same while a failure lasts."""
    failures = {}
    for one in status.get("conditions") or ():
        if kind := _FAILURES.get(one.get("reason")):
            # All imports share a condition, so only its message shows that another has failed.
            text = one.get("message", "") if kind is EventType.IMPORT_FAILED else kind
            failures[re.sub(r"\d[\d,]* (?:labels?|of [\d,]+)", "", text)] = one
    return failures


def build_failure_notification(
    transition: Transition, condition: Plain, now: datetime
) -> NotificationStatus:
    """Return the notification for a condition that `find_failures` has returned."""
    status = transition.decision.status
    revision = status.stable or status.candidate
    return NotificationStatus(
        id=create_id(),
        type=_FAILURES[condition["reason"]],
        time=now,
        revision=revision.name if revision else "",
        model=format_message(transition.name_model(revision)) if revision else "",
        reason=condition["reason"],
        message=condition["message"],
    )


def convert_monitor_events(events: Sequence[MonitorEvent], last: str) -> list[NotificationStatus]:
    """Return the monitor's events after the one with the ID `last`, oldest first."""
    new = [*takewhile(lambda one: one.id != last, events)]
    return [
        NotificationStatus.model_validate(dict(one))
        for one in reversed(new)
        if one.type in MONITOR_TYPES
    ]


def create_id() -> str:
    """Return an ID without the dots that separate the parts of a signed message."""
    return f"msg_{uuid4().hex}"


def _find_replaced(status: Status) -> Revision | None:
    name = status.follow_up.baseline if status.follow_up else ""
    return next((one.revision for one in status.history if one.revision.name == name), None)


def _find_peak_weight(event: Event, after: Status) -> int:
    if event.reason == OVERTURNED and not after.is_external:
        return ALL_TRAFFIC
    has_not_started = event.reason == WAITING and after.candidate is None
    return 0 if has_not_started else after.peak_weight


def _is_routine_replacement(event: Event, spec: Spec, after: Status) -> bool:
    """Retraining replaces undecided shadows. No client is affected, and `started` follows."""
    is_retrained = spec.retraining is not None and not spec.is_external
    return event.reason == Outcome.SUPERSEDED and is_retrained and not after.peak_weight


def _needs_no_user(event: Event, after: Status) -> bool:
    """An automatic undo has its own notifications."""
    late = after.follow_up
    is_handled = late and late.harm_proven and not (late.obstacle or after.is_external)
    return event.reason == OVERTURNED and bool(is_handled or after.phase is Phase.ROLLING_BACK)


def _describe(event: Event, spec: Spec, after: Status) -> tuple[EventType, str, str] | None:
    """Return the type, reason and message of the event's notification, if it has one."""
    if event.reason == "StepStarted" and spec.strategy.plan[after.step].approval is not None:
        command = f"sluice rollout promote {after.deployment}"
        return EventType.WAITING, "Approval", f"{event.message}; approve with `{command}`"
    if event.reason == WAITING:
        return EventType.WAITING, "Clearance", event.message
    if event.reason in {"PreviewOpened", "PreviewUnavailable"}:
        return EventType.WAITING, "Preview", event.message
    is_omitted = _is_routine_replacement(event, spec, after) or _needs_no_user(event, after)
    kind = None if is_omitted else _TYPES.get(event.reason)
    if kind is None or (spec.is_external and event.reason in {"Initializing", "Adopted"}):
        return None
    if kind is EventType.WAITING and after.pause is not None:
        return kind, after.pause.reason.value, event.message
    is_end = kind in {EventType.PROMOTED, EventType.ROLLED_BACK}
    cause = after.history[-1].cause if is_end else event.message
    return kind, get_code(cause) or event.reason, event.message
