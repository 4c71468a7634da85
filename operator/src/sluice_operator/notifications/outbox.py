"""The undelivered notifications of one deployment, and its delivery condition.

They are stored in `status.notifications` by the same write as the decision that they report. A
restart therefore loses none, and none is sent for a decision that did not take effect.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from pydantic import ValidationError
from sluice_core.api.status import MAX_NOTIFICATIONS, NotificationStatus
from sluice_core.types import Event
from sluice_kube.resources import Object, status_of

from sluice_operator.notifications.events import DEPLOYMENT_TYPES, EventType
from sluice_operator.notifications.receivers import Receiver
from sluice_operator.rollout.conditions import Condition

MAX_AGE = timedelta(days=3)
"""How long a delivery is retried. Source: Standard Webhooks 1.0, example retry schedule."""
DELIVERED = "NotificationsDelivered"


@dataclass(frozen=True, slots=True, kw_only=True)
class Audience:
    """The receivers of one deployment."""

    receivers: tuple[Receiver, ...] = ()
    unknown: tuple[str, ...] = ()
    """Names in the spec that are not defined for the deployment's namespace."""
    file_error: str = ""
    """Why the receivers file is unusable, in which case `receivers` may be incomplete."""

    def find_pending(self, entry: NotificationStatus) -> list[str]:
        """Return the receivers that have yet to get a notification."""
        names = *(one.name for one in self.receivers if entry.type in one.events), *self.unknown
        return [name for name in names if name not in entry.delivered_to]


@dataclass(frozen=True, slots=True, kw_only=True)
class Outbox:
    """The notifications of a deployment after one pass."""

    audience: Audience = field(default_factory=Audience)
    entries: tuple[NotificationStatus, ...] = ()
    """The undelivered notifications, oldest first."""
    dropped: tuple[NotificationStatus, ...] = ()
    """The notifications that this pass abandoned, because they were too old or too many."""
    errors: Mapping[str, str] = field(default_factory=dict)
    """The last error of each receiver."""

    @property
    def conditions(self) -> tuple[Condition, ...]:
        """The delivery condition, or nothing if the deployment has no receivers."""
        if self.audience == Audience():
            return ()
        status, reason, message = self._assess()
        return (Condition(type=DELIVERED, status=status, reason=reason, message=message),)

    def _assess(self) -> tuple[bool | None, str, str]:
        audience = self.audience
        if audience.file_error:
            return False, "InvalidReceiversFile", audience.file_error
        pending = {name for entry in self.entries for name in audience.find_pending(entry)}
        problems = [
            f"receiver {name} is not defined for this namespace; correct spec.notifications, or"
            " add it to the receivers file"
            for name in audience.unknown
        ]
        problems += (
            f"cannot notify {name}: {self.errors[name]}"
            for name in sorted(pending & self.errors.keys())
        )
        if problems:
            reason = "UnknownReceiver" if audience.unknown else "DeliveryFailed"
            return False, reason, "; ".join(problems)
        if pending:
            return None, "Sending", f"Sending notifications to {', '.join(sorted(pending))}"
        names = ", ".join(one.name for one in audience.receivers)
        return True, "NothingPending", f"No notifications are pending for {names}"

    def build_events(self, now: datetime) -> list[Event]:
        """Return a warning for each dropped notification."""
        return [
            Event(
                at=now,
                reason="NotificationDropped",
                message=(
                    f"Dropped the notification {entry.type} of {_name_subject(entry)}, which"
                    f" did not reach {', '.join(self.audience.find_pending(entry)) or 'a receiver'}"
                ),
                warning=True,
            )
            for entry in self.dropped
        ]


def _name_subject(entry: NotificationStatus) -> str:
    if entry.type in DEPLOYMENT_TYPES:
        return entry.subject or entry.revision
    return f"attempt {entry.attempt}"


def select_audience(
    receivers: Mapping[str, Receiver], namespace: str, listed: Sequence[str], file_error: str
) -> Audience:
    """Return the receivers for a deployment that lists these names in its spec."""
    allowed = {name: one for name, one in receivers.items() if one.allows(namespace)}
    return Audience(
        receivers=tuple(one for name, one in allowed.items() if name in listed or not one.opt_in),
        unknown=tuple(name for name in dict.fromkeys(listed) if name not in allowed),
        file_error=file_error,
    )


def build_outbox(
    audience: Audience,
    entries: Sequence[NotificationStatus],
    errors: Mapping[str, str],
    now: datetime,
) -> Outbox:
    """Remove delivered notifications, and drop those beyond the limits on age and number.

    `waiting` notifications are dropped first, so that repeated pauses cannot displace an outcome.
    """
    pending = [one for one in entries if audience.file_error or audience.find_pending(one)]
    fresh = [one for one in pending if one.time and now - one.time <= MAX_AGE]
    by_priority = sorted(fresh, key=lambda one: one is fresh[-1] or one.type != EventType.WAITING)
    kept = {one.id for one in by_priority[-MAX_NOTIFICATIONS:]}
    return Outbox(
        audience=audience,
        entries=tuple(one for one in pending if one.id in kept),
        dropped=tuple(one for one in pending if one.id not in kept),
        errors=errors,
    )


def restore_notifications(body: Object) -> tuple[NotificationStatus, ...]:
    """Return the stored notifications. Damaged ones are ignored, so that rollouts continue."""
    try:
        stored = status_of(body).get("notifications", ())
        return tuple(map(NotificationStatus.model_validate, stored))
    except (ValidationError, TypeError):
        return ()
