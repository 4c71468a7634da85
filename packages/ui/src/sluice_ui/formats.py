"""Template filters for times, numbers and messages."""

import math
import re
from datetime import UTC, datetime
from typing import Final

from markupsafe import Markup, escape

MISSING: Final = "n/a"
Moment = datetime | str | float
"""A datetime, an ISO 8601 text, or seconds since the epoch."""
_UNITS: Final = (("day", 86400), ("hour", 3600), ("minute", 60), ("second", 1))
_CODE: Final = re.compile(r"`([^`\n]+)`")
_THOUSAND: Final = 1000
_MILLION: Final = 1e6
_EXPONENT_FROM: Final = 1e12


def to_datetime(moment: Moment) -> datetime:
    """Return a moment in UTC. A time without a zone is taken to be in UTC."""
    if isinstance(moment, int | float):
        return datetime.fromtimestamp(moment, UTC)
    parsed = datetime.fromisoformat(moment) if isinstance(moment, str) else moment
    return parsed.astimezone(UTC) if parsed.tzinfo else parsed.replace(tzinfo=UTC)


def format_moment(moment: Moment) -> str:
    """Return a moment as `2026-01-31 14:03:27 UTC`."""
    return f"{to_datetime(moment):%Y-%m-%d %H:%M:%S} UTC"


def format_time(moment: Moment | None) -> Markup:
    """Return a `<time>` element with the date and time."""
    if not moment:
        return escape(MISSING)
    stamp = to_datetime(moment).isoformat(timespec="seconds")
    return Markup('<time datetime="{}">{}</time>').format(stamp, format_moment(moment))


def format_age(moment: Moment | None, now: datetime | None = None) -> Markup:
    """Return a `<time>` element such as `3 minutes ago`, with the exact time as its tooltip."""
    if not moment:
        return escape(MISSING)
    at = to_datetime(moment)
    seconds = ((now or datetime.now(UTC)) - at).total_seconds()
    span = format_span(abs(seconds))
    return Markup('<time datetime="{}" title="{}">{}</time>').format(
        at.isoformat(timespec="seconds"),
        format_moment(at),
        f"in {span}" if seconds <= -1 else f"{span} ago",
    )


def format_span(seconds: float) -> str:
    """Return a duration in the largest unit of which it has at least two, such as `90 minutes`."""
    unit, size = next((one for one in _UNITS if seconds >= 2 * one[1]), _UNITS[-1])
    count = int(seconds // size)
    return f"{count} {unit}{'' if count == 1 else 's'}"


def format_number(value: float | None, digits: int = 3) -> str:
    """Return a number with thousands separators, or else with `digits` significant digits."""
    if value is None or math.isnan(value):
        return MISSING
    if math.isinf(value):
        return "∞" if value > 0 else "-∞"
    if abs(value) < _EXPONENT_FROM and (isinstance(value, int) or abs(value) >= _THOUSAND - 0.5):
        return f"{value:,.0f}"
    return f"{value + 0.0:.{digits}g}"


def format_evidence(e_value: float) -> str:
    """Return an e-value, without the digits of one that is far beyond any threshold."""
    if e_value > _MILLION:
        return "over 1 million"
    return "under 0.001" if e_value < 1 / _THOUSAND else format_number(e_value)


def format_percent(fraction: float | None, digits: int = 3) -> str:
    """Return a fraction as a percentage."""
    text = format_number(None if fraction is None else 100.0 * fraction, digits)
    return text if text == MISSING else f"{text}%"


def capitalize(text: str) -> str:
    """Return a text with an upper-case first letter, and the rest unchanged."""
    return text[:1].upper() + text[1:]


def format_prose(text: str) -> Markup:
    """Escape a message, and show the parts in backticks as code."""
    parts = _CODE.split(str(text))
    return Markup().join(
        Markup("<code>{}</code>").format(part) if index % 2 else part
        for index, part in enumerate(parts)
    )
