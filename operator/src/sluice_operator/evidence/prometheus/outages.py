"""Finds revisions that reject or fail nearly all requests, from the samples of all revisions."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from math import inf

from sluice_core.types import Outage

from sluice_operator.evidence.outage import RequestCounts, detect_outage
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.counters import CounterGroup, deduplicate_targets
from sluice_operator.evidence.prometheus.queries import ErrorQuery
from sluice_operator.evidence.prometheus.response import PrometheusError
from sluice_operator.evidence.prometheus.sample_cache import SampleCache, SampleSnapshot

REFRESH_SECONDS = 15.0
INTERVAL_MS = 15_000
"""Scrapes of all replicas are added up in intervals of this length."""
_Key = tuple[str, tuple[tuple[str, str], ...]]


class OutageWatch:
    """A thread-safe outage detector for one family of request counters."""

    def __init__(self, api: PrometheusClient, query: ErrorQuery, labels: Mapping[str, str]) -> None:
        self._query = query
        self._cache = SampleCache(api, query, REFRESH_SECONDS, labels)
        self._checked: SampleSnapshot | None = None
        self._reported: dict[_Key, bool] = {}

    def find_outage(self, revision: str, labels: Mapping[str, str]) -> Outage | None:
        """Return the outage of a revision. Without samples there is none."""
        key, snapshot = (revision, tuple(labels.items())), self._read()
        outage = self._detect(snapshot, key) if snapshot else None
        self._reported[key] = outage is not None
        return outage

    def find_changes(self) -> list[str]:
        """Return the revisions whose outage began or ended since `find_outage` last saw them."""
        snapshot = self._read()
        if snapshot is None or snapshot is self._checked:
            return []
        self._checked = snapshot
        return [
            key[0]
            for key, was_down in tuple(self._reported.items())
            if was_down != (self._detect(snapshot, key) is not None)
        ]

    def _read(self) -> SampleSnapshot | None:
        try:
            return self._cache.snapshot()
        except PrometheusError:
            return None

    def _detect(self, snapshot: SampleSnapshot, key: _Key) -> Outage | None:
        revision, labels = key
        groups = [one for one in snapshot.groups.get(revision, ()) if one.has_labels(dict(labels))]
        return detect_outage(self._list_intervals(deduplicate_targets(groups), snapshot.now))

    def _list_intervals(self, groups: Iterable[CounterGroup], now: int) -> Iterator[RequestCounts]:
        gains: defaultdict[int, Counter[str]] = defaultdict(Counter)
        for group in groups:
            for outcome, time, gain in _list_gains(group):
                gains[(now - time) // INTERVAL_MS][outcome] += gain
        return (self._query.count_requests(gains[age]) for age in sorted(gains))


def _list_gains(group: CounterGroup) -> Iterator[tuple[str, int, int]]:
    """Yield outcome, time and increase of each sample. A new outcome counts from 0."""
    oldest = min(series.times[0] for series in group.members.values())
    for outcome, series in group.members.items():
        start = series.values[0] if series.times[0] == oldest else 0.0
        for time, (before, after) in zip(
            series.times, pairwise((start, *series.values)), strict=True
        ):
            if 0 < after - before < inf and time not in group.invalid:
                yield outcome, time, int(after - before)
