"""The warnings about a fill and about the copy that it has stored."""

from collections.abc import Iterator
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from sluice_core.text import format_count
from sluice_features.online import ViewStatus
from sluice_features.online.shrinkage import describe_refusal

from sluice_components.project.field_types import describe_duration

if TYPE_CHECKING:
    from sluice_components.materialize.views import OnlineView

LARGE_VALUE_BYTES: Final = 2**20


def list_copy_warnings(status: ViewStatus) -> Iterator[str]:
    """Yield the reasons why a copy differs from its source, which every listing repeats."""
    if status.shrinkage:
        yield describe_refusal(status)
    if status.lead:
        yield (
            f"view {status.spec.name}: left out {format_count(status.future_events, 'event')} up "
            f"to {_describe_lead(status.lead)} in the future. Times without a zone are read as UTC "
            "by default. If they are local, set their zone under the source, such as "
            "`timezone: Asia/Tokyo`, and train again. Otherwise, check the clock that wrote them"
        )


def list_fill_warnings(view: "OnlineView", status: ViewStatus) -> Iterator[str]:
    """Yield what a successful fill has left out, and the settings that need a change."""
    name = f"view {view.spec.name}"
    yield from list_copy_warnings(status)
    if status.stream and status.stream.skipped:
        yield describe_skipped(status)
    if status.erased_keys:
        yield (
            f"{name}: left out {status.erased_keys:,} of its keys because they were erased; delete "
            f"their rows from {status.source} too"
        )
    if status.largest_value > LARGE_VALUE_BYTES:
        yield (
            f"{name}: one key takes {status.largest_value / 2**20:.0f} MiB, which slows down its "
            "predictions; set `tile` on the view, for example to 1h"
        )
    if status.late_events and not status.spec.known_at:
        late = "over a minute late" if status.stream else "after the fill that should have had them"
        yield (
            f"{name}: {status.late_events:,} of its events arrived {late}; set `known_at`, so that "
            "training does not use events before they are known"
        )
    if view.source.version is not None and status.spec.time:
        yield f"{name}: its source sets `version`, so the store does not receive newer events"


def describe_skipped(status: ViewStatus) -> str:
    """Return the warning about the records of a topic that do not count."""
    assert status.stream
    return (
        f"view {status.spec.name}: skipped {format_count(status.stream.skipped, 'record')}, as "
        f"training does; the last one is at {status.stream.last_skipped}"
    )


def _describe_lead(microseconds: int) -> str:
    lead = timedelta(microseconds=microseconds)
    if lead < timedelta(hours=1):
        return format_count(round(lead / timedelta(minutes=1)), "minute")
    return describe_duration(lead)
