"""Parse cron schedules in Kubeflow's format: six fields, starting with seconds.

Invariant: Kubeflow accepts every expression accepted here, with the same meaning.
Source: the parser and the schedule of robfig/cron 1.2, which Kubeflow 2.17 uses
"""

import calendar
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import product
from typing import Final

from sluice_components.errors import ProjectError

ZONE: Final = "UTC"
"""The time zone of Kubeflow's schedules, unless `cronScheduleTimezone` sets another."""
_PART: Final = re.compile(r"(?P<first>[*?]|\w+)(-(?P<last>\w+))?(/(?P<step>\d+))?")
_CLASSIC, _KUBEFLOW = 5, 6
_SUNDAY: Final = 7
_FURTHEST: Final = timedelta(days=5 * 366)
"""The search horizon, which is long enough to include a February 29."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _FieldRange:
    """The allowed values of a cron field."""

    name: str
    least: int
    most: int
    words: tuple[str, ...] = ()
    """Names for the values, starting at `least`."""
    open_most: int = 0
    """The end of an open range, or 0 to use `most`."""

    @property
    def end(self) -> int:
        """The last number of `*` and of `5/10`."""
        return self.open_most or self.most


_RANGES: Final = (
    _FieldRange(name="second", least=0, most=59),
    _FieldRange(name="minute", least=0, most=59),
    _FieldRange(name="hour", least=0, most=23),
    _FieldRange(name="day", least=1, most=31),
    _FieldRange(
        name="month", least=1, most=12, words=tuple(m.lower() for m in calendar.month_abbr[1:])
    ),
    _FieldRange(
        name="weekday",
        least=0,
        most=_SUNDAY,
        words=("sun", *(day.lower() for day in calendar.day_abbr[:6])),
        open_most=_SUNDAY - 1,
    ),
)


def to_kubeflow_cron(text: str) -> str:
    """Convert a five-field (crontab) or six-field cron expression to Kubeflow's six fields.

    Raises:
        ProjectError: The expression is invalid, or a number is out of range.
    """
    fields = text.split()
    if len(fields) not in {_CLASSIC, _KUBEFLOW}:
        raise _build_error(text)
    fields = ["0", *fields] if len(fields) == _CLASSIC else fields
    values = [
        _parse_field(field, about, text) for field, about in zip(fields, _RANGES, strict=True)
    ]
    if _SUNDAY in values[-1] and not _is_wildcard(fields[-1]):  # crontab allows 7 for Sunday
        fields[-1] = ",".join(str(day) for day in sorted({day % _SUNDAY for day in values[-1]}))
    return " ".join(fields)


def find_next_time(cron: str, after: datetime) -> datetime | None:
    """Return the next scheduled time in the zone of `after`, or None if none is in five years.

    Raises:
        ProjectError: The cron expression is invalid.
    """
    fields = to_kubeflow_cron(cron).split()
    seconds, minutes, hours, days, months, weekdays = (
        _parse_field(field, about, cron) for field, about in zip(fields, _RANGES, strict=True)
    )
    either = not (_is_wildcard(fields[3]) or _is_wildcard(fields[5]))
    midnight = after.replace(hour=0, minute=0, second=0, microsecond=0)
    for number in range(_FURTHEST.days):
        day = midnight + timedelta(days=number)
        hits = (day.day in days, day.isoweekday() % _SUNDAY in weekdays)
        if day.month in months and (any(hits) if either else all(hits)):
            times = product(sorted(hours), sorted(minutes), sorted(seconds))
            moments = (day.replace(hour=h, minute=m, second=s) for h, m, s in times)
            found = next((moment for moment in moments if moment > after), None)
            if found is not None:
                return found
    return None


def _is_wildcard(field: str) -> bool:
    return field[0] in "*?"


def _parse_field(field: str, about: _FieldRange, text: str) -> set[int]:
    return {value for part in field.split(",") for value in _parse_part(part, about, text)}


def _parse_part(part: str, about: _FieldRange, text: str) -> Iterator[int]:
    found = _PART.fullmatch(part)
    if found is None:
        raise _build_error(text, part)
    if _is_wildcard(part):
        first, last = about.least, about.end
    else:
        first = _parse_number(found["first"], about, text)
        last = _parse_number(found["last"], about, text) if found["last"] else first
        last = about.end if found["step"] and not found["last"] else last
    step = int(found["step"] or 1)
    if last < first or step < 1:
        raise _build_error(text, part)
    yield from range(first, last + 1, step)


def _parse_number(word: str, about: _FieldRange, text: str) -> int:
    if word.lower() in about.words:
        return about.least + about.words.index(word.lower())
    if not word.isdecimal():
        raise _build_error(text, word)
    if not about.least <= int(word) <= about.most:
        raise ProjectError(
            f"{text!r}: {word} is not a valid {about.name}",
            hint=f"use a value from {about.least} to {about.most}",
            code="CronValueOutOfRange",
        )
    return int(word)


def _build_error(text: str, part: str = "") -> ProjectError:
    about = f"{part!r} in {text!r}" if part else repr(text)
    return ProjectError(
        f"{about}: invalid cron syntax",
        hint="specify minute, hour, day, month and weekday, such as '30 4 * * 1'",
        code="InvalidCron",
    )
