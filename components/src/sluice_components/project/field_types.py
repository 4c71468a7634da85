"""Field types of the project file: durations, timestamps and names."""

import re
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ByteSize,
    ConfigDict,
    Field,
    PlainSerializer,
)
from pydantic.json_schema import WithJsonSchema
from sluice_base import times
from sluice_base.errors import InvalidValueError

_DATE = re.compile(r"\d{4}-\d{2}-\d{2}")
_MOMENT_SCHEMA = {"type": "string", "examples": ["2013-01-31", "2013-01-31T18:00:00Z"]}
_LABEL = re.compile(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
_LABEL_LENGTH = 45
_DURATION_SCHEMA = {
    "type": "string",
    "pattern": r"^(\d+(\.\d+)?(ms|[smhdw]))+$",
    "examples": ["0s", "12h"],
}
AS_PARAMETER = {"sluice": "parameter"}
"""Serialization context that preserves numeric types in a Kubeflow parameter."""


class Section(BaseModel):
    """Base class of all project file sections. It is frozen and rejects unknown keys."""

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        validate_by_name=True,
        validate_by_alias=True,
        serialize_by_alias=True,
        use_attribute_docstrings=True,
        allow_inf_nan=False,
        defer_build=True,
    )


def parse_duration(value: Any) -> Any:
    """Parse a string such as `90s`, `12h` or `1d12h` as a `timedelta`. Other types pass through.

    Raises:
        ValueError: The string is not a duration in whole seconds.
    """
    if not isinstance(value, str):
        return value
    duration = times.parse_duration(value)
    if duration.microseconds:
        raise InvalidValueError(
            f"{value} is not a whole number of seconds", hint="round it", code="InvalidDuration"
        )
    return duration


def format_duration(value: timedelta) -> str:
    """Format a duration in whole seconds, in the syntax of `parse_duration`."""
    return f"{int(value.total_seconds())}s"


def describe_duration(value: timedelta) -> str:
    """Format a duration for display, such as `7 days` or `12 hours`."""
    is_long = abs(value) >= timedelta(days=2)
    unit, length = ("day", timedelta(days=1)) if is_long else ("hour", timedelta(hours=1))
    amount = value / length
    text = f"{amount:,.0f}" if abs(amount) >= 100 else f"{amount:.3g}"  # noqa: PLR2004 - 3 digits
    return f"1 {unit}" if text == "1" else f"{text} {unit}s"


def require_date(value: Any) -> Any:
    """Return the value if it starts with a date. Pydantic would read 2024 as a Unix timestamp.

    Raises:
        ValueError: The value does not start with a date.
    """
    if isinstance(value, datetime) or (isinstance(value, str) and _DATE.match(value)):
        return value
    raise InvalidValueError("must be a date or a timestamp, such as 2013-01-31", code="InvalidDate")


def to_naive_utc(value: datetime) -> datetime:
    """Convert a datetime to naive UTC. A naive datetime is assumed to be in UTC."""
    return value if value.tzinfo is None else value.astimezone(UTC).replace(tzinfo=None)


def require_dns_label(value: str) -> str:
    """Return the value if it is valid as part of a Kubernetes object name.

    Raises:
        ValueError: The value is invalid. The message suggests a similar valid name.
    """
    if _LABEL.fullmatch(value) and len(value) <= _LABEL_LENGTH:
        return value
    near = re.sub(r"[^a-z0-9]+", "-", value.lower())[:_LABEL_LENGTH].strip("-") or "my-model"
    raise InvalidValueError(
        f"must consist of lower-case letters, digits and dashes, with at most {_LABEL_LENGTH} "
        f"characters, for example {near!r}",
        code="InvalidName",
    )


Duration = Annotated[
    timedelta,
    BeforeValidator(parse_duration),
    Field(ge=timedelta(0)),
    PlainSerializer(format_duration, return_type=str, when_used="json"),
    WithJsonSchema(_DURATION_SCHEMA),
]
"""A length of time such as `90s`, `12h` or `7d`."""

Moment = Annotated[
    datetime,
    BeforeValidator(require_date),
    AfterValidator(to_naive_utc),
    WithJsonSchema(_MOMENT_SCHEMA),
]
"""A date, or date and time, in UTC."""

DnsLabel = Annotated[
    str,
    AfterValidator(require_dns_label),
    WithJsonSchema({"type": "string", "pattern": _LABEL.pattern, "maxLength": _LABEL_LENGTH}),
]
"""An RFC 1123 label used in object names: up to 45 lower-case letters, digits and dashes."""

ColumnName = Annotated[str, Field(min_length=1)]
"""The name of a column."""

Share = Annotated[float, Field(gt=0, lt=1)]
"""A fraction strictly between 0 and 1."""

ByteCount = Annotated[
    ByteSize, Field(gt=0), WithJsonSchema({"type": "string", "examples": ["500MB", "4GiB"]})
]
"""A size such as `500MB` or `4GiB`."""
