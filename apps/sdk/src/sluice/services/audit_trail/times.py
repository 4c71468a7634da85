"""Parses times as people type them, and formats times with their zone."""

import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from sluice.errors import InvalidInputError

Moment = datetime | date | str
_UNITS: Final = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hour", "hours"), 3_600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
    **dict.fromkeys(("w", "week", "weeks"), 604_800),
}
_PART: Final = re.compile(r"(\d{1,9}(?:\.\d+)?) ?([a-z]+) ?")
_AGO: Final = re.compile(rf"((?:{_PART.pattern})+?)(?:ago)?")
_ABSOLUTE: Final = re.compile(
    r"(?P<day>\d{4}-\d\d-\d\d|today|yesterday)?[ T]?"
    r"(?P<clock>\d{1,2}:\d\d(?::\d\d(?:[.,]\d+)?)?)? ?(?P<zone>[a-z+-]\S*)?",
    re.IGNORECASE,
)
_EXAMPLES: Final = (
    "use a value such as 2026-03-01, '2026-03-01 14:30', '2026-03-01 14:30 Europe/Berlin',"
    " 2026-03-01T14:30:00Z, 'yesterday 9:00' or '3h ago'"
)


@dataclass(frozen=True, slots=True)
class Period:
    """A whole day, or one moment. Both ends are included."""

    since: datetime
    until: datetime


def parse_zone(name: str | None) -> tzinfo | None:
    """Return the zone with this name or offset, or None for the zone of this machine."""
    if not name:
        return None
    if name.upper() in {"Z", "UTC", "GMT"}:
        return UTC
    with suppress(ValueError, ZoneInfoNotFoundError, OSError):
        if offset := re.fullmatch(r"(?:UTC)?([+-]\d\d(?::?\d\d)?)", name):
            return time.fromisoformat(f"00:00{offset[1]}").tzinfo
        if "/" in name:  # abbreviations such as CST and IST have several meanings
            return ZoneInfo(name)
    raise InvalidInputError(
        f"{name!r} is not a time zone",
        hint="use UTC, an offset such as +02:00, or a name such as Europe/Berlin",
        code="InvalidTime",
    )


def parse_period(value: Moment, zone: tzinfo | None = None, now: datetime | None = None) -> Period:
    """Parse a day or a moment. Without a zone of its own, it is in `zone` or else local time.

    Raises:
        InvalidInputError: The value is not a time, or is ambiguous.
    """
    now = now or datetime.now(UTC)
    text = " ".join((value.isoformat() if isinstance(value, date) else str(value)).split())
    try:
        if (span := _parse_span(text.lower())) is not None:
            return Period(now - span, now - span)
        if (found := _ABSOLUTE.fullmatch(text)) and (found["day"] or found["clock"]):
            return _build_period(found, parse_zone(found["zone"]) or zone, now)
    except InvalidInputError:
        raise
    except (ValueError, OverflowError, OSError):
        pass
    raise InvalidInputError(f"{text!r} is not a time; {_EXAMPLES}", code="InvalidTime")


def parse_range(
    since: Moment | None, until: Moment | None, zone: tzinfo | None = None
) -> tuple[datetime | None, datetime | None]:
    """Parse the optional ends of a period. A day at either end is included.

    Raises:
        InvalidInputError: A value is not a time, or the ends are in the wrong order.
    """
    start = None if since is None else parse_period(since, zone).since
    end = None if until is None else parse_period(until, zone).until
    if start and end and start > end:
        raise InvalidInputError(
            f"the period starts at {format_time(start, zone)}, after its end",
            hint="swap the two times",
            code="InvalidTime",
        )
    return start, end


def format_time(moment: datetime | None, zone: tzinfo | None = None) -> str:
    """Format a time with its zone, in a form that `parse_period` accepts."""
    if moment is None:
        return "-"
    local = moment.astimezone(zone)
    offset = local.isoformat(timespec="seconds")[19:] if local.utcoffset() else "UTC"
    return f"{local:%Y-%m-%d %H:%M:%S} {offset}"


def _parse_span(text: str) -> timedelta | None:
    if text == "now":
        return timedelta(0)
    parts = _PART.findall(text.removesuffix("ago")) if _AGO.fullmatch(text) else ()
    if not parts or any(unit not in _UNITS for _, unit in parts):
        return None
    return timedelta(seconds=sum(float(number) * _UNITS[unit] for number, unit in parts))


def _build_period(found: re.Match[str], zone: tzinfo | None, now: datetime) -> Period:
    word, today = (found["day"] or "today").lower(), now.astimezone(zone).date()
    named = {"today": today, "yesterday": today - timedelta(days=1)}
    day = named.get(word) or date.fromisoformat(word)
    if not found["clock"]:
        start, end = (datetime.combine(day, one, zone) for one in (time.min, time.max))
        return Period(start.astimezone(UTC), end.astimezone(UTC))
    hour, _, rest = found["clock"].partition(":")
    wall = datetime.combine(day, time.fromisoformat(f"{hour:0>2}:{rest}"), zone)
    moment = wall.astimezone(UTC)
    if moment != wall.replace(fold=1).astimezone(UTC):
        raise InvalidInputError(
            f"{found[0]!r} is ambiguous or does not exist, because the clocks were changed then",
            hint="add an offset such as +01:00",
            code="InvalidTime",
        )
    return Period(moment, moment)
