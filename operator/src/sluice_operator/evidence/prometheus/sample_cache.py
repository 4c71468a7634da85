"""The last minutes of a family of counters, for all revisions: asked for once, read by all threads.

What one thread fetched serves every other that asks within the refresh time. A fetch goes back to
where a scrape may have been invisible at the fetch before, so nothing falls between two.

New samples also say whose failures stand out: those revisions are reconciled first. That decides
nothing, because the tests of gates hold whenever and for whatever reason they are asked.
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
from sluice_operator.evidence.prometheus.metric_names import MetricFamily
from sluice_operator.evidence.prometheus.queries import CounterQuery
from sluice_operator.evidence.prometheus.response import LabelInterner, PrometheusError

_DELAY_PER_COST = 9
"""How many times its own cost a fetch is followed by rest, so that the fetches of one family take
a tenth of a core, as long as rest does not become too long."""
_MAX_DELAY = 2
"""How many times the refresh time that rest may be. Most of a fetch's cost is what is new, which
comes once however often it is asked for: longer rests save little, and failures wait for them."""


def find_failing_revisions(
    fresh: Iterable[str], groups: Mapping[str, Iterable[CounterGroup]], query: CounterQuery
) -> tuple[str, ...]:
    """Revisions whose last scrape has more failures than others in view of its size, worst first.

    Args:
        fresh: Revisions of which there are new samples.
        groups: Counters of each revision.
        query: What of them is a failure.
    """
    scores = {name: _score(groups.get(name, ()), query) for name in fresh}
    return tuple(sorted((n for n, score in scores.items() if score), key=lambda n: -scores[n]))


def _score(groups: Iterable[CounterGroup], query: CounterQuery) -> float:
    """Failures over the root of all requests: what noise of any traffic has about as much of."""
    arms = [query.arm(_last_increase(group)) for group in groups]
    total, bad = sum(arm.total for arm in arms), sum(arm.bad for arm in arms)
    return bad / total**0.5 if total > 0 < bad else 0.0


def _last_increase(group: CounterGroup) -> dict[str, int]:
    """What the last scrape found more than the one before; nothing after a new beginning."""
    if group.invalid:
        return {}
    ends = {name: series.values[-2:] for name, series in group.members.items()}
    steps = {name: int(end[-1] - end[0]) for name, end in ends.items() if len(end) > 1}
    return {} if any(step < 0 for step in steps.values()) else steps


@dataclass(frozen=True, slots=True, kw_only=True)
class SampleSnapshot:
    """What is known at one moment; never changed once made."""

    family: MetricFamily
    now: int
    """The time at Prometheus when it was asked."""
    begin: int
    """Since when all samples are here."""
    newest: int | None = None
    """Time of the newest sample of any revision; None while there are none."""
    oldest: int | None = None
    """Time of the oldest sample that was ever seen from `begin` on."""
    series: Mapping[str, Mapping[Labels, Series]] = field(default_factory=dict)
    """By revision."""
    groups: Mapping[str, tuple[CounterGroup, ...]] = field(default_factory=dict)
    """The same, in groups."""
    fresh: tuple[str, ...] = ()
    """Revisions of which the last fetch brought something new."""

    def merge(self, found: Iterable[Series], since: int, now: int) -> "SampleSnapshot":
        """This snapshot and what was found later, without what is older than `since`."""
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
        """Time of the newest sample of one series; 0 if it is not known."""
        known = self.series.get(self.family.revision_of(labels), {}).get(labels)
        return known.times[-1] if known else 0

    def _add(self, later: Series, since: int, fresh: dict[str, dict[Labels, Series]]) -> None:
        """Put a series to those of its revision that have something new."""
        name = self.family.revision_of(later.labels)
        before = self.series.get(name, {})
        earlier = before.get(later.labels)
        if not name or (earlier is not None and earlier.times[-1] >= later.times[-1]):
            return
        mine = fresh.setdefault(name, dict(before))
        mine[later.labels] = later if earlier is None else earlier.merge(later, since)

    def _stale(self, since: int) -> list[str]:
        """Revisions of which something is so old that it can be forgotten."""
        return [
            name
            for name, mine in self.series.items()
            if any(one.times[-1] < since for one in mine.values())
        ]


class SampleCache:
    """The latest samples of what one query reads."""

    def __init__(
        self,
        api: PrometheusClient,
        query: CounterQuery,
        refresh_seconds: float,
        common_labels: Mapping[str, str],
    ) -> None:
        """Nothing is fetched yet."""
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
        """Apart from the other, which is held for as long as a fetch takes."""

    def snapshot(self) -> SampleSnapshot:
        """The samples of all revisions, as old as the refresh time and one fetch at most.

        While one thread fetches, the others take what there is, be it samples or the error.

        Raises:
            PrometheusError: They cannot be had.
        """
        if self._lock.acquire(blocking=self._snapshot is None and self._error is None):
            try:
                if self._api.monotonic() >= self._due:
                    self._refresh()
            finally:
                self._lock.release()
        if self._error is not None:
            # an error that several threads raise would gather the traces of all
            raise type(self._error)(str(self._error), code=self._error.code)
        assert self._snapshot is not None
        return self._snapshot

    def failing_revisions(self) -> tuple[str, ...]:
        """Whose failures stood out in the fetches since the last call."""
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
        except PrometheusError as broken:
            self._error = broken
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
    """How long no fetch follows one that took so much of a processor, both in seconds."""
    return min(max(refresh, spent * _DELAY_PER_COST), refresh * _MAX_DELAY)
