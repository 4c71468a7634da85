"""Counter samples as Prometheus scraped them, and their exact increases since a cursor. No I/O.

All times are milliseconds on the Prometheus clock. The limits assume a scrape interval of at most
60 s and a scrape timeout of at most 10 s, which are the Prometheus defaults.

Increases allow for resets, and are not extrapolated. A counter's increase depends only on one
scrape and the previous one, so windows add up to the same total wherever they are split.
"""

import re
from array import array
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Self
from zlib import crc32

MAX_SCRAPE_MS = 10_000
"""The longest supported `scrape_timeout`. After it, a scrape is visible or has failed."""
MAX_INTERVAL_MS = 60_000
"""The longest supported `scrape_interval`."""
STALE_MS = 90_000
"""After this long without a sample, a process is considered gone and a revision not scraped."""
CACHED_MS = 300_000
"""How far back the shared samples reach. A cursor needs `STALE_MS` of them before its time."""
MAX_CATCH_UP_MS = 6 * 3_600_000
"""The maximum time span that one window catches up on."""
MAX_CURSOR_AGE_MS = 31 * 24 * 3_600_000
"""The age above which a cursor is discarded and counting restarts."""
LOOKBACK = "1d"
"""How long a counter may have no samples and still continue from its last value."""

Labels = tuple[tuple[str, str], ...]
"""Label names and values, sorted by name, without the metric name."""
NO_TIMES: frozenset[int] = frozenset()
_MAX_COUNT = 2.0**53
MISSING_RATIO = 1.5
"""How many times longer than usual a gap must be for a counter to have missed a scrape."""


INSTANCE_LABEL = "instance"
"""Label with the address that was scraped."""
JOB_LABELS = frozenset({"job", "endpoint"})
"""Labels that identify the scrape job rather than the target."""

_TEXT = re.compile(
    r"([1-9]\d{11,13})(?:;([0-9a-f]{8}(?:,[0-9a-f]{8})*))?(?:\|([0-9.e+-]+(?:,[0-9.e+-]+)*))?"
)
_MAX_MEMBERS = 20


Gains = Counter[str]
"""Increases by the value of the label in which the members of a group differ."""
LastValues = dict[str, tuple[int, float]]
"""The last scrape time and value of each counter of a process."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Series:
    """The scrape times and values of one counter, oldest first."""

    labels: Labels
    times: "array[int]"
    values: "array[float]"
    invalid: frozenset[int] = NO_TIMES
    """The times at which the value was not a valid count. Those scrapes are ignored."""

    def at(self, time: int) -> float | None:
        """Return the value in the scrape at exactly this time, or None if there is none."""
        index = bisect_right(self.times, time) - 1
        return self.values[index] if index >= 0 and self.times[index] == time else None

    def before(self, time: int) -> int:
        """Return the time of the last scrape at or before `time`, or 0 if there is none."""
        index = bisect_right(self.times, time)
        return self.times[index - 1] if index else 0

    def merge(self, later: "Series", since: int) -> "Series":
        """Append a later series without duplicates, and drop samples older than `since`."""
        first = bisect_right(later.times, self.times[-1])
        cut = bisect_right(self.times, since)
        invalid = self.invalid | later.invalid if self.invalid or later.invalid else NO_TIMES
        return Series(
            labels=self.labels,
            times=self.times[cut:] + later.times[first:],
            values=self.values[cut:] + later.values[first:],
            invalid=frozenset(time for time in invalid if time > since) if invalid else NO_TIMES,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class CounterGroup:
    """Counters of one process that differ in one label. They are scraped and reset together."""

    labels: Labels
    """The labels that all members share."""
    members: Mapping[str, Series]
    """The series by the value of the differing label, such as a code, outcome or bucket."""

    newest: int
    """The time of the last scrape."""
    invalid: frozenset[int] = NO_TIMES
    """The times of scrapes in which any member was invalid. No member counts in those scrapes."""

    @property
    def problem(self) -> str:
        """Why the last scrape is invalid, or "" if it is valid."""
        newest = self.newest
        for series in self.members.values():
            if newest in series.invalid:
                return f"{format_labels(series.labels)} {describe_invalid_value(series.at(newest))}"
        return ""

    @property
    def complete_until(self) -> int:
        """The time up to which all members are visible. The newest scrape may be incomplete.

        With remote write, Prometheus receives one scrape in parts, seconds apart.

        Source: `enqueue` and `BatchSendDeadline` in storage/remote/queue_manager.go of Prometheus
        3.5
        """
        newest, ends = self.newest, [series.times for series in self.members.values()]
        if all(times[-1] == newest for times in ends):
            return newest
        before = max((t[-1] if t[-1] < newest else t[-2]) for t in ends if t[0] < newest)
        return min(t[-1] for t in ends if t[-1] >= before)

    @property
    def interval(self) -> int:
        """The time between two scrapes. It is the longest supported one until that is known.

        This is the upper quartile of the recent gaps. A missed scrape lengthens a gap, and Thanos
        shortens many, because each query can return the samples of another Prometheus server.
        """
        times = max((series.times for series in self.members.values()), key=len)
        gaps = sorted(new - old for old, new in pairwise(times[-9:])) or [MAX_INTERVAL_MS]
        return min(gaps[(len(gaps) - 1) * 3 // 4], MAX_INTERVAL_MS)

    def scrapes(self, after: int, until: int) -> list[int]:
        """Return the times of valid scrapes after `after`, up to and including `until`."""
        found: set[int] = set()
        for series in self.members.values():
            begin, end = bisect_right(series.times, after), bisect_right(series.times, until)
            found.update(series.times[begin:end])
        return sorted(found - self.invalid if self.invalid else found)

    def last(self, after: int, until: int) -> int | None:
        """Return the time of the last valid scrape in the range, or None if there is none."""
        if self.invalid:
            return next(reversed(self.scrapes(after, until)), None)
        last = max(series.before(until) for series in self.members.values())
        return last if last > after else None

    def values(self, scrape: int) -> dict[str, float]:
        """Return the value of each member that is present in a scrape."""
        seen = {name: series.at(scrape) for name, series in self.members.items()}
        return {name: value for name, value in seen.items() if value is not None}

    def is_usual_gap(self, name: str, before: int, scrape: int) -> bool:
        """Return whether other members have gaps as long as this member's gap between two scrapes.

        When two Prometheus servers scrape the same processes, Thanos takes each series from the
        server that saw it first. The counters then have different timestamps, but none is missing.

        Source: `dedupSeriesIterator` in pkg/dedup/iter.go of Thanos 0.43
        """
        others = (series for other, series in self.members.items() if other != name)
        gaps = (later - earlier for one in others for earlier, later in pairwise(one.times))
        return scrape - before < MISSING_RATIO * max(gaps, default=0)

    def has_labels(self, labels: Mapping[str, str]) -> bool:
        """Return whether the group has all of the given labels."""
        return labels.items() <= dict(self.labels).items()


def is_count(value: float) -> bool:
    """Return whether a value is a valid count. Above the limit, floats skip integers."""
    return 0 <= value <= _MAX_COUNT and value.is_integer()


def describe_invalid_value(value: float | None) -> str:
    """Describe a value that is not a valid count."""
    return f"has the value {value}, which is not a valid count; check the exporter of this metric"


def format_labels(labels: Labels) -> str:
    """Format labels in PromQL syntax, without the metric name."""
    return "{" + ", ".join(f'{name}="{value}"' for name, value in labels) + "}"


def group_by_process(series: Iterable[Series], differing: str) -> tuple[CounterGroup, ...]:
    """Group series by all labels except `differing`."""
    members: dict[Labels, dict[str, Series]] = {}
    for one in series:
        shared = tuple(label for label in one.labels if label[0] != differing)
        members.setdefault(shared, {})[dict(one.labels).get(differing, "")] = one
    return tuple(
        CounterGroup(
            labels=labels,
            members=found,
            newest=max(one.times[-1] for one in found.values()),
            invalid=NO_TIMES.union(*(one.invalid for one in found.values())),
        )
        for labels, found in members.items()
    )


def deduplicate_targets(groups: Sequence[CounterGroup]) -> Sequence[CounterGroup]:
    """Return one group per process, from the first job that still scrapes it.

    Seldon's documentation recommends its own PodMonitors, and the Sluice charts can create one too.
    Each agent is then scraped twice, and counting both would overstate the evidence.
    """
    by_address: dict[str, list[CounterGroup]] = defaultdict(list)
    for group in groups:
        by_address[dict(group.labels).get(INSTANCE_LABEL, "")].append(group)
    unknown = by_address.pop("", [])
    if len(by_address) + len(unknown) == len(groups):
        return groups  # the usual case: no address twice
    alike = (same for found in by_address.values() for same in _group_same_target(found))
    return [*unknown, *map(_choose_job, alike)]


def _group_same_target(found: Sequence[CounterGroup]) -> Iterable[Sequence[CounterGroup]]:
    """Cluster the groups of one address that differ only in job labels.

    One job may attach more labels than another, but all have the process's own labels.
    """
    if len({dict(group.labels).get("job") for group in found}) == 1:
        return [[group] for group in found]
    names = frozenset.intersection(*(frozenset(dict(group.labels)) for group in found)) - JOB_LABELS
    same: dict[Labels, list[CounterGroup]] = defaultdict(list)
    for group in found:
        same[tuple(label for label in group.labels if label[0] in names)].append(group)
    return same.values()


def _choose_job(same: Sequence[CounterGroup]) -> CounterGroup:
    """Choose a job deterministically, so that no window continues from another job's scrape."""
    if len(same) == 1:
        return same[0]
    newest = max(group.newest for group in same)
    return min((g for g in same if g.newest > newest - STALE_MS), key=lambda group: group.labels)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cursor:
    """The time up to which all samples were counted, except for groups not yet visible.

    A scrape is timestamped at its start and becomes visible at its end. The first scrape of a new
    process can therefore precede the cursor and still have been invisible. The cursor lists the
    first scrapes that *were* counted, and the next window counts the others. The same applies to a
    single counter's first scrape when Prometheus receives a scrape in parts.
    """

    at: int
    """Milliseconds on the Prometheus clock."""
    fresh: frozenset[str] = frozenset()
    """The IDs of counted groups that were first scraped within the last `MAX_SCRAPE_MS`.

    It also has the IDs of single counters that are this new in an older group.
    """
    edges: tuple[float, ...] = ()
    """The bucket edges chosen when counting began, in seconds, with the main one first."""

    @classmethod
    def of(cls, at: int, groups: Sequence[CounterGroup], before: Self | None = None) -> Self:
        """Return the cursor after counting these groups from `before` up to `at`."""
        fresh = {series_id(group.labels) for group in groups if is_new(group, at)}
        for group in groups:
            since = before.counted_until(group) if before else 0
            fresh |= {
                series_id(one.labels)
                for name, one in _new_members(group, at).items()
                if one.before(at) > since or (before and name not in before.unseen_members(group))
            }
        return cls(at=at, fresh=frozenset(fresh))

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Parse a cursor. Return None if it is empty or not a Prometheus cursor."""
        found = _TEXT.fullmatch(text)
        if found is None:
            return None
        fresh = found[2].split(",") if found[2] else ()
        try:
            edges = tuple(map(float, found[3].split(","))) if found[3] else ()
        except ValueError:
            return None
        return cls(at=int(found[1]), fresh=frozenset(fresh), edges=edges)

    @property
    def text(self) -> str:
        """The serialized cursor, which `parse` reads."""
        since = ";".join(filter(None, (str(self.at), ",".join(sorted(self.fresh)))))
        return "|".join(filter(None, (since, ",".join(map(repr, self.edges)))))

    def counted_until(self, group: CounterGroup) -> int:
        """Return the time up to which a group was counted, which is earlier if it was invisible."""
        unseen = is_new(group, self.at) and series_id(group.labels) not in self.fresh
        return self.at - MAX_SCRAPE_MS if unseen else self.at

    def unseen_members(self, group: CounterGroup) -> frozenset[str]:
        """Return the members that were invisible, and so skipped, when the group was counted."""
        young = _new_members(group, self.at).items()
        return frozenset(name for name, one in young if series_id(one.labels) not in self.fresh)


def is_new(group: CounterGroup, at: int) -> bool:
    """Return whether a group's scrapes before `at` are all recent enough to have been invisible."""
    certain = at - MAX_SCRAPE_MS
    return group.last(at - STALE_MS, certain) is None and group.last(certain, at) is not None


def _new_members(group: CounterGroup, at: int) -> dict[str, Series]:
    """Return the new members of a group that is not new itself.

    Large groups return none, because input bins do not need exact counts.
    """
    certain, gone = at - MAX_SCRAPE_MS, at - STALE_MS
    few = group.members.items() if len(group.members) <= _MAX_MEMBERS else ()
    young = {n: one for n, one in few if one.before(certain) <= gone and one.before(at) > certain}
    return young if young and not is_new(group, at) else {}


def series_id(labels: Labels) -> str:
    """Return a short ID for a label set that is the same in every process."""
    return f"{crc32(repr(labels).encode()):08x}"


def last_complete_time(arms: Sequence[Sequence[CounterGroup]], newest: int) -> int:
    """Return the latest time up to which every sample of all arms is visible.

    A regularly scraped process is complete up to its newest sample, once that scrape has all
    counters of the previous one. A silent process is complete up to one scrape timeout ago. An arm
    is never counted past its newest sample, because nothing is known about it after that.

    Args:
        arms: The groups of each counted revision. Arms without groups are ignored.
        newest: The time of the newest sample of any revision.
    """
    certain = newest - MAX_SCRAPE_MS
    limits = [certain if not any(arms) else newest]
    for groups in filter(None, arms):
        limits.append(max(group.newest for group in groups))
        limits.append(min(max(group.complete_until, certain) for group in groups))
    return min(limits)


@dataclass(frozen=True, slots=True)
class CounterInterval:
    """The scrapes of one group that are still to be counted."""

    group: CounterGroup
    before: int | None
    """The last counted scrape, or None if it is older than the loaded samples."""
    scrapes: list[int]
    unseen_members: frozenset[str] = frozenset()
    """Members that were not counted yet, regardless of their value in that scrape."""

    def increase(self, older: Mapping[Labels, float]) -> Gains:
        """Return the counters' increases. `older` has the start values that are not loaded."""
        total: Gains = Counter()
        known = (
            self._first_values(older)
            if self.before is None
            else _values_after(self.group, self.before)
        )
        known = {name: it for name, it in known.items() if name not in self.unseen_members}
        last = self.scrapes[0] if self.before is None else self.before
        for scrape in self.scrapes:
            total.update(_add_scrape(self.group, known, last, scrape))
            last = scrape
        return total

    def _first_values(self, older: Mapping[Labels, float]) -> LastValues:
        known = {name: older.get(series.labels) for name, series in self.group.members.items()}
        begun = self.scrapes[0]
        return {name: (begun, value) for name, value in known.items() if value is not None}


def intervals_since(
    groups: Iterable[CounterGroup], cursor: Cursor, until: int
) -> list[CounterInterval]:
    """Return the intervals to count from a cursor up to and including `until`.

    Args:
        groups: The groups, with their samples from `STALE_MS` before the cursor.
        cursor: The position up to which samples were counted.
        until: The time of the next cursor.
    """
    found = []
    for group in groups:
        start = cursor.counted_until(group)
        if scrapes := group.scrapes(start, until):
            before = group.last(cursor.at - STALE_MS, start)
            found.append(CounterInterval(group, before, scrapes, cursor.unseen_members(group)))
    return found


def _values_after(group: CounterGroup, scrape: int) -> LastValues:
    """Return the last known value of each member after a counted scrape."""
    now = group.values(scrape)
    known = {name: (scrape, value) for name, value in now.items()}
    if len(now) == len(group.members):
        return known
    since = last = scrape - STALE_MS
    times = (series.before(scrape) for series in group.members.values())
    if any(since < time < scrape for time in times):  # some appear only in earlier scrapes
        known = {}
        for earlier in (*group.scrapes(since, scrape - 1), scrape):
            _add_scrape(group, known, last, earlier)
            last = earlier
    return known


def _add_scrape(group: CounterGroup, known: LastValues, last: int, scrape: int) -> dict[str, int]:
    """Return the increases in a scrape, and update `known` with its values.

    If any counter decreased, the whole process restarted. A counter starts from zero if it is new
    or was missing for a while.
    """
    now = group.values(scrape)
    if any(value < known[name][1] for name, value in now.items() if name in known):
        known.clear()
    gains = {}
    for name, value in now.items():
        time, stood = known.get(name, (last, 0.0))
        goes_on = time == last or group.is_usual_gap(name, time, scrape)
        gains[name] = int(value - stood if goes_on else value)
        known[name] = scrape, value
    return gains
