"""Request counts from Prometheus. Each request is counted once, even across outages.

A cursor is the Prometheus time up to which raw samples were counted. It advances only over time for
which both revisions' samples are final. After a Prometheus outage, counting resumes from the same
cursor.
"""

import threading
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from math import inf
from types import MappingProxyType
from typing import ClassVar

from sluice_core.api.v1alpha1 import Comparison, Metric
from sluice_core.errors import SpecError
from sluice_core.types import CategoryCounts, GateQuery, Outage, Window
from sluice_kube.errors import ExternalError

from sluice_operator.evidence.comparison import UnknownInterface
from sluice_operator.evidence.latency_buckets import edges_near_p99, parse_edge
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.counters import MAX_CURSOR_AGE_MS, STALE_MS, Cursor, Labels
from sluice_operator.evidence.prometheus.counting import (
    CountResult,
    CustomCounterCursor,
    SampleHistory,
    continue_counting,
    continue_counting_custom,
    parse_counters,
    start_counting,
    start_counting_custom,
)
from sluice_operator.evidence.prometheus.outages import OutageWatch
from sluice_operator.evidence.prometheus.queries import (
    BUCKET,
    PROFILE_SHARES,
    RUNTIME_BINS,
    SEPARATOR,
    CounterQuery,
    ErrorQuery,
    InputBinQuery,
    LatencyQuery,
    MetricNames,
    build_query,
)
from sluice_operator.evidence.prometheus.response import (
    NoRequestsError,
    PrometheusAwayError,
    PrometheusError,
    is_fraction,
)
from sluice_operator.evidence.prometheus.sample_cache import SampleCache, SampleSnapshot
from sluice_operator.evidence.prometheus.server_facts import InterfaceCache
from sluice_operator.rollout.model_interface import ModelInterface

INPUT_REFRESH_SECONDS = 15.0
"""The refresh interval for input samples. There are hundreds of series, and drift is not urgent."""
LATELY_SECONDS = 10.0
"""How long a query counts as recently used. An active rollout polls twice as often."""
IDLE_SECONDS = 600.0
"""How long an unused cache entry is kept."""
_AHEAD_MS = 60_000
"""A cursor from farther in the future belongs to another Prometheus."""


class PrometheusCache:
    """The cached data of one Prometheus server, shared by all deployments and threads."""

    def __init__(
        self,
        api: PrometheusClient,
        refresh_seconds: float = 1.0,
        labels: Mapping[str, str] | None = None,
        warm_seconds: float = STALE_MS / 1000,
    ) -> None:
        """Create an empty cache without sending a query.

        Args:
            api: The Prometheus client.
            refresh_seconds: The maximum age of shared samples. Each refresh costs one query.
            labels: Labels that every series must have, if Prometheus monitors several clusters.
            warm_seconds: How long Prometheus must have scraped before counting begins, so that it
                has seen every existing process.
        """
        self.api = api
        self.labels = dict(labels or {})
        self.warm_ms = round(warm_seconds * 1000)
        self._refresh_seconds = refresh_seconds
        self._caches: dict[CounterQuery, SampleCache] = {}
        self._used_at: dict[CounterQuery, float] = {}
        self._shares: dict[str, tuple[float, Mapping[Labels, float]]] = {}
        self._lock = threading.Lock()
        self.interfaces = InterfaceCache(api)
        self._outages: dict[ErrorQuery, OutageWatch] = {}

    def watch_outages(self, query: ErrorQuery) -> OutageWatch:
        """Return the watch of one family of request counters, which all deployments share."""
        with self._lock:
            if query not in self._outages:
                self._outages[query] = OutageWatch(self.api, query, self.labels)
            return self._outages[query]

    def find_outage_changes(self) -> list[str]:
        """Return the revisions whose outage has begun or ended."""
        return [name for one in tuple(self._outages.values()) for name in one.find_changes()]

    def snapshot(self, query: CounterQuery) -> SampleSnapshot:
        """Return the recent samples for a query.

        Raises:
            PrometheusError: The samples could not be fetched.
        """
        with self._lock:
            now = self.api.monotonic()
            if query not in self._caches:
                self._forget_idle(now)
                rare = isinstance(query, InputBinQuery)
                seconds = max(self._refresh_seconds, INPUT_REFRESH_SECONDS if rare else 0.0)
                self._caches[query] = SampleCache(self.api, query, seconds, self.labels)
            self._used_at[query] = now
            cache = self._caches[query]
        return cache.snapshot()

    def training_shares(self, selector: str) -> Mapping[Labels, float]:
        """Return the bin shares of a model's training data. They never change and are cached.

        Raises:
            PrometheusError: The query failed.
        """
        known = self._shares.get(selector)
        now = self.api.monotonic()
        if known is None or now - known[0] > IDLE_SECONDS:
            found = self.api.last(selector, self.api.now(), is_fraction)
            self._shares = {
                other: kept for other, kept in self._shares.items() if now - kept[0] <= IDLE_SECONDS
            }
            if not found:
                return found
            self._shares[selector] = known = (now, found)
        return known[1]

    def _forget_idle(self, now: float) -> None:
        """Drop the caches of queries that have not been used for `IDLE_SECONDS`."""
        idle = [one for one, asked in self._used_at.items() if now - asked > IDLE_SECONDS]
        for query in idle:
            del self._caches[query], self._used_at[query]

    def failing_revisions(self) -> tuple[str, ...]:
        """Return the revisions with unusually many failures since the last call, worst first.

        Recently used caches are refreshed when due, so that detection does not wait for a gate's
        next poll.
        """
        now = self.api.monotonic()
        asked = [
            cache
            for query, cache in tuple(self._caches.items())
            if now - self._used_at.get(query, -inf) <= LATELY_SECONDS
        ]
        for cache in asked:
            with suppress(PrometheusError):  # gates get the error on their next poll
                cache.snapshot()
        return tuple(name for cache in asked for name in cache.failing_revisions())

    def close(self) -> None:
        """Close the connection."""
        self.api.close()


class PrometheusEvidence:
    """A lightweight `EvidenceSource` for gates on requests, inputs and user-defined counters."""

    METRICS: ClassVar = (
        Metric.ERROR_RATE,
        Metric.LATENCY_EXCEEDANCE,
        Metric.SAMPLE_RATIO,
        Metric.COUNTERS,
        Metric.FEATURE_DRIFT,
        Metric.REJECTION_RATE,
    )
    """The metrics that Prometheus provides."""

    def __init__(
        self,
        prometheus: PrometheusCache,
        metrics: MetricNames,
        labels: Mapping[str, str] | None = None,
    ) -> None:
        """Create the source for one kind of deployment.

        Args:
            prometheus: The shared cache.
            metrics: The metrics that the serving engine exports.
            labels: Labels that the series have besides the revision, such as `namespace`.
        """
        self._prometheus = prometheus
        self._metrics = metrics
        self._better: SampleSnapshot | None = None
        self._chosen: dict[str, MetricNames] = {}
        """The metrics of the gates that have read `better_requests`."""
        self._labels = dict(labels or {})

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`. A query without a cursor starts counting now."""
        known: dict[tuple[object, ...], CountResult] = {}
        self._better = None
        return tuple(self._window(question, known) for question in questions)

    def format_query(self, question: GateQuery) -> str:
        """Return PromQL that shows the counters a gate reads, or "" if there is none."""
        return format_query(
            question,
            self._chosen.get(question.gate, self._metrics),
            self._labels,
            self._prometheus.labels,
        )

    def read_interface(self, revision: str) -> ModelInterface | UnknownInterface:
        """Return the interface that the servers of a revision publish."""
        return self._prometheus.interfaces.read(revision, self._prometheus.labels | self._labels)

    def find_outage(self, revision: str) -> Outage | None:
        """Return the latest requests of a revision if it rejected or failed nearly all of them."""
        watch = self._prometheus.watch_outages(ErrorQuery(self._metrics.requests))
        return watch.find_outage(revision, self._labels)

    def _window(self, question: GateQuery, known: dict[tuple[object, ...], CountResult]) -> Window:
        """Return a gate's window. Gates with the same metric and cursor share their counts."""
        try:
            if question.metric == Metric.COUNTERS:
                return self._count_custom(question)
            query = self._build_query(question)
            same = (query, question.metric, counted_revisions(question), question.cursor)
            found = known.get(same) or self._count(question, query)
            known[same] = found
            return self._to_window(question, query, found)
        except (ExternalError, SpecError) as error:
            away = isinstance(error, PrometheusAwayError)
            return question.no_data(str(error), away=away, idle=isinstance(error, NoRequestsError))

    def _build_query(self, question: GateQuery) -> CounterQuery:
        """Extend `build_query` with automatic edges, chosen once and stored in the cursor."""
        if question.metric != Metric.LATENCY_EXCEEDANCE or question.threshold is not None:
            return self._prefer_better(question, build_query(question, self._metrics))
        cursor = self._parse_cursor(question.cursor, self._prometheus.api.now())
        family = self._metrics.seconds
        if cursor is not None and cursor.edges:
            return LatencyQuery(family, cursor.edges)
        labels = self._prometheus.labels | self._labels
        selector = family.selector((question.stable,), labels)
        fast: Counter[float] = Counter()
        last = self._prometheus.api.last(selector, self._prometheus.api.now())
        for labels_of, count in last.items():
            fast[parse_edge(dict(labels_of).get(BUCKET, ""))] += int(count)
        return LatencyQuery(family, edges_near_p99(fast))

    def _prefer_better(self, question: GateQuery, query: CounterQuery) -> CounterQuery:
        """Return the query for `better_requests` if Prometheus has it for the gate's revisions."""
        family = self._metrics.better_requests
        if family is None or not isinstance(query, ErrorQuery):
            return query
        self._better = self._better or self._prometheus.snapshot(ErrorQuery(family))
        groups = self._better.groups
        for name in counted_revisions(question):
            if not any(one.has_labels(self._labels) for one in groups.get(name, ())):
                return query
        self._chosen[question.gate] = replace(self._metrics, requests=family)
        return ErrorQuery(family)

    def _to_window(self, question: GateQuery, query: CounterQuery, found: CountResult) -> Window:
        stable, candidate = (found.arms.get(name) for name in (question.stable, question.candidate))
        cursor, table = found.cursor, None
        if isinstance(query, ErrorQuery):
            stable, candidate = (
                query.count_requests(found.gains.get(name, {})).to_arm(question.metric)
                if name in found.arms
                else None
                for name in (question.stable, question.candidate)
            )
        if isinstance(query, LatencyQuery) and question.threshold is None:
            cursor = replace(cursor, edges=query.edges)
            none: Mapping[str, int] = {}
            gains = [found.gains.get(name, none) for name in (question.stable, question.candidate)]
            table = CategoryCounts(
                names=tuple(f"{edge:g}" for edge in query.edges),
                stable=query.slow(gains[0]),
                candidate=query.slow(gains[1]),
            )
        if isinstance(query, InputBinQuery):
            table = self._bin_table(question.candidate, found.gains.get(question.candidate, {}))
        return Window(
            gate=question.gate,
            cursor=cursor.text,
            stable=stable,
            candidate=candidate,
            table=table,
            offset=found.offset,
            age=found.age,
        )

    def _bin_table(self, revision: str, gained: Mapping[str, int]) -> CategoryCounts:
        """Return the counts of every profile bin, including empty bins."""
        labels = self._prometheus.labels | self._labels
        family = replace(RUNTIME_BINS, metric=PROFILE_SHARES)
        shares: dict[str, float] = {}
        for found, share in self._prometheus.training_shares(
            family.selector((revision,), labels)
        ).items():
            said = dict(found)
            field = said.get(family.part, "").replace(SEPARATOR, "/")
            shares[f"{field}{SEPARATOR}{said.get(family.outcome, '')}"] = share
        if not shares:
            raise PrometheusError(
                f"Prometheus has no {PROFILE_SHARES} for {revision}; check that the revision uses"
                " the Sluice runtime and is scraped",
                code="MissingSeries",
            )
        names = tuple(sorted(shares.keys() | gained.keys()))
        return CategoryCounts(
            names=names,
            stable=(0,) * len(names),
            candidate=tuple(gained.get(name, 0) for name in names),
            shares=tuple(shares.get(name, 0.0) for name in names),
        )

    def _count_custom(self, question: GateQuery) -> Window:
        if question.counters is None:
            raise SpecError(
                f"gate {question.gate} has no counters; set counters.bad and counters.total",
                code="MissingCounters",
            )
        total, bad = (
            self._sample_history(question, query, {}) for query in parse_counters(question.counters)
        )
        self._require_samples(total)
        cursor = CustomCounterCursor.parse(question.cursor)
        if cursor is None or self._parse_cursor(cursor.total.text, total.snapshot.now) is None:
            found = start_counting_custom(total, bad)
        else:
            found = continue_counting_custom(total, bad, cursor)
        return Window(
            gate=question.gate,
            cursor=found.cursor.text,
            stable=found.arms.get(question.stable),
            candidate=found.arms.get(question.candidate),
            offset=found.offset,
            age=found.age,
        )

    def _count(self, question: GateQuery, query: CounterQuery) -> CountResult:
        history = self._sample_history(question, query, self._labels)
        self._require_samples(history)
        cursor = self._parse_cursor(question.cursor, history.snapshot.now)
        return start_counting(history) if cursor is None else continue_counting(history, cursor)

    def _sample_history(
        self, question: GateQuery, query: CounterQuery, labels: Mapping[str, str]
    ) -> SampleHistory:
        return SampleHistory(
            api=self._prometheus.api,
            query=query,
            snapshot=self._prometheus.snapshot(query),
            revisions=counted_revisions(question),
            labels=labels,
            common_labels=self._prometheus.labels,
            warm_ms=self._prometheus.warm_ms,
            metric=question.metric,
        )

    def _require_samples(self, history: SampleHistory) -> None:
        if history.snapshot.newest is None:
            raise PrometheusError(
                f"Prometheus has no samples of {history.query.family.metric}; check that it scrapes"
                " the model servers",
                code="MissingSeries",
            )

    def _parse_cursor(self, text: str, now: int) -> Cursor | None:
        """Parse a cursor. Return None if counting cannot resume from it and must start now."""
        cursor = Cursor.parse(text)
        if cursor is None or not -_AHEAD_MS <= now - cursor.at <= MAX_CURSOR_AGE_MS:
            return None
        return cursor


def format_query(
    question: GateQuery,
    metrics: MetricNames,
    labels: Mapping[str, str],
    every: Mapping[str, str] = MappingProxyType({}),
) -> str:
    """Return PromQL that sums the counters as the gate does, or "" for other metrics.

    `every` has the labels of all series, including user-defined counters.
    """
    try:
        if question.counters is not None and question.metric == Metric.COUNTERS:
            total, bad = (
                _format_sum(query, question, every) for query in parse_counters(question.counters)
            )
            return f"{bad} / {total}"
        labels = {**every, **labels}
        if question.metric == Metric.LATENCY_EXCEEDANCE and question.threshold is None:
            selector = metrics.seconds.selector(counted_revisions(question), labels)
            return f"sum by ({metrics.seconds.revision}, {BUCKET}) ({selector})"
        return _format_sum(build_query(question, metrics), question, labels)
    except SpecError:
        return ""


def _format_sum(query: CounterQuery, question: GateQuery, labels: Mapping[str, str]) -> str:
    family = query.family
    by = ", ".join(filter(None, (family.revision, family.part, family.outcome)))
    return f"sum by ({by}) ({query.selector(counted_revisions(question), labels)})"


def counted_revisions(question: GateQuery) -> tuple[str, ...]:
    """Return the revisions to count. A comparison with a constant needs only the candidate."""
    if question.comparison == Comparison.ABSOLUTE and question.metric != Metric.SAMPLE_RATIO:
        return (question.candidate,)
    return tuple(dict.fromkeys((question.stable, question.candidate)))
