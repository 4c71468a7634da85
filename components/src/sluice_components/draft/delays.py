"""Chooses how long a view waits for events whose time does not show when they became known."""

from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Text
from sluice_topics.metadata import ALL_METADATA

from sluice_components.draft.links import Table
from sluice_components.draft.sample import Sample
from sluice_components.ingest.views.leaks import PERIODS
from sluice_components.table.arrow_types import to_text
from sluice_components.table.clocks import read_unix_times
from sluice_components.table.profile import ColumnProfile
from sluice_components.table.times import ZONE_PATTERN

_HOUR, _DAY = 3600, 86_400
_ZONE_HOURS: Final = 14
"""The largest offset of a time zone from UTC."""
_UNITS: Final = {"d": _DAY, "h": _HOUR, "m": 60, "s": 1}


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
    reasons, here = [], f"{table.source.title}: {known.name}"
    # A job would have to hold every delayed record of a topic in memory.
    risk = "a row may see later events" if table.source.is_topic else ""
    if seconds := _find_period(_read_seconds(table, known), _read_seconds(*rows)):
        effect = risk or "`delay` hides each event until its period has ended"
        reasons.append(f"{here} has a precision of only {_format_length(seconds)}, so {effect}")
    if (has_zone := _has_zone(table, known)) != _has_zone(*rows):
        seconds += _ZONE_HOURS * _HOUR
        there = f"{rows.column.name} in {rows.table.source.title}"
        effect = risk or f"`delay` hides each event for {_ZONE_HOURS} hours"
        reasons.append(
            f"{here} has {'an absolute time' if has_zone else 'no time zone'}, unlike {there}, so "
            f"{effect}; pass the zone in which {(rows.column if has_zone else known).name} was "
            + Text("recorded with {--source timezone=ZONE}")
        )
    return Delay(_format_length(seconds) if seconds and not risk else "", reasons)


def _read_seconds(table: Table, column: ColumnProfile) -> Any:
    times = Sample(table.profile).read(column).dropna()
    return np.unique(times.to_numpy("datetime64[us]")).astype(np.int64) / 1e6


def _find_period(events: Any, rows: Any) -> int:
    """Return the seconds to which the events' times are rounded, unless the rows' times are too."""
    if len(events) <= 1 or (events % 1).any():
        return 0
    gaps = np.diff(events).astype(np.int64)
    period = step = int(np.gcd.reduce(gaps))
    if step % _HOUR == 0:  # a clock change can shorten a period by an hour
        fitting = (most * _DAY for least, most in PERIODS if gaps.min() + _HOUR >= least * _DAY)
        period = next(fitting, step)
    since = rows - events[np.maximum(np.searchsorted(events, rows, "right") - 1, 0)]
    is_inside = (since > 0) & (since < min(period, gaps.min()))
    return period if is_inside.any() or (since % step).any() else 0


def _format_length(seconds: int) -> str:
    return next(f"{seconds // size}{unit}" for unit, size in _UNITS.items() if seconds % size == 0)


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
