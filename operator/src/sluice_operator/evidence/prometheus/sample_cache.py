"""A cache of one metric family's recent samples for all revisions, shared by all threads.

One thread's fetch serves all others within the refresh interval. Each fetch overlaps the previous
one by the time that a scrape can be invisible, so no sample is missed.

New samples also show which revisions have unusually many failures, and those are reconciled first.
This does not affect decisions, because gate tests are valid whenever they are evaluated.
"""

import threading
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.counters import (
    CACHED_MS,
    MAX_SCRAPE_MS,
    CounterGroup,
    Labels,
    Series,
    group_by_process,
)
from sluice_operator.evidence.prometheus.queries import CounterQuery, MetricFamily
from sluice_operator.evidence.prometheus.response import LabelInterner, PrometheusError

_DELAY_PER_COST = 9
"""The delay after a fetch as a multiple of its CPU time.

This limits one family's fetches to a tenth of a core, unless `_MAX_DELAY` applies.
"""
_MAX_DELAY = 2
"""The maximum delay as a multiple of the refresh interval.

Most of a fetch's cost is new samples, which are parsed once at any polling rate. Longer delays save
little and postpone the detection of failures.
"""


def find_failing_revisions(
    fresh: Iterable[str], groups: Mapping[str, Iterable[CounterGroup]], query: CounterQuery
) -> tuple[str, ...]:
    """Return the revisions with failures in their last scrape, worst first relative to traffic.

    Args:
        fresh: The revisions that have new samples.
        groups: The counters of each revision.
        query: The query that defines a failure.
    """
    scores = {name: _score(groups.get(name, ()), query) for name in fresh}
    return tuple(sorted((n for n, score in scores.items() if score), key=lambda n: -scores[n]))


def _score(groups: Iterable[CounterGroup], query: CounterQuery) -> float:
    """Return failures divided by the square root of requests, which is the scale of noise."""
    arms = [query.arm(_last_increase(group)) for group in groups]
    total, bad = sum(arm.total for arm in arms), sum(arm.bad for arm in arms)
    return bad / total**0.5 if total > 0 < bad else 0.0


def _last_increase(group: CounterGroup) -> dict[str, int]:
    """Return the increase between the last two scrapes, or nothing after a reset."""
    if group.invalid:
        return {}
    ends = {name: series.values[-2:] for name, series in group.members.items()}
    steps = {name: int(end[-1] - end[0]) for name, end in ends.items() if len(end) > 1}
    return {} if any(step < 0 for step in steps.values()) else steps


@dataclass(frozen=True, slots=True, kw_only=True)
class SampleSnapshot:
    """An immutable view of the cached samples at one moment."""

    family: MetricFamily
    now: int
    """The Prometheus server time of the fetch."""
    begin: int
    """The time from which the samples are complete."""
    newest: int | None = None
    """The time of the newest sample of any revision, or None if there are no samples."""
    oldest: int | None = None
    """Time of the oldest sample that was ever seen from `begin` on."""
    series: Mapping[str, Mapping[Labels, Series]] = field(default_factory=dict)
    """The series by revision and labels."""
    groups: Mapping[str, tuple[CounterGroup, ...]] = field(default_factory=dict)
    """The series of each revision, grouped by process."""
    fresh: tuple[str, ...] = ()
    """The revisions that had new samples in the last fetch."""

    def merge(self, found: Iterable[Series], since: int, now: int) -> "SampleSnapshot":
        """Return a snapshot with later samples added and those older than `since` dropped."""
        newest, oldest = self.newest or 0, self.oldest or now
        fresh: dict[str, dict[Labels, Series]] = {}
        for later in found:
            newest, oldest = max(newest, later.times[-1]), min(oldest, later.times[0])
            self._add(later, since, fresh)
        series = {**self.series, **fresh}
        groups = {**self.groups}
        for name in [*fresh, *self._stale(since)]:
            series[name] = {
                labels: one for labels, one in series[name].items() if one.times[-1] >= since
            }
            groups[name] = group_by_process(series[name].values(), self.family.outcome)
        return SampleSnapshot(
            family=self.family,
            now=now,
            begin=since,
            newest=newest or None,
            oldest=oldest if newest else None,
            series={name: mine for name, mine in series.items() if mine},
            groups={name: mine for name, mine in groups.items() if mine},
            fresh=tuple(fresh),
        )

    def newest_of(self, labels: Labels) -> int:
        """Return the time of a series' newest sample, or 0 if the series is unknown."""
        known = self.series.get(self.family.revision_of(labels), {}).get(labels)
        return known.times[-1] if known else 0

    def _add(self, later: Series, since: int, fresh: dict[str, dict[Labels, Series]]) -> None:
        """Merge a series into `fresh` if it has new samples."""
        name = self.family.revision_of(later.labels)
        before = self.series.get(name, {})
        earlier = before.get(later.labels)
        if not name or (earlier is not None and earlier.times[-1] >= later.times[-1]):
            return
        mine = fresh.setdefault(name, dict(before))
        mine[later.labels] = later if earlier is None else earlier.merge(later, since)

    def _stale(self, since: int) -> list[str]:
        """Return the revisions that have a series with no samples since `since`."""
        return [
            name
            for name, mine in self.series.items()
            if any(one.times[-1] < since for one in mine.values())
        ]


class SampleCache:
    """Caches the latest samples for one query."""

    def __init__(
        self,
        api: PrometheusClient,
        query: CounterQuery,
        refresh_seconds: float,
        common_labels: Mapping[str, str],
    ) -> None:
        """Create an empty cache without fetching."""
        self._api = api
        self._query = query
        self._refresh_seconds = refresh_seconds
        self._common_labels = dict(common_labels)
        self._names = LabelInterner()
        self._lock = threading.Lock()
        self._snapshot: SampleSnapshot | None = None
        self._error: PrometheusError | None = None
        self._due = 0.0
        self._failing: tuple[str, ...] = ()
        self._failing_lock = threading.Lock()
        """Separate from `_lock`, which is held for the duration of a fetch."""

    def snapshot(self) -> SampleSnapshot:
        """Return the samples of all revisions, at most one refresh interval and one fetch old.

        While one thread fetches, other threads get the previous samples or error.

        Raises:
            PrometheusError: The samples could not be fetched.
        """
        if self._lock.acquire(blocking=self._snapshot is None and self._error is None):
            try:
                if self._api.monotonic() >= self._due:
                    self._refresh()
            finally:
                self._lock.release()
        if self._error is not None:
            # raise a copy, because a shared exception would collect every thread's traceback
            raise type(self._error)(str(self._error), code=self._error.code)
        assert self._snapshot is not None
        return self._snapshot

    def failing_revisions(self) -> tuple[str, ...]:
        """Return the revisions with unusually many failures since the last call."""
        with self._failing_lock:
            news, self._failing = self._failing, ()
        return news

    def _refresh(self) -> None:
        begun = time.thread_time()
        try:
            self._snapshot = snapshot = self._fetch()
            failing = find_failing_revisions(snapshot.fresh, snapshot.groups, self._query)
            with self._failing_lock:
                self._failing += failing
            self._error = None
        except PrometheusError as error:
            self._error = error
        spent = time.thread_time() - begun
        self._due = self._api.monotonic() + refresh_delay(spent, self._refresh_seconds)

    def _fetch(self) -> SampleSnapshot:
        now = self._api.now()
        snapshot = self._snapshot
        if (
            snapshot is None
            or snapshot.newest is None
            or abs(now - snapshot.newest) > 2 * CACHED_MS
        ):
            snapshot = SampleSnapshot(family=self._query.family, now=now, begin=now - CACHED_MS)
        since = snapshot.begin if snapshot.newest is None else snapshot.newest - MAX_SCRAPE_MS
        selector = self._query.selector((), self._common_labels)
        found = self._api.samples(selector, self._names, since, newest_of=snapshot.newest_of)
        return snapshot.merge(found, max(snapshot.begin, now - CACHED_MS), now)


def refresh_delay(spent: float, refresh: float) -> float:
    """Return the seconds to wait after a fetch that used `spent` seconds of CPU time."""
    return min(max(refresh, spent * _DELAY_PER_COST), refresh * _MAX_DELAY)
