"""Converts entity keys to the fields under which their values are stored."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from numbers import Integral, Real
from typing import Any

import numpy as np

from sluice_features.definition import ValueType, ViewSpec
from sluice_features.errors import FeatureError

SEPARATOR = b"\xfe"
"""Joins the parts of a composite key. It never occurs in UTF-8."""
NO_MATCH = b"\xfd"
"""The field of a missing key, under which nothing is stored."""
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
KEY_TYPES: tuple[ValueType, ...] = ("string", "integer", "boolean", "timestamp")
MICROSECOND = timedelta(microseconds=1)


def to_microseconds(time: datetime) -> int:
    """Return the microseconds since 1970. A time without a zone is in UTC."""
    return ((time if time.tzinfo else time.replace(tzinfo=UTC)) - EPOCH) // MICROSECOND


def to_datetime(microseconds: int) -> datetime:
    """Return the time in UTC."""
    return EPOCH + microseconds * MICROSECOND


def encode_keys(spec: ViewSpec, columns: Sequence[Sequence[Any]]) -> list[bytes]:
    """Return the field of each row, given one column of values per part of the key.

    Raises:
        FeatureError: A value does not have the type of its key.
    """
    parts = []
    for key, column in zip(spec.keys, columns, strict=True):
        kind = spec.types[key.column]
        try:
            parts.append(list(map(_ENCODERS[kind], column)))
        except TypeError as error:
            raise FeatureError(
                f"view {spec.name}: the key {key.name} has the type {kind}, but a value of the "
                f"type {error} was given. Convert the value to the key's type.",
                code="KeyTypeMismatch",
            ) from None
    return parts[0] if len(parts) == 1 else list(map(SEPARATOR.join, zip(*parts, strict=True)))


def encode_part(kind: ValueType, value: Any) -> bytes:
    """Return the stored form of one part of a key."""
    return _ENCODERS[kind](value)


def parse_part(kind: ValueType, text: str) -> Any:
    """Return the value that a text from the command line stands for, or None if it is invalid."""
    try:
        return _PARSERS[kind](text.strip())
    except (ValueError, KeyError):
        return None


def _encode_missing(value: Any) -> bytes:
    if value is None or value != value:  # noqa: PLR0124 - true for NaN and NaT
        return NO_MATCH
    raise TypeError(type(value).__name__)


def _encode_string(value: Any) -> bytes:
    if isinstance(value, str):
        return value.encode("utf-8", "surrogatepass")
    return _encode_missing(value)


def _encode_integer(value: Any) -> bytes:
    if type(value) is int:
        return b"%d" % value
    if isinstance(value, bool) or not isinstance(value, Real):
        return _encode_missing(value)
    whole = isinstance(value, Integral) or float(value).is_integer()
    return b"%d" % int(value) if whole else NO_MATCH  # type: ignore[call-overload] # a number


def _encode_boolean(value: Any) -> bytes:
    if isinstance(value, bool | np.bool_):
        return b"true" if value else b"false"
    return _encode_missing(value)


def _encode_timestamp(value: Any) -> bytes:
    if isinstance(value, np.datetime64):
        value = value.astype("datetime64[us]").item()
    if isinstance(value, datetime) and value == value:  # noqa: PLR0124 - false for NaT
        value = to_microseconds(value)
    return _encode_integer(value)


_ENCODERS: dict[ValueType, Callable[[Any], bytes]] = {
    "string": _encode_string,
    "integer": _encode_integer,
    "boolean": _encode_boolean,
    "timestamp": _encode_timestamp,
}
_PARSERS: dict[ValueType, Callable[[str], Any]] = {
    "string": str,
    "integer": int,
    "boolean": lambda text: {"true": True, "false": False}[text.lower()],
    "timestamp": lambda text: to_microseconds(datetime.fromisoformat(text)),
}
