"""Validates arguments, and names them in messages that the CLI shares."""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import timedelta
from numbers import Real
from typing import TypeAlias

from sluice_base.errors import InvalidValueError
from sluice_base.times import parse_duration

from sluice._base import make_absolute
from sluice.errors import InvalidInputError
from sluice.services.messages.notices import warn
from sluice.services.messages.python_wording import render_stored

Seconds: TypeAlias = float | str | timedelta


def require_text(value: object, argument: str) -> str:
    """Return an argument that must be a string with some content."""
    if not (isinstance(value, str) and value.strip()):
        found = "empty" if isinstance(value, str) else f"of type {type(value).__name__}"
        raise InvalidInputError(
            f"`{argument}` is {found}", hint="pass a non-empty string", code="InvalidValue"
        )
    return value


def to_names(names: Iterable[object]) -> tuple[str, ...]:
    """Return column names as strings. A single string is one name."""
    return (names,) if isinstance(names, str) else tuple(map(str, names))


def to_location(value: object, argument: str) -> str:
    """Return an argument that is a path or a string, such as a URL, with `~` expanded."""
    if isinstance(value, os.PathLike):
        return str(make_absolute(value))
    if not (isinstance(value, str) and value):
        found = "empty" if isinstance(value, str) else f"of type {type(value).__name__}"
        raise InvalidInputError(
            f"`{argument}` is {found}", hint="pass a path or a URI", code="InvalidValue"
        )
    return os.path.expanduser(value)  # noqa: PTH111 - a Path would change a URL


def warn_all(texts: Iterable[str], arguments: Mapping[str, str]) -> None:
    """Issue warnings that name Python arguments instead of command-line flags."""
    for text in texts:
        warn(render_stored(text, arguments))


def map_flags(*arguments: str, **renamed: str) -> dict[str, str]:
    """Return the argument for each flag. A keyword is a flag whose argument has another name."""
    names = dict(zip(arguments, arguments, strict=True)) | renamed
    return {f"--{flag.replace('_', '-')}": argument for flag, argument in names.items()}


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
