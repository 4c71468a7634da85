"""Parses the ISO 8601 timestamp formats that pandas accepts during training."""

import re

import numpy as np

_TIME = re.compile(
    r"""
    (?P<year>\d{4})
    (?: (?P<dash>[-./\\ ])? (?P<month>(?(dash)\d\d?+|\d\d(?=\d)))
      (?: (?(dash)(?P=dash)) (?P<day>(?(dash)\d\d?+|\d\d))
        (?: [T ] (?P<hour>\d\d|\d(?=:))
          (?: (?P<colon>:)? (?P<minute>(?(colon)\d\d?+|\d\d))
            (?: (?(colon):) (?P<second>(?(colon)\d\d?+|\d\d)) (?:\.(?P<fraction>\d{0,18}))? )?
          )?
          \s*+ (?: Z | (?P<sign>[-+]) (?P<zone_hours>\d\d?+) (?::?(?P<zone_minutes>\d\d?)|\Z) )? \s*
        )?
      )?
    )?
    """,
    re.VERBOSE | re.ASCII,
)
_NOT_A_TIME = np.datetime64("NaT", "us")
_HOURS_PER_DAY = 24
_MINUTES_PER_HOUR = 60


def parse_time(text: str | None) -> np.datetime64:
    """Return the time in UTC with microsecond precision, or NaT if the text is invalid."""
    match = _TIME.fullmatch(text or "")
    if match is None:
        return _NOT_A_TIME
    part = match.groupdict("0")
    hours, minutes = int(part["zone_hours"]), int(part["zone_minutes"])
    if hours >= _HOURS_PER_DAY or minutes >= _MINUTES_PER_HOUR:
        return _NOT_A_TIME
    date = f"{part['year']}-{match['month'] or 1:0>2}-{match['day'] or 1:0>2}"
    clock = f"{part['hour']:0>2}:{part['minute']:0>2}:{part['second']:0>2}.{part['fraction']:0<6.6}"
    try:
        local = np.datetime64(f"{date}T{clock}", "us")
    except ValueError:
        return _NOT_A_TIME
    ahead = (hours * _MINUTES_PER_HOUR + minutes) * (-1 if part["sign"] == "-" else 1)
    return local - np.timedelta64(ahead, "m") if ahead else local


def has_zone(text: str) -> bool:
    """Return whether an ISO 8601 timestamp states its offset from UTC."""
    match = _TIME.fullmatch(text)
    return bool(match and (match["sign"] or "Z" in text))
