"""Converts arguments that are a number of seconds or a duration."""

from contextlib import suppress
from datetime import timedelta
from numbers import Real
from typing import TypeAlias

from sluice_base.durations import parse_duration
from sluice_base.errors import InvalidValueError

from sluice.errors import InvalidInputError

Seconds: TypeAlias = float | str | timedelta


def to_seconds(value: object, argument: str) -> float:
    """Return the seconds of a number, a `timedelta` or a text such as `10m`.

    Raises:
        InvalidInputError: The value is none of these, or is negative.
    """
    with suppress(InvalidValueError):
        span = parse_duration(value) if isinstance(value, str) else value
        seconds = span.total_seconds() if isinstance(span, timedelta) else span
        if isinstance(seconds, Real) and float(seconds) >= 0:
            return float(seconds)
    raise InvalidInputError(
        f"`{argument}` is {value!r}",
        hint="pass a number of seconds, or a duration such as '10m' or '7d'",
        code="InvalidValue",
    )
