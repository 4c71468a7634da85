"""Counts of requests from Prometheus: every request once, whatever is away meanwhile.

A cursor is a time at Prometheus until which raw samples were counted. It moves only over time in
which both revisions have samples that can no longer change; what is missed while Prometheus is away
is counted from the same cursor once it is back.
"""

import threading
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from math import inf
from types import MappingProxyType
from typing import ClassVar

from sluice_kube.errors import ExternalError

from sluice_operator.api.v1alpha1 import Comparison, Metric
from sluice_operator.errors import SpecError
from sluice_operator.evidence.comparison import UnknownInterface
from sluice_operator.evidence.latency_buckets import edges_near_p99, parse_edge
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.counters import MAX_CURSOR_AGE_MS, STALE_MS, Labels
from sluice_operator.evidence.prometheus.counting import (
    CountResult,
    SampleHistory,
    continue_counting,
    start_counting,
)
from sluice_operator.evidence.prometheus.custom_counters import (
    CustomCounterCursor,
    continue_counting_custom,
    parse_counters,
    start_counting_custom,
)
from sluice_operator.evidence.prometheus.increase import Cursor
from sluice_operator.evidence.prometheus.interfaces import InterfaceCache
from sluice_operator.evidence.prometheus.metric_names import (
    BUCKET,
    PROFILE_SHARES,
    RUNTIME_BINS,
    SEPARATOR,
    MetricNames,
)
from sluice_operator.evidence.prometheus.outages import OutageWatch
from sluice_operator.evidence.prometheus.queries import (
    CounterQuery,
    ErrorQuery,
    InputBinQuery,
    LatencyQuery,
    build_query,
)
from sluice_operator.evidence.prometheus.response import (
    PrometheusAwayError,
    PrometheusError,
    is_fraction,
)
from sluice_operator.evidence.prometheus.sample_cache import SampleCache, SampleSnapshot
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.types import CategoryCounts, GateQuery, Outage, Window

INPUT_REFRESH_SECONDS = 15.0
"""How old shared samples of inputs may be: there are hundreds of series, and drift is no hurry."""
LATELY_SECONDS = 10.0
"""A rollout under way asks twice as often."""
IDLE_SECONDS = 600.0
"""What was not asked for that long is forgotten."""
_AHEAD_MS = 60_000
"""A cursor from farther in the future belongs to another Prometheus."""


class PrometheusCache:
    """One Prometheus, shared by all deployments and threads."""

    def __init__(
        self,
        api: PrometheusClient,
        refresh_seconds: float = 1.0,
        labels: Mapping[str, str] | None = None,
        warm_seconds: float = STALE_MS / 1000,
    ) -> None:
        """Nothing is asked yet.

        Args:
            api: How it is asked.
            refresh_seconds: How old shared samples may be; costs one query each.
            labels: What every series must bear, where one Prometheus sees several clusters.
            warm_seconds: How long Prometheus must have scraped before counting begins, so that
                it has seen every process that is not new.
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
        """The last minutes of samples that a query reads.

        Raises:
            PrometheusError: They cannot be had.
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
        """What a model was trained on; it never changes, so it is asked for now and then.

        Raises:
            PrometheusError: There is no answer.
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
        """Samples of revisions and selectors that were not asked about for a while."""
        idle = [one for one, asked in self._used_at.items() if now - asked > IDLE_SECONDS]
        for query in idle:
            del self._caches[query], self._used_at[query]

    def failing_revisions(self) -> tuple[str, ...]:
        """Revisions whose failures stood out in what was fetched since the last call, worst first.

        What gates asked lately is fetched anew when it is due, so that nobody has to wait for the
        next look of a gate.
        """
        now = self.api.monotonic()
        asked = [
            cache
            for query, cache in tuple(self._caches.items())
            if now - self._used_at.get(query, -inf) <= LATELY_SECONDS
        ]
        for cache in asked:
            with suppress(PrometheusError):  # gates are told when they ask
                cache.snapshot()
        return tuple(name for cache in asked for name in cache.failing_revisions())

    def close(self) -> None:
        """Hang up."""
        self.api.close()


class PrometheusEvidence:
    """An `EvidenceSource` for gates on requests, inputs and the user's own counters; light."""

    METRICS: ClassVar = (
        Metric.ERROR_RATE,
        Metric.LATENCY_EXCEEDANCE,
        Metric.SAMPLE_RATIO,
        Metric.COUNTERS,
        Metric.FEATURE_DRIFT,
        Metric.REJECTION_RATE,
    )
    """What Prometheus can answer."""

    def __init__(
        self,
        prometheus: PrometheusCache,
        metrics: MetricNames,
        labels: Mapping[str, str] | None = None,
    ) -> None:
        """How the deployments of one kind are counted.

        Args:
            prometheus: Shared with others.
            metrics: The series that their engine exports.
            labels: What their series bear beside the revision's name, such as `namespace`.
        """
        self._prometheus = prometheus
        self._metrics = metrics
        self._labels = dict(labels or {})

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`; a question without cursor starts to count now."""
        known: dict[tuple[object, ...], CountResult] = {}
        return tuple(self._window(question, known) for question in questions)

    def format_query(self, question: GateQuery) -> str:
        """What to paste into Prometheus to see the counters that are read; may be empty."""
        return format_query(question, self._metrics, self._labels, self._prometheus.labels)

    def read_interface(self, revision: str) -> ModelInterface | UnknownInterface:
        """Return the interface that the servers of a revision publish."""
        return self._prometheus.interfaces.read(revision, self._prometheus.labels | self._labels)

    def find_outage(self, revision: str) -> Outage | None:
        """Return the latest requests of a revision if it rejected or failed nearly all of them."""
        watch = self._prometheus.watch_outages(ErrorQuery(self._metrics.requests))
        return watch.find_outage(revision, self._labels)

    def _window(self, question: GateQuery, known: dict[tuple[object, ...], CountResult]) -> Window:
        """Gates that ask the same since the same cursor get the same counts."""
        try:
            if question.metric == Metric.COUNTERS:
                return self._count_custom(question)
            query = self._build_query(question)
            same = (query, counted_revisions(question), question.cursor)
            found = known.get(same) or self._count(question, query)
            known[same] = found
            return self._to_window(question, query, found)
        except (ExternalError, SpecError) as broken:
            return question.no_data(str(broken), away=isinstance(broken, PrometheusAwayError))

    def _build_query(self, question: GateQuery) -> CounterQuery:
        """As `build_query`; edges that no gate names are chosen once, and stand in the cursor."""
        if question.metric != Metric.LATENCY_EXCEEDANCE or question.threshold is not None:
            return build_query(question, self._metrics)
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
        )

    def _bin_table(self, revision: str, gained: Mapping[str, int]) -> CategoryCounts:
        """Every bin of the profile, those that no row fell into as well."""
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
                f"Prometheus has no {PROFILE_SHARES} of {revision}; is it served by Sluice's"
                " runtime, and scraped?",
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
                f"gate {question.gate} names no counters; give counters.bad and .total",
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
        )

    def _require_samples(self, history: SampleHistory) -> None:
        if history.snapshot.newest is None:
            raise PrometheusError(
                f"Prometheus has no sample of {history.query.family.metric}; does it scrape the"
                " servers?",
                code="MissingSeries",
            )

    def _parse_cursor(self, text: str, now: int) -> Cursor | None:
        """None for one that cannot be gone on from: counting then starts now."""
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
    """The counters of both revisions, summed as the gate sums them; empty for other metrics.

    `every` are labels of all series, the user's own counters included.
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
    """Who must be counted: a comparison with a constant needs no stable revision."""
    if question.comparison == Comparison.ABSOLUTE and question.metric != Metric.SAMPLE_RATIO:
        return (question.candidate,)
    return tuple(dict.fromkeys((question.stable, question.candidate)))
