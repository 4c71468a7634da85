"""Warns about a stored view whose events are all too old to be served."""

from sluice_base.text import Text
from sluice_features.online import ViewStatus
from sluice_features.online.keys import to_datetime

from sluice.services.messages.notices import warn


def warn_if_expired(status: ViewStatus, at: int) -> None:
    """Warn if the newest event is before every window and `max_age`, however recent the fill."""
    spec, newest = status.spec, status.newest_event
    if spec.spans and newest is not None and newest < at - max(spec.spans):
        warn(
            Text(
                "view {}: its newest event is from {:%Y-%m-%d %H:%M} UTC, so every feature with a"
                " window or `max_age` is 0 or missing for all keys; update the source, and run"
                " {sluice features fill}",
                spec.name,
                to_datetime(newest),
            )
        )
