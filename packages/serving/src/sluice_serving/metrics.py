"""The Prometheus metrics of a revision.

They have their own module because MLServer reloads the module of a runtime, and a metric can be
registered only once.
"""

import json
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, TypeAlias

from prometheus_client import Counter, Gauge, Histogram
from prometheus_client.core import REGISTRY, CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sluice_serving.input_histogram import InputHistogram
from sluice_serving.served_features import ServedFeatures
from sluice_serving.settings import RuntimeSettings

LABELS = ("deployment", "revision")
BIN_LABELS = (*LABELS, "field", "bin")
BUCKETS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)

REQUEST_SECONDS = Histogram(
    "sluice_request_seconds",
    "Seconds from the parsed request to its response, for requests that reached the model",
    LABELS,
    buckets=BUCKETS,
)
REQUESTS = Counter(
    "sluice_requests", "Requests by outcome: ok, rejected (422), failed (5xx)", (*LABELS, "outcome")
)
BUSY_SECONDS = Counter(
    "sluice_busy_seconds", "Total seconds from arrival to response, over all requests", LABELS
)
IN_FLIGHT = Gauge(
    "sluice_requests_in_flight", "Requests that are running in a thread or waiting for one", LABELS
)
PACKAGES = Gauge(
    "sluice_packages_loaded", "Loaded copies of the package with this digest", (*LABELS, "digest")
)
DROPPED = Counter("sluice_ledger_dropped", "Predictions that will never reach the ledger", LABELS)
SPOOL_ERRORS = Counter(
    "sluice_ledger_spool_errors", "Failed attempts to write to the spool", LABELS
)
WAITING = Gauge("sluice_ledger_waiting", "Predictions in memory, not yet spooled", LABELS)
SHIP_ERRORS = Gauge(
    "sluice_ledger_ship_errors",
    "Failed attempts to send predictions to the ledger since startup",
    LABELS,
)
MONITOR_DROPPED = Counter(
    "sluice_summary_dropped", "Rows dropped before reaching the monitor", LABELS
)
MONITOR_ERRORS = Counter(
    "sluice_summary_ship_errors", "Failed ledger requests for monitoring data", LABELS
)
INPUTS_DROPPED = Counter("sluice_inputs_dropped", "Sampled rows that were not recorded", LABELS)
FEATURE_ROWS = Counter("sluice_feature_rows", "Rows that were looked up", (*LABELS, "view"))
FEATURE_UNKNOWN = Counter(
    "sluice_feature_unknown_rows", "Rows whose entity the view does not have", (*LABELS, "view")
)
FEATURE_AHEAD = Counter(
    "sluice_feature_ahead_rows",
    "Rows that got values from after their own time, because the store has no history",
    (*LABELS, "view"),
)
FEATURE_ERRORS = Counter(
    "sluice_feature_errors", "Requests whose lookup failed, by error code", (*LABELS, "code")
)
FEATURE_SECONDS = Histogram(
    "sluice_feature_seconds",
    "Seconds from the parsed request to its looked-up features",
    LABELS,
    buckets=BUCKETS,
)


class Outcome(StrEnum):
    """How a request ended."""

    OK = "ok"
    REJECTED = "rejected"
    FAILED = "failed"


class RequestMetrics:
    """The request metrics of one revision, initialized to zero."""

    def __init__(self, deployment: str, revision: str) -> None:
        self.busy_seconds = BUSY_SECONDS.labels(deployment, revision)
        self.in_flight = IN_FLIGHT.labels(deployment, revision)
        self._seconds = REQUEST_SECONDS.labels(deployment, revision)
        self._requests = {o: REQUESTS.labels(deployment, revision, o) for o in Outcome}

    def count(self, outcome: Outcome, seconds: float) -> None:
        """Count a request. Rejected requests never reach the model and have no latency."""
        self._requests[outcome].inc()
        if outcome is not Outcome.REJECTED:
            self._seconds.observe(seconds)


class FeatureMetrics:
    """The lookup metrics of one revision, initialized to zero."""

    def __init__(self, settings: RuntimeSettings, views: Sequence[str]) -> None:
        self._labels = (settings.deployment, settings.revision)
        self._seconds = FEATURE_SECONDS.labels(*self._labels)
        counters = (FEATURE_ROWS, FEATURE_UNKNOWN, FEATURE_AHEAD)
        self._views = {
            view: [counter.labels(*self._labels, view) for counter in counters] for view in views
        }

    def count(self, features: ServedFeatures, seconds: float | None) -> None:
        """Count a successful lookup. One for stream records has no time of its own."""
        if seconds is not None:
            self._seconds.observe(seconds)
        for view in features.views:
            rows, unknown, ahead = self._views[view.name]
            rows.inc(len(view.found))
            unknown.inc(view.found.count(False))
            ahead.inc(view.rows_ahead)

    def count_error(self, code: str) -> None:
        """Count a failed lookup."""
        FEATURE_ERRORS.labels(*self._labels, code).inc()


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordingGauges:
    """Callbacks that return the current gauge values of one recorder."""

    waiting: Callable[[], float]
    ship_errors: Callable[[], float]


class LedgerMetrics:
    """The ledger metrics of one revision, initialized to zero."""

    def __init__(self, deployment: str, revision: str) -> None:
        self.dropped = DROPPED.labels(deployment, revision)
        self.spool_errors = SPOOL_ERRORS.labels(deployment, revision)
        self._sources = _find_gauge_sources((deployment, revision))

    def add(self, gauges: RecordingGauges) -> None:
        """Include these gauges in every scrape."""
        self._sources.add(gauges)

    def remove(self, gauges: RecordingGauges) -> None:
        """Stop including these gauges."""
        self._sources.remove(gauges)


class MonitorMetrics:
    """The monitoring delivery metrics of one revision, initialized to zero."""

    def __init__(self, deployment: str, revision: str) -> None:
        self.dropped = MONITOR_DROPPED.labels(deployment, revision)
        self.errors = MONITOR_ERRORS.labels(deployment, revision)


Labels: TypeAlias = tuple[str, str]


class _GaugeSources:
    """Sums the gauges of all recorders of one revision.

    A process has several recorders while a model is reloaded, or if an engine serves a revision
    under two names.
    """

    def __init__(self) -> None:
        self._gauges: list[RecordingGauges] = []
        self._lock = threading.Lock()

    def add(self, gauges: RecordingGauges) -> None:
        with self._lock:
            self._gauges.append(gauges)

    def remove(self, gauges: RecordingGauges) -> None:
        with self._lock:
            self._gauges = [one for one in self._gauges if one is not gauges]

    def waiting(self) -> float:
        return sum(one.waiting() for one in self._gauges)

    def ship_errors(self) -> float:
        return sum(one.ship_errors() for one in self._gauges)


_GAUGE_SOURCES: defaultdict[Labels, _GaugeSources] = defaultdict(_GaugeSources)


def _find_gauge_sources(labels: Labels) -> _GaugeSources:
    sources = _GAUGE_SOURCES[labels]
    WAITING.labels(*labels).set_function(sources.waiting)
    SHIP_ERRORS.labels(*labels).set_function(sources.ship_errors)
    return sources


class InputHistogramCollector(Collector):
    """Collects the input histograms of every revision that this process has served.

    They are computed at scrape time, so no row is missed or counted twice.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[str, str], InputHistogram] = {}

    def register(self, labels: tuple[str, str], histogram: InputHistogram) -> InputHistogram:
        """Return the histogram to use, reusing the previous one if its bins are the same."""
        known = self._known.get(labels)
        if known is None or not known.has_same_bins(histogram):
            self._known[labels] = known = histogram
        return known

    def collect(self) -> Iterator[Metric]:
        """See `Collector`."""
        counted = CounterMetricFamily(
            "sluice_input_bins",
            "Rows by input and by bin of the training profile",
            labels=BIN_LABELS,
        )
        shares = GaugeMetricFamily(
            "sluice_profile_share", "Share of each bin in the training data", labels=BIN_LABELS
        )
        for labels, histogram in tuple(self._known.items()):
            counts = histogram.counts()
            for name, field in histogram.fields.items():
                for place, one in enumerate(field.names):
                    counted.add_metric((*labels, name, one), counts[name][place])
                    shares.add_metric((*labels, name, one), field.shares[place])
        yield counted
        yield shares


INPUT_HISTOGRAMS = InputHistogramCollector()
REGISTRY.register(INPUT_HISTOGRAMS)


def register_histogram(settings: RuntimeSettings, histogram: InputHistogram) -> InputHistogram:
    """Register the histogram of a newly loaded model, and return the one to use."""
    return INPUT_HISTOGRAMS.register((settings.deployment, settings.revision), histogram)


class InterfaceCollector(Collector):
    """Collects the interface of every revision that this process has served.

    The operator uses it to compare two revisions without access to their packages.
    """

    PART_LENGTH = 1000
    """Characters in one label, below the limits of hosted Prometheus services."""

    def __init__(self) -> None:
        self._known: dict[Labels, tuple[str, int]] = {}

    def publish(self, settings: RuntimeSettings, interface: Mapping[str, Any]) -> None:
        """Publish the interface of a model that has just been loaded."""
        text = json.dumps(interface, separators=(",", ":"))
        self._known[settings.deployment, settings.revision] = text, int(time.time())

    def collect(self) -> Iterator[Metric]:
        """See `Collector`."""
        family = GaugeMetricFamily(
            "sluice_model_interface",
            "Time at which the model was loaded; the labels hold its interface as JSON, in parts",
            labels=(*LABELS, "part", "json"),
        )
        for labels, (text, loaded_at) in tuple(self._known.items()):
            for part, start in enumerate(range(0, len(text), self.PART_LENGTH)):
                piece = text[start : start + self.PART_LENGTH]
                family.add_metric((*labels, str(part), piece), loaded_at)
        yield family


INTERFACES = InterfaceCollector()
REGISTRY.register(INTERFACES)
