"""Parses the times and durations that the commands and the Python API accept."""

from datetime import datetime, timedelta

from sluice_components.project.field_types import parse_duration
from sluice_features.online.keys import MICROSECOND, to_microseconds

from sluice.errors import InvalidInputError


def parse_moment(value: datetime | str | None) -> int | None:
    """Return a time in microseconds since 1970. A time without a zone is in UTC."""
    if value is None:
        return None
    try:
        return to_microseconds(
            value if isinstance(value, datetime) else datetime.fromisoformat(str(value))
        )
    except ValueError:
        raise InvalidInputError(
            f"{value!r} is not a time",
            hint="use ISO 8601, such as 2026-03-01T12:00:00Z",
            code="InvalidValue",
        ) from None


def parse_length(value: timedelta | str) -> int:
    """Return a duration such as `5m` or `7d` in microseconds."""
    try:
        length: timedelta = parse_duration(value if isinstance(value, timedelta) else str(value))
    except (ValueError, OverflowError):
        raise InvalidInputError(
            f"{value!r} is not a duration",
            hint="use a value such as 90s, 12h or 7d",
            code="InvalidDuration",
        ) from None
    return length // MICROSECOND
