"""Parses the durations in project files, manifests and options."""

import re
from datetime import timedelta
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
