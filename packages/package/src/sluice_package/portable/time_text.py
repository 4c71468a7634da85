"""Parses one time in any format that training reads: ISO 8601, local formats and Unix time."""

import re
from datetime import UTC, datetime, timedelta, tzinfo
from functools import cache
from zoneinfo import ZoneInfo, available_timezones

from .number_text import MAX_LENGTH, PLAIN
from .times import has_zone, parse_time

UNIX_UNITS = {"unix-s": 1, "unix-ms": 10**3, "unix-us": 10**6, "unix-ns": 10**9, "%s": 1}
"""The values of `dates` that state a unit of Unix time, with its ticks per second."""
UNIX_RANGE = (315_532_800, 4_102_444_800)
"""From 1980 to 2099, in seconds. In this range, the size of a Unix time shows its unit."""
COMPACT_HOUR = r"^(?:19|20)[0-9]{2}(?:0[1-9]|1[0-2])(?:0[1-9]|[12][0-9]|3[01])(?:[01][0-9]|2[0-3])$"
"""A date and hour such as 2024013112, which could also be Unix seconds."""
NAMED_UTC = r"(:[0-9.]+) ?(?:UTC|GMT)$"
"""The timestamp suffix used by BigQuery and others: `2024-07-01 12:00:00 UTC`."""
NAMED_ZONE = r"^(?P<local>.*:[0-9.]+(?: ?[AP]M)?) (?P<zone>[A-Z][A-Za-z]+(?:/[\w+-]+){1,2})$"
"""A local time and its zone, as Athena and Trino write them: `2024-07-01 12:00:00 Asia/Tokyo`."""
SPREADSHEET_DAYS, SPREADSHEET_EPOCH = (32_874, 73_051), 25_569
"""The day numbers that spreadsheets have for the years 1990 to 2099, and that of 1970-01-01."""
DATE_PARTS = r"^(\w+)[./, -]+(\w+)[./, -]+(\w+)[T, ]*"
LAST_SURE_YEAR = 2029
"""Two-digit years from 30 to 68 mean 19xx in spreadsheets but 20xx in strptime."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_CLOCK = re.compile(r"[0-9]+([:.])[0-9]+(\1[0-9]+)?(\.[0-9]+)?(\s+[AaPp][Mm])?")
_ORDERS = {"day-first": "%d %m", "month-first": "%m %d"}
list_zones = cache(available_timezones)
_SHORT_NAME, _FULL_YEAR = 3, 4


def parse_written_time(
    text: str, dates: str | None, last_year: int | None, timezone: str | None
) -> datetime | None:
    """Return the time in UTC, or None if it is invalid or ambiguous.

    The arguments after `text` are the settings of a source. A local time that a clock change
    repeats or skips gets the offset that applied before the change.
    """
    if len(text) > MAX_LENGTH:
        return None
    if "%" not in (dates or "") and (named := re.match(NAMED_ZONE, text)):
        if named["zone"] not in list_zones():
            return None
        text, timezone = named["local"], named["zone"]
    try:
        found = None if dates in UNIX_UNITS else _parse_calendar(text, dates, last_year)
        found = found or _parse_unix(text, UNIX_UNITS.get(dates or ""))
        if found is None:
            is_unix = dates in UNIX_UNITS
            found = _parse_calendar(text, None, last_year) if is_unix else _parse_day_number(text)
        if found and found.tzinfo is None:
            found = found.replace(tzinfo=ZoneInfo(timezone) if timezone else UTC)

    except (ValueError, OverflowError):
        return None
    try:
        return found and found.astimezone(UTC)
    except OverflowError:  # such as the end of the year 9999
        return found and found.replace(tzinfo=UTC)


def find_unix_unit(number: float) -> int | None:
    """Return the ticks per second that put a number in `UNIX_RANGE`, if any."""
    first, end = UNIX_RANGE
    return next((one for one in UNIX_UNITS.values() if first * one <= number < end * one), None)


def _parse_unix(text: str, unit: int | None) -> datetime | None:
    if not re.match(PLAIN, text) or (unit is None and re.match(COMPACT_HOUR, text)):
        return None
    if (unit := unit or find_unix_unit(float(text))) is None:
        return None
    is_whole = text.removeprefix("-").isdecimal()
    micros = int(text) * 10**6 // unit if is_whole else round(float(text) * (10**6 / unit))
    return _EPOCH + timedelta(microseconds=micros)


def _parse_day_number(text: str) -> datetime | None:
    if not (re.match(PLAIN, text) and SPREADSHEET_DAYS[0] <= float(text) < SPREADSHEET_DAYS[1]):
        return None
    millis = round((float(text) - SPREADSHEET_EPOCH) * 86_400_000)
    return _EPOCH.replace(tzinfo=None) + timedelta(milliseconds=millis)


def _parse_calendar(text: str, dates: str | None, last_year: int | None) -> datetime | None:
    if dates and "%" in dates:
        found = _parse_pattern(text, dates, last_year)
        # strptime is lenient, so only an exact match takes precedence over ISO 8601.
        return found if found and found.strftime(dates) == text else _parse_iso(text) or found
    text, is_utc = re.subn(NAMED_UTC, r"\1", text)
    if (found := _parse_iso(text)) is None:
        text = re.sub(DATE_PARTS, r"\1 \2 \3 ", text).strip()
        found = _parse_pattern(text, _choose_pattern(text, dates), last_year)
    return found.replace(tzinfo=UTC) if found and is_utc else found


def _parse_iso(text: str) -> datetime | None:
    if not isinstance(found := parse_time(text).item(), datetime):
        return None
    return found.replace(tzinfo=UTC) if has_zone(text) else found


def _parse_pattern(text: str, pattern: str, last_year: int | None) -> datetime | None:
    zone: tzinfo | None = UTC if has_zone_in_pattern(pattern) else None
    if "%Z" in pattern and (name := next(filter(list_zones().__contains__, text.split()), None)):
        zone, pattern = ZoneInfo(name), pattern.replace("%Z", name)  # strptime knows only UTC
    if "%f" in pattern:  # pandas also reads nanoseconds
        text = re.sub(r"([.,][0-9]{6})[0-9]+", r"\1", text)
    try:
        found = datetime.strptime(text, pattern)  # noqa: DTZ007 - the zone is added below
    except (ValueError, re.error):
        return None
    if "%y" in pattern and last_year is not None:
        found = found.replace(year=found.year + (last_year - found.year) // 100 * 100)
    elif "%y" in pattern and found.year > LAST_SURE_YEAR:
        return None
    return found.replace(tzinfo=found.tzinfo or zone)


def has_zone_in_pattern(pattern: str) -> bool:
    """Return whether the times that match a strptime pattern state their zone."""
    return re.search(r"%[zZ]|Z$|UTC|GMT", pattern) is not None


def _choose_pattern(text: str, order: str | None) -> str:
    """Return the only pattern that can match three date parts and an optional clock."""
    first, second, third, rest = [*text.split(" ", 3), "", "", ""][:4]
    year = "%Y" if len(third) == _FULL_YEAR else "%y"
    if first.isalpha():
        day = f"{'%b' if len(first) == _SHORT_NAME else '%B'} %d %Y"
    elif second.isalpha():
        day = f"%d %b {year}" if len(second) == _SHORT_NAME else "%d %B %Y"
    elif len(first) != _FULL_YEAR and order in _ORDERS:
        day = f"{_ORDERS[order]} {year}"
    else:
        day = "%Y %m %d"
    if (clock := _CLOCK.fullmatch(rest)) is None:
        return day
    sign, seconds, fraction, half = clock.groups("")
    parts = "%I" if half else "%H", f"{sign}%M", seconds and f"{sign}%S"
    return f"{day} {''.join(parts)}{seconds and fraction and '.%f'}{half and ' %p'}"
