"""The result of looking up the features of one request."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from sluice_base.times import format_timestamp
from sluice_features.online import ViewStatus

UNKNOWN_ENTITY = "unknown_entity"
"""The output that marks the rows whose key a view does not have."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedView:
    """What the online store returned for one view. Times are microseconds since 1970, in UTC."""

    name: str
    digest: str
    as_of: int
    """The time up to which the store had the view's events."""
    at: Sequence[int]
    """The time for which each row was looked up. It is never before `as_of`."""
    values: Mapping[str, Sequence[Any]]
    """The features that the model received, as `OnlineStore.read` returned them."""
    found: Sequence[bool]
    """Whether the store knew the entity of each row."""
    status: ViewStatus | None = None
    """The status of the fill that wrote the values."""
    rows_ahead: int = 0
    """The number of rows whose own time is before `as_of`, so that they got newer values."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedFeatures:
    """The looked-up inputs of a request, with everything needed to compute them again."""

    keys: Mapping[str, Sequence[Any]]
    """The values of each key field. A missing key is None, and a timestamp is in microseconds."""
    requested_at: Sequence[int]
    """Each row's value of the time field, or else the arrival time of the request."""
    views: tuple[ServedView, ...]

    def mark_unknown(self) -> list[bool]:
        """Return for each row whether any view lacks its entity."""
        return [not all(found) for found in zip(*(view.found for view in self.views), strict=True)]

    def describe(self) -> dict[str, str]:
        """Return the parameters of the response. An empty one is omitted from it."""
        return {
            "features_as_of": format_time(min(view.as_of for view in self.views)),
            "features_unknown": ",".join(view.name for view in self.views if not all(view.found)),
            "features_ahead": ",".join(view.name for view in self.views if view.rows_ahead),
        }


def format_time(microseconds: int) -> str:
    """Format a time in ISO 8601, to the second."""
    return format_timestamp(datetime.fromtimestamp(microseconds // 1_000_000, UTC))
