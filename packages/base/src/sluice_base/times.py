"""Parses and formats the timestamps and durations of manifests, project files and options."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final

from sluice_base.errors import InvalidValueError

_UNITS: Final = {
    "ms": "milliseconds",
    "s": "seconds",
    "m": "minutes",
    "h": "hours",
    "d": "days",
    "w": "weeks",
}
_PART: Final = re.compile(r"(\d+(?:\.\d+)?)(ms|[smhdw])")
_DURATION: Final = re.compile(f"(?:{_PART.pattern})+")


def format_timestamp(moment: datetime) -> str:
    """Format a time in UTC, to the second. A time without a zone is already in UTC."""
    return f"{_to_utc(moment):%Y-%m-%dT%H:%M:%SZ}"


def format_micro_timestamp(moment: datetime) -> str:
    """Like `format_timestamp`, but to the microsecond, as in the Kubernetes type MicroTime."""
    return f"{_to_utc(moment):%Y-%m-%dT%H:%M:%S.%fZ}"


def parse_timestamp(text: str) -> datetime | None:
    """Return the time, or None if the text is not a timestamp with a time zone."""
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        return None
    return moment if moment.tzinfo else None


def _to_utc(moment: datetime) -> datetime:
    return moment.astimezone(UTC) if moment.tzinfo else moment


def parse_duration(text: str, *, longest: timedelta = timedelta.max) -> timedelta:
    """Parse numbers with units, such as `500ms`, `1.5h` or `1d12h`. A day has 24 hours.

    Raises:
        InvalidValueError: The text is not a duration, or the duration exceeds `longest`.
    """
    if not _DURATION.fullmatch(text):
        raise InvalidValueError(
            f"{text!r} is not a duration",
            hint="use a value such as 90s, 12h or 7d",
            code="InvalidDuration",
        )
    parts = (timedelta(**{_UNITS[unit]: float(amount)}) for amount, unit in _PART.findall(text))
    try:
        if (duration := sum(parts, timedelta())) <= longest:
            return duration
    except OverflowError:
        pass
    raise InvalidValueError(
        f"{text} is too long", hint=f"use at most {longest.days}d", code="DurationTooLong"
    )
