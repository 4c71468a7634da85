"""Proposal of the features that a linked table can add: its columns, and windows of its events."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Text
from sluice_core.text import format_count
from sluice_package.schema import ColumnType
from sluice_topics.metadata import ALL_METADATA

from sluice_components.draft.columns import find_date_flaw, find_flaw, is_other_time, looks_personal
from sluice_components.draft.known import (
    LOAD,
    UPDATE,
    VERSION_START,
    find_later_date,
    is_export_time,
)
from sluice_components.draft.links import Link, Table, is_own_id
from sluice_components.draft.names import (
    is_change_name,
    is_id_name,
    is_label_name,
    is_quantity_name,
    split_words,
)
from sluice_components.draft.sample import Sample
from sluice_components.ingest.views.leaks import PERIODS
from sluice_components.project.field_types import parse_duration
from sluice_components.table.declared import to_text
from sluice_components.table.profile import ColumnProfile
from sluice_components.table.times import ZONE_PATTERN, read_unix_times

_WINDOWS: Final = ("1h", "6h", "1d", "7d", "30d", "90d", "365d")
_LEAST_EVENTS: Final = 3
"""The number of events that a typical key should have in the short window."""
_MOST_SUMMARIZED: Final = 4
"""The number of numeric columns that get aggregates. The others get only their latest value."""
_MOST_COUNTED: Final = 4
"""The number of values up to which each value of a category is counted."""
_MOSTLY_DISTINCT: Final = 0.9
_FEW_MISSING: Final = 0.05
"""The share of events without a time up to which a date column is a first choice."""
_ARRIVAL: Final = re.compile(r"arriv|ingest|load|known|receiv|record|insert|publish", re.IGNORECASE)
_NEVER: Final = 2099
"""From this year on, a date stands for an open end."""
_LONG_CODE: Final = 10**7
_CALENDAR: Final = frozenset({"year", "month", "day", "hour", "minute"})
_NUMBERS: Final = frozenset({ColumnType.INTEGER, ColumnType.FLOAT})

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


def _choose_delay(rows: RowTimes, table: Table, known: ColumnProfile) -> Delay:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Feature:
    """A proposed feature."""

    name: str
    type: ColumnType
    column: str = ""
    """The column whose latest value is used. Empty for an aggregate."""
    aggregate: dict[str, Any] | None = None

    @property
    def origin(self) -> str:
        """The column that the feature reads, or "" if it only counts rows."""
        keys = self.aggregate or {}
        read = (*keys.get("where", ()), *(keys.get(one) for one in ("mean", "min", "max")))
        return self.column or next(filter(None, read), "")


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """A linked table, and the features that it could add."""

    table: Table
    link: Link
    settings: dict[str, Any]
    """The view's `time`, `known_at` and `id`, if the table has such columns."""
    max_age: str = ""
    features: tuple[Feature, ...]
    warnings: tuple[str, ...]


def propose_view(
    table: Table, link: Link, taken: Collection[str], now: datetime | None, *, rows: RowTimes | None
) -> Proposal:
    """Propose the columns of a table with a unique key, or summaries of a table of events.

    Args:
        table: The linked table.
        link: Its key.
        taken: The names that other columns already have.
        now: The current time in UTC.
        rows: The times of the main table, if the table is joined by time.
    """
    sample = Sample(table.profile)
    distinct, twins = _separate_twins(table, link)
    taken = {name.lower() for name in taken}
    dates = [one for one in distinct if one.type is ColumnType.TIMESTAMP]
    usable = _list_usable_dates(sample, link, dates, now) if rows else []
    times = {}
    if usable:
        times["time"] = min(
            usable, key=lambda one: (is_change_name(one.name), bool(_ARRIVAL.search(one.name)))
        )
        if not link.other.is_unique:
            times |= _find_arrival(sample, times["time"], dates)
    columns = [
        column
        for column in distinct
        if column is not link.other and column not in times.values() and not find_flaw(column)
    ]
    settings = {key: column.name for key, column in times.items()}
    warnings = (*_iter_warnings(table, link, times), *twins)
    if rows and times and (table.source.is_topic or not link.other.is_unique):
        length, reasons = _choose_delay(rows, table, [*times.values()][-1])
        settings, warnings = settings | {"delay": length}, (*warnings, *reasons)
    if link.other.is_unique:
        features = [_copy(table, one, prefixed=one.name.lower() in taken) for one in columns]
        max_age = ""
    else:
        windows = _choose_windows(sample, link, times["time"]) if times else ("", "")
        features = [*_propose_summaries(table, columns, windows)]
        settings |= _find_event_id(table, link, distinct)
        is_version = any(one.search(settings.get("time", "")) for one in (UPDATE, VERSION_START))
        max_age = "" if is_version else windows[-1]  # a version is valid until the next one
    named = {one.name.lower(): one for one in features}
    return Proposal(
        table=table,
        link=link,
        settings=settings,
        max_age=max_age,
        features=tuple(one for name, one in named.items() if name not in taken),
        warnings=warnings,
    )


def _separate_twins(table: Table, link: Link) -> tuple[list[ColumnProfile], list[str]]:
    """Return the columns whose names differ in more than case, and a warning for each other one."""
    first, columns, warnings = {link.other.name.lower(): link.other.name}, [], []
    for column in table.profile.columns:
        if (name := first.setdefault(column.name.lower(), column.name)) == column.name:
            columns.append(column)
        else:
            warnings.append(
                f"{table.source.title}: {column.name} is left out, because its name differs only "
                f"in case from {name}; rename it to use it"
            )
    return columns, warnings


def _list_usable_dates(
    sample: Sample, link: Link, dates: Sequence[ColumnProfile], now: datetime | None
) -> list[ColumnProfile]:
    """Events get a time even if its column has flaws, because without one they leak the outcome."""
    filled = [one for one in dates if not find_flaw(one)]
    if link.other.is_unique:
        return [
            one
            for one in filled
            if one.name in ALL_METADATA
            or not (is_change_name(one.name) or find_date_flaw(sample, one, now))
        ]
    own = [one for one in filled if not is_other_time(one)]
    nearly_whole = list(filter(_is_nearly_whole, own))
    sound = [
        one
        for one in nearly_whole
        if not find_date_flaw(sample, replace(one, missing=0, odd=()), now)
    ]
    return sound or nearly_whole or own[:1]


def _is_nearly_whole(column: ColumnProfile) -> bool:
    return column.missing + sum(count for _, count in column.odd) <= _FEW_MISSING * column.rows


def _find_arrival(
    sample: Sample, time: ColumnProfile, dates: Sequence[ColumnProfile]
) -> dict[str, ColumnProfile]:
    """Return `known_at`: the last time that nearly every event has, unless updates rewrite it."""
    updates = [one for one in dates if UPDATE.search(one.name) or "last" in split_words(one.name)]
    is_updated = bool(updates and find_later_date(sample, time, updates))
    later = [
        one
        for one in dates
        if one is not time and one not in updates and not (is_updated and LOAD.search(one.name))
        if _is_nearly_whole(one)
        if not is_export_time(sample, one, time) and sample.read(one).max().year < _NEVER
        if _ARRIVAL.search(one.name)
        or (not VERSION_START.search(time.name) and find_later_date(sample, time, [one]))
    ]
    return {"known_at": max(later, key=lambda one: sample.read(one).mean())} if later else {}


def _iter_warnings(table: Table, link: Link, times: dict[str, ColumnProfile]) -> Iterator[str]:
    title = table.source.title
    for column in times.values():
        if column.missing:
            rows = format_count(column.missing, "row")
            yield f"{title}: the view ignores {rows} without {column.name}"
    key = link.other
    keyed = key.rows - key.missing
    if not key.is_unique and key.distinct >= _MOSTLY_DISTINCT * keyed:
        yield (
            f"{title}: a few values of {key.name} occur more than once, so its rows are summarized "
            "as events; if it should have one row per key, remove the duplicates"
        )


def _find_event_id(table: Table, link: Link, columns: Sequence[ColumnProfile]) -> dict[str, str]:
    """Return the `id` setting if some events appear to be delivered more than once."""
    for column in columns:
        is_repeated = not column.is_unique and column.distinct >= _MOSTLY_DISTINCT * column.rows
        if column is not link.other and is_repeated and is_own_id(table, column):
            return {"id": column.name}
    return {}


def _choose_windows(sample: Sample, link: Link, time: ColumnProfile) -> tuple[str, str]:
    """Return a window that usually contains a few events of a key, and a longer one."""
    times: Any = sample.read(time)
    span: timedelta = times.quantile(0.99) - times.quantile(0.01)
    needed = span / (link.other.rows / link.other.distinct) * _LEAST_EVENTS
    fitting = [one for one in _WINDOWS if parse_duration(one) <= span] or [_WINDOWS[0]]
    short = next((n for n, one in enumerate(fitting) if parse_duration(one) >= needed), None)
    short = max(0, len(fitting) - 3) if short is None else min(short, max(0, len(fitting) - 2))
    return fitting[short], fitting[min(short + 2, len(fitting) - 1)]


def _propose_summaries(
    table: Table, columns: Sequence[ColumnProfile], windows: tuple[str, str]
) -> Iterator[Feature]:
    """Yield counts, statistics and latest values. An empty window stands for all rows."""
    short, long = windows
    measured = [
        column
        for column in columns
        if column.name.lower() not in _CALENDAR and not _is_identifier(column)
        if not looks_personal(table.profile, column)
    ]
    for window in windows:
        yield _aggregate(table.name, "count", "*", window)
    numbers = [one for one in measured if one.type in _NUMBERS and not one.is_category]
    for column in numbers[:_MOST_SUMMARIZED]:
        for function, window in (("mean", short), ("min", long), ("max", long)):
            yield _aggregate(f"{table.name}_{column.name}", function, column.name, window)
    for column in measured:
        if column.type is ColumnType.STRING and column.distinct <= _MOST_COUNTED:
            for value, _ in column.values[1:]:
                name = f"{table.name}_{column.name}_{value}"
                yield _aggregate(name, "count", "*", long, where={column.name: value})
        if long and column.type is not ColumnType.TIMESTAMP:
            yield _copy(table, column, prefixed=True)


def _is_identifier(column: ColumnProfile) -> bool:
    """Recognize IDs, and times in an unknown format, by their name or their long, equal length."""
    if column.type is not ColumnType.INTEGER or column.minimum is None:
        return is_id_name(column.name)
    is_even = column.minimum >= _LONG_CODE and len(f"{column.minimum:.0f}") == len(
        f"{column.maximum:.0f}"
    )
    is_serial = column.is_unique and column.maximum == column.minimum + column.rows - 1
    is_date = bool({"date", "timestamp"} & {*split_words(column.name)[-1:]})
    return (
        is_label_name(column.name)
        or is_date
        or ((is_even or is_serial) and not is_quantity_name(column.name))
    )


def _aggregate(subject: str, function: str, column: str, window: str, **more: Any) -> Feature:
    name = re.sub(r"\s+", "_", f"{subject} {function} {window}".strip())
    return Feature(
        name=name,
        type=ColumnType.INTEGER if function == "count" else ColumnType.FLOAT,
        aggregate={"name": name, function: column, **({"over": window} if window else {}), **more},
    )


def _copy(table: Table, column: ColumnProfile, *, prefixed: bool) -> Feature:
    name = f"{table.name}_{column.name}" if prefixed else column.name
    return Feature(name=name, type=column.type, column=column.name)
