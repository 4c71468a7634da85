"""Counter samples as Prometheus scraped them, in groups that reset together. No I/O.

All times are milliseconds on the Prometheus clock. The limits assume a scrape interval of at most
60 s and a scrape timeout of at most 10 s, which are the Prometheus defaults.
"""

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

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
