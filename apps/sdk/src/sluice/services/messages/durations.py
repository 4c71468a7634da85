"""Formats durations for people, and parses those in options."""

from datetime import timedelta
from typing import Final

from sluice_base.text import Text
from sluice_base.times import parse_duration
from sluice_core.api.scalars import LONGEST
from sluice_core.errors import SpecError

_UNITS: Final = ((86_400.0, "days"), (3_600.0, "h"), (60.0, "min"))
_MIN_UNITS: Final = 2.0
"""A unit is used only if the duration is at least this many times the unit."""


def parse_option(value: object) -> timedelta:
    """Return the duration of an option, such as `30m` or `7d`, which may be up to a year.

    Raises:
        InvalidValueError: The value is not such a duration.
    """
    return value if isinstance(value, timedelta) else parse_duration(str(value), longest=LONGEST)


def parse_label_delay(delay: str | timedelta) -> timedelta:
    """Return the value of --label-delay.

    Raises:
        SpecError: It is invalid or negative.
    """
    if isinstance(delay, timedelta):
        if delay < timedelta(0):
            raise SpecError(Text("{--label-delay} must not be negative"), code="InvalidDuration")
        return delay
    try:
        return parse_option(delay)
    except ValueError as error:
        raise SpecError(
            Text("{--label-delay} {}: {}", delay, error), code="InvalidDuration"
        ) from error


def format_seconds(seconds: float | None) -> str:
    """Format a duration in a readable unit, to two significant digits."""
    if seconds is None:
        return "-"
    for size, unit in _UNITS:
        if seconds >= _MIN_UNITS * size:
            return f"{float(f'{seconds / size:.2g}'):g} {unit}"
    return f"{seconds:.0f} s"
