"""Makes a window comparable although each process is scraped at its own moment. No I/O.

Prometheus spreads the scrapes of a job over the whole interval. A window therefore ends with a
scrape of the candidate, and has at least one scrape of every process. The periods of the processes
still differ by up to an interval. That matters only if the rates change, so the window also waits
for stable's next scrapes, and reports what they leave in doubt as a `ScrapeOffset`.

Source: `Target.offset` in scrape/target.go of Prometheus
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import combinations, pairwise, takewhile
from math import ceil, sqrt
from sys import maxsize
from typing import NamedTuple

from sluice_core.api.metric import DEFAULT_MAX_BURST
from sluice_core.types import Arm, ScrapeOffset

from sluice_operator.evidence.prometheus.counters import (
    MAX_SCRAPE_MS,
    MISSING_RATIO,
    STALE_MS,
    CounterGroup,
    CounterInterval,
    Gains,
)

_NOISE = 2.5
"""Two scrapes differ if they are this many standard deviations apart."""
_INCIDENT = 2
"""An incident multiplies the share of bad requests by more than this, unlike most bursts."""
_WITNESSES = 2
"""Stable's later scrapes rule out an incident once they have this many requests per request of the
candidate. The window then need not wait for stable's other processes."""
_MAX_STEP = 10
"""The largest factor by which a step is assumed to raise the odds of the candidate's weight."""
_NO_DOUBT = ScrapeOffset()

Range = Callable[[CounterGroup], tuple[int, int]]
"""Selects the scrapes of a process: those after the first time, up to and including the second."""


class Counts(NamedTuple):
    """All requests of some scrapes, and the bad ones for each latency edge or for the gate."""

    total: int
    bad: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Processes:
    """The counters of one revision."""

    groups: Sequence[CounterGroup]
    measure: Callable[[Gains], Counts]
    bad_groups: Sequence[CounterGroup] | None = None
    """The bad events, if another metric has them."""

    def count(self, select: Range) -> Counts:
        """Return the counts of the selected scrapes."""
        counts = self.measure(_sum_gains(self.groups, select))
        if self.bad_groups is None:
            return counts
        return Counts(counts.total, (_sum_gains(self.bad_groups, select).total(),))

    def list_scrapes(self, after: int, until: int) -> list[int]:
        """Return the times at which any process was scraped, oldest first."""
        return sorted({time for group in self.groups for time in group.scrapes(after, until)})

    def find_begin(self, start: int) -> int:
        """Return when the period of the earliest scrape after a cursor begins."""
        counted = (group.last(start - STALE_MS, start) for group in self.groups)
        return min(filter(None, counted), default=start)

    def list_recent(self, start: int) -> list[CounterGroup]:
        """Return the processes that were not yet gone at a cursor."""
        return [group for group in self.groups if group.newest > start - STALE_MS]

    def is_awaited(self, after: int, until: int) -> bool:
        """Return whether a process has no scrape in the range, and was not due for one."""
        return any(
            after >= (group.last(0, until) or 0) > until - group.interval for group in self.groups
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Period:
    """The scrapes of both revisions after a cursor."""

    stable: Processes
    candidate: Processes
    start: int
    is_split: bool
    """Whether the gate compares the numbers of requests instead of their shares of bad ones."""

    def choose_end(self, complete: int, newest: int) -> tuple[int, ScrapeOffset | None]:
        """Return the end of the window, which is its start while it must wait.

        Args:
            complete: The time up to which all scrapes are visible.
            newest: The time of the newest sample of any revision.
        """
        ends = self.candidate.list_scrapes(self.start, complete)
        if ends == self.stable.list_scrapes(self.start, complete):  # the same processes
            return complete, self._add_latest(self._check_step(complete), complete)
        for end in takewhile(self._has_all_processes, reversed(ends)):
            if self.is_split and self._knows_all_processes(end, complete):
                return end, self._compare_loads(end)
            if not self.is_split and (offset := self._compare_rates(end, newest)):
                return end, self._add_latest(offset, end)
        return self.start, self._add_latest(_NO_DOUBT, self.start)

    def force_end(self, end: int) -> ScrapeOffset | None:
        """Return the doubt of a window that cannot wait any longer."""
        if self.is_split:
            return ScrapeOffset(is_unsteady=True)
        return self._compare_rates(end, newest=maxsize)

    def find_begin(self) -> int:
        """Return the time of the earliest request that the next window can contain."""
        return min(one.find_begin(self.start) for one in (self.stable, self.candidate))

    @property
    def _recent(self) -> list[CounterGroup]:
        return self.stable.list_recent(self.start) + self.candidate.list_recent(self.start)

    def _has_all_processes(self, end: int) -> bool:
        is_awaited = any(one.is_awaited(self.start, end) for one in (self.stable, self.candidate))
        return not is_awaited and bool(self.stable.list_scrapes(self.start, end))

    def _knows_all_processes(self, end: int, complete: int) -> bool:
        """Return whether a process that started before the end has been scraped by now."""
        groups = (*self.stable.groups, *self.candidate.groups)
        return complete >= end + max(one.interval for one in groups if one.newest > self.start)

    def _list_ranges(self, end: int) -> tuple[Range, Range, Range]:
        """Return the ranges of the scrape before the window, of the window, and of the next one."""

        def before(group: CounterGroup) -> tuple[int, int]:
            last = group.last(self.start - STALE_MS, self.start) or 0
            return group.last(0, last - 1) or last, last

        def after(group: CounterGroup) -> tuple[int, int]:
            return end, next(iter(group.scrapes(end, end + STALE_MS)), end)

        return before, lambda _: (self.start, end), after

    def _compare_rates(self, end: int, newest: int) -> ScrapeOffset | None:
        """Return what a change of stable's bad share leaves in doubt, or None to wait."""
        ranges, is_due = self._list_ranges(end), self._is_stable_due(end, newest)
        stable, candidate = (list(map(one.count, ranges)) for one in (self.stable, self.candidate))
        own, later = stable[1:]
        if _is_steady(stable):
            is_early = is_due and later.total < _WITNESSES * candidate[1].total
            return None if is_early else _NO_DOUBT
        if is_due:
            return None
        # Requests that no scrape has counted may have been like those before the window.
        is_whole = all(_is_regular(one, self.start, end - one.interval) for one in self._recent)
        begin = self.candidate.find_begin(self.start) if is_whole else 0
        earlier = self.stable.count(lambda one: (max(ranges[0](one)[0], begin), self.start))
        bounds = (_bound_extra(own, earlier, later, edge) for edge in range(len(own.bad)))
        return ScrapeOffset(
            nearby_bad=tuple(bounds),
            step_bad=_allow_for_step(stable),
            is_unsteady=_misses_incident(stable, candidate),
        )

    def _check_step(self, end: int) -> ScrapeOffset:
        """Return the doubt of equal periods, which arises if an incident and a step coincide."""
        ranges = self._list_ranges(end)[:2]
        if self.is_split or not any(self.candidate.count(ranges[1]).bad):
            return _NO_DOUBT
        return ScrapeOffset(step_bad=_allow_for_step(list(map(self.stable.count, ranges))))

    def _is_stable_due(self, end: int, newest: int) -> bool:
        """Return whether a scrape of stable that reaches past the end can still arrive."""
        due = (one.newest + one.interval for one in self.stable.groups if one.newest < end)
        return any(time + MAX_SCRAPE_MS > newest for time in due)

    def _add_latest(self, offset: ScrapeOffset, end: int) -> ScrapeOffset | None:
        """Add the bad requests of stable's newest scrape, unless the window counts it."""
        newest = max(group.newest for group in self.stable.groups)
        counts = self.stable.count(lambda _: (max(newest - 1, end), newest))
        if counts.bad[0]:
            return replace(offset, latest=Arm(total=counts.total, bad=counts.bad[0]))
        return None if offset == _NO_DOUBT else offset

    def _compare_loads(self, end: int) -> ScrapeOffset:
        """Estimate stable's requests in the candidate's period by linear interpolation."""
        if not all(_is_regular(group, self.start, end) for group in self._recent):
            return ScrapeOffset(is_unsteady=True)
        stable, candidate = (one.list_recent(self.start) for one in (self.stable, self.candidate))
        spans = [(group.last(0, self.start) or 0, group.last(0, end) or 0) for group in candidate]
        shifted = sum(_interpolate(one, *span) for one in stable for span in spans) / len(spans)
        ranges = self._list_ranges(end)
        loads = [sum(_count_per_interval(one, *select(one)) for one in stable) for select in ranges]
        change = max(loads) - min(loads)
        return ScrapeOffset(
            shift=round(shifted) - self.stable.count(ranges[1]).total,
            slack=ceil(change) if change > _NOISE * sqrt(max(loads) + min(loads)) else 0,
        )


def _sum_gains(groups: Iterable[CounterGroup], select: Range) -> Gains:
    total: Gains = Counter()
    for group in groups:
        total.update(_read_gains(group, *select(group)))
    return total


def _read_gains(group: CounterGroup, after: int, until: int) -> Gains:
    scrapes = group.scrapes(after, until)
    if not scrapes:
        return Counter()
    return CounterInterval(group, group.last(0, after), scrapes).increase({})


def _is_steady(scrapes: Iterable[Counts], burst: int = 1) -> bool:
    """Return whether the bad shares differ only by noise, in a test of two proportions."""
    for one, other in combinations(scrapes, 2):
        for bad, other_bad in zip(one.bad, other.bad, strict=True):
            share = min((bad + other_bad) / max(one.total + other.total, 1), 1.0)
            variance = share * (1 - share) * one.total * other.total * (one.total + other.total)
            if (bad * other.total - other_bad * one.total) ** 2 > _NOISE**2 * burst * variance:
                return False
    return True


def _misses_incident(stable: Sequence[Counts], candidate: Sequence[Counts]) -> bool:
    """Return whether stable's window has an incident that the candidate had before or after it."""
    return any(
        _is_worse(stable[1], stable[2 - side]) and _is_worse(candidate[side], candidate[1])
        for side in (0, 2)
    )


def _is_worse(one: Counts, other: Counts) -> bool:
    is_higher = one.bad[0] * other.total > _INCIDENT * other.bad[0] * one.total
    return is_higher and not _is_steady((one, other))


def _allow_for_step(stable: Sequence[Counts]) -> tuple[int, ...]:
    """Return the extra bad requests of stable that make up for a weight change in an incident.

    The candidate then gets more of its requests during the incident (Simpson's paradox). Gates
    already allow for a change that bursts can explain.
    """
    if _is_steady(stable, DEFAULT_MAX_BURST):
        return ()
    return tuple(bad * (_MAX_STEP - 1) for bad in stable[1].bad)


def _bound_extra(own: Counts, earlier: Counts, later: Counts, edge: int) -> int:
    """Return how many more of stable's requests may have been bad in the candidate's period.

    The bad requests of the overlapping scrapes may all belong to it. If stable's load differs
    between the scrapes, their bad share can imply even more.
    """
    nearby = (earlier, later)
    by_share = max(one.bad[edge] * own.total / max(one.total, 1) for one in nearby)
    return max(sum(one.bad[edge] for one in nearby), ceil(by_share) - own.bad[edge], 0)


def _is_regular(group: CounterGroup, start: int, end: int) -> bool:
    """Return whether a process ran and was scraped without a gap from before to after a window."""
    margin = round(MISSING_RATIO * group.interval)
    first = group.last(0, start - group.interval) or 0
    times = group.scrapes(first - 1, end + margin)
    if not (first and times[-1] > end):
        return False
    samples = pairwise((time, sum(group.values(time).values())) for time in times)
    return all(later - time < margin and old <= new for (time, old), (later, new) in samples)


def _count_per_interval(group: CounterGroup, after: int, until: int) -> float:
    """Return the load of some scrapes. Behind Thanos, their periods differ in length."""
    span = (group.last(0, until) or 0) - (group.last(0, after) or 0)
    return _read_gains(group, after, until).total() * group.interval / max(span, 1)


def _interpolate(group: CounterGroup, begin: int, end: int) -> float:
    """Return the requests between two times, if they are spread evenly between the scrapes."""
    return sum(
        _read_gains(group, old, new).total() * (min(new, end) - max(old, begin)) / (new - old)
        for old, new in pairwise(group.scrapes(begin - STALE_MS, end + STALE_MS))
        if old < end and new > begin
    )
