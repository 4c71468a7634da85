"""Chooses how long a view waits for events whose time does not show when they became known."""

from typing import Any, Final, NamedTuple

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_topics.metadata import ALL_METADATA

from sluice_components.draft.links import Table
from sluice_components.draft.sample import Sample
from sluice_components.table.arrow_types import to_text
from sluice_components.table.clocks import read_unix_times
from sluice_components.table.profile import ColumnProfile
from sluice_components.table.times import ZONE_PATTERN

_ZONE_HOURS: Final = 14
"""The largest offset of a time zone from UTC."""
_DAY_HOURS: Final = 24
_PERIODS: Final = (
    ("Y", "year", 366),
    ("Q", "quarter", 92),
    ("M", "month", 31),
    ("W-SUN", "week", 7),
    ("W-SAT", "week", 7),
    ("D", "day", 1),
    ("h", "hour", 1 / 24),
)
"""The frequency in pandas, name and greatest number of days of each period, longest first."""


class RowTimes(NamedTuple):
    """The main table and its time column."""

    table: Table
    column: ColumnProfile


class Delay(NamedTuple):
    """The `delay` of a view, which may be empty, and a finding for each of its causes."""

    length: str
    reasons: list[str]


def choose_delay(rows: RowTimes, table: Table, known: ColumnProfile) -> Delay:
    """Return the delay after which an event has certainly happened, if its time is imprecise."""
    hours, reasons, here = 0, [], f"{table.source.title}: {known.name}"
    events, times = (
        Sample(one.profile).read(column).dropna() for one, column in ((table, known), rows)
    )
    # A job would have to hold every delayed record of a topic in memory.
    risk = "a row may see later events" if table.source.is_topic else ""
    period = next(
        (one for one in _PERIODS if _start_periods(events, one[0], table.source.timezone)), None
    )
    if period and not _start_periods(times, period[0], table.source.timezone):
        hours = round(period[2] * _DAY_HOURS)
        effect = risk or "`delay` hides each event until that is over"
        reasons.append(f"{here} shows only the {period[1]}, so {effect}")
    if (has_zone := _has_zone(table, known)) != _has_zone(*rows):
        hours += _ZONE_HOURS
        effect = risk or f"`delay` hides each event for {_ZONE_HOURS} hours"
        reasons.append(
            f"{here} has {'a' if has_zone else 'no'} time zone, unlike {rows.column.name} in "
            f"{rows.table.source.title}, so {effect}; to avoid that, name the zone, as in "
            "--source timezone=UTC"
        )
    length = f"{hours}h" if hours % _DAY_HOURS else f"{hours // _DAY_HOURS}d"
    return Delay(length if hours and not risk else "", reasons)


def _start_periods(times: Any, frequency: str, timezone: str | None) -> bool:
    """Return whether every time is the start of a period, in UTC or in the time zone."""
    local = times.dt.tz_localize("UTC").dt.tz_convert(timezone or "UTC").dt.tz_localize(None)
    before = pd.Timedelta(microseconds=1)
    return any(
        (one.dt.to_period(frequency) != (one - before).dt.to_period(frequency)).all()
        for one in (times, local)
    )


def _has_zone(table: Table, column: ColumnProfile) -> bool:
    cells = table.profile.sample[column.name]
    if table.source.timezone or column.name in ALL_METADATA:  # Kafka uses UTC
        return True
    if pa.types.is_timestamp(cells.type):
        return cells.type.tz is not None
    is_unix = (
        "%Y" not in (table.source.dates or "")
        and pc.count(read_unix_times(to_text(cells), None)).as_py()
    )
    return bool(is_unix or pc.any(pc.match_substring_regex(to_text(cells), ZONE_PATTERN)).as_py())
