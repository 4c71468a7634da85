"""Parsing, formatting and limits of durations, decimals, names and quantities."""

import re
from datetime import timedelta
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, Field, PlainSerializer, WithJsonSchema
from pydantic_core.core_schema import ValidationInfo
from sluice_base import times
from sluice_base.errors import InvalidValueError

_AMOUNT = r"[0-9]{1,6}(\.[0-9]{1,3})?"
DURATION = rf"^\b({_AMOUNT}w)?({_AMOUNT}d)?({_AMOUNT}[hms]|[0-9]{{1,6}}ms){{0,4}}$"
"""Allows only whole milliseconds, so that durations round-trip without loss."""
DURATION_LENGTH = 20
LONGEST = timedelta(hours=8760)
"""One year. No rollout needs longer, and the limit prevents time overflows."""
DECIMAL = r"^[0-9]{1,5}(\.[0-9]{1,6})?$"
"""As many digits as a float keeps and `format_decimal` writes."""
DECIMAL_LENGTH = 12
SIGNED_DECIMAL = r"^-?[0-9]{1,9}(\.[0-9]{1,6})?$"
"""For values such as sums of money. A float preserves fifteen digits."""
SIGNED_DECIMAL_LENGTH = 17
LARGE_DECIMAL = r"^[0-9]{1,9}(\.[0-9]{1,6})?$"
"""The non-negative form of `SIGNED_DECIMAL`."""
DIGEST = r"^(sha256:[0-9a-f]{64})?$"
URI = r"^([a-z][a-z0-9+.-]*://|models:/)."
MAX_HISTORY = 50
"""The most finished attempts that a deployment's status can keep."""


def parse_duration(text: Any) -> timedelta:
    """Parse a duration such as `90d`, `1h30m` or `500ms`. Weeks and days come first.

    Raises:
        ValueError: The text is not a valid duration. The message gives an example.
    """
    if isinstance(text, timedelta):
        return text
    if not isinstance(text, str) or len(text) > DURATION_LENGTH or not _matches(DURATION, text):
        raise InvalidValueError(
            f"{text!r} is not a valid duration; use a value such as 30s, 1h30m or 7d",
            code="InvalidDuration",
        )
    span = times.parse_duration(text)
    if span > LONGEST:
        raise InvalidValueError(
            f"{text} is longer than a year; use at most 365d", code="DurationTooLong"
        )
    return span


def format_duration(duration: timedelta) -> str:
    """Return the stored form of a duration. It has no days, because digests cover it."""
    millis = round(duration / timedelta(milliseconds=1))
    parts = []
    for unit, size in (("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)):
        count, millis = divmod(millis, size)
        if count:
            parts.append(f"{count}{unit}")
    return "".join(parts) or "0s"


def format_with_days(duration: timedelta) -> str:
    """Return a duration for a message or a draft, such as `36h` or `90d`."""
    if duration < timedelta(days=2):
        return format_duration(duration)
    rest = duration % timedelta(days=1)
    return f"{duration.days}d{format_duration(rest) if rest else ''}"


def parse_decimal(value: Any, info: ValidationInfo) -> float:
    """Parse a decimal string. The API uses strings because floats do not round-trip exactly.

    Raises:
        ValueError: The value is not a decimal string. Only Python callers may pass a number.
    """
    return _number(value, info, DECIMAL, DECIMAL_LENGTH)


def parse_signed_decimal(value: Any, info: ValidationInfo) -> float:
    """Parse a decimal string that may be large or negative.

    Raises:
        ValueError: The value is not such a string.
    """
    return _number(value, info, SIGNED_DECIMAL, SIGNED_DECIMAL_LENGTH)


def parse_large_decimal(value: Any, info: ValidationInfo) -> float:
    """Parse a decimal string that may be large but not negative.

    Raises:
        ValueError: The value is not such a string.
    """
    return _number(value, info, LARGE_DECIMAL, SIGNED_DECIMAL_LENGTH)


def _number(value: Any, info: ValidationInfo, pattern: str, longest: int) -> float:
    if info.mode == "python" and isinstance(value, int | float):
        return float(value)
    if not isinstance(value, str) or len(value) > longest or not _matches(pattern, value):
        raise InvalidValueError(
            f'{value!r} is not a quoted decimal number; use a value such as "1.5"',
            code="InvalidDecimal",
        )
    return float(value)


def format_decimal(value: float) -> str:
    """Return the text that `parse_decimal` parses to the same number."""
    text = f"{value:.6f}".rstrip("0").rstrip(".")
    return "0" if text == "-0" else text


def known_scheme(uri: str) -> str:
    """Validate the URI and return it unchanged.

    Raises:
        ValueError: The URI has no scheme.
    """
    if not _matches(URI, uri):
        raise InvalidValueError(
            f"{uri!r} has no scheme; use a URI such as models:/churn/3 or s3://bucket/path",
            code="MissingUriScheme",
        )
    return uri


def _matches(pattern: str, text: str) -> bool:
    """Match like RE2 in the API server, where `$` does not match before a trailing newline."""
    return re.search(pattern.removesuffix("$") + r"\Z" * pattern.endswith("$"), text) is not None


Duration = Annotated[
    timedelta,
    BeforeValidator(parse_duration),
    PlainSerializer(format_duration, return_type=str),
    WithJsonSchema(
        {
            "type": "string",
            "maxLength": DURATION_LENGTH,
            "pattern": DURATION,
        }
    ),
]
Decimal = Annotated[
    float,
    BeforeValidator(parse_decimal),
    PlainSerializer(format_decimal, return_type=str),
    WithJsonSchema({"type": "string", "maxLength": DECIMAL_LENGTH, "pattern": DECIMAL}),
]
SignedDecimal = Annotated[
    float,
    BeforeValidator(parse_signed_decimal),
    PlainSerializer(format_decimal, return_type=str),
    WithJsonSchema(
        {"type": "string", "maxLength": SIGNED_DECIMAL_LENGTH, "pattern": SIGNED_DECIMAL}
    ),
]
LargeDecimal = Annotated[
    float,
    BeforeValidator(parse_large_decimal),
    PlainSerializer(format_decimal, return_type=str),
    WithJsonSchema(
        {"type": "string", "maxLength": SIGNED_DECIMAL_LENGTH, "pattern": LARGE_DECIMAL}
    ),
]
Uri = Annotated[str, Field(min_length=1, max_length=2048), AfterValidator(known_scheme)]
Digest = Annotated[str, Field(max_length=71, pattern=r"^sha256:[0-9a-f]{64}$")]
Percent = Annotated[int, Field(ge=0, le=100)]
Name = Annotated[str, Field(max_length=63, pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")]
SecretName = Annotated[
    str,
    Field(
        max_length=253, pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
    ),
]
Quantity = Annotated[
    str, Field(max_length=20, pattern=r"^([1-9][0-9]{0,14}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)?)?$")
]
