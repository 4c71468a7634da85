"""Converts Prometheus metrics to OpenTelemetry's data model, for which the SDK has no bridge.

Names and labels stay as they are on `/metrics`. Counters and histograms are cumulative.
"""

import math
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from opentelemetry.sdk.metrics import export as otel
from opentelemetry.sdk.resources import Resource
from prometheus_client import CollectorRegistry, Metric
from prometheus_client.samples import Sample

from sluice_core.telemetry.otlp import SCOPE

_CUMULATIVE = otel.AggregationTemporality.CUMULATIVE


@dataclass(frozen=True, slots=True)
class Converter:
    """Converts the metrics of one process."""

    resource: Resource
    started_ns: int = field(default_factory=time.time_ns)

    def convert(self, registry: CollectorRegistry) -> otel.MetricsData:
        """Return the current values of a registry."""
        now = time.time_ns()
        metrics = [one for family in registry.collect() for one in self._convert(family, now)]
        scope = otel.ScopeMetrics(SCOPE, metrics, "")
        return otel.MetricsData([otel.ResourceMetrics(self.resource, [scope], "")])

    def _convert(self, family: Metric, now: int) -> Iterator[otel.Metric]:
        samples = [one for one in family.samples if one.name != f"{family.name}_created"]
        if family.type == "histogram" and samples:
            points = [self._build_histogram(*one, now) for one in _group_by_labels(samples)]
            data = otel.Histogram(points, _CUMULATIVE)
            yield otel.Metric(family.name, family.documentation, "", data)
            return
        by_name = defaultdict(list)
        for one in samples:
            point = otel.NumberDataPoint(one.labels, self.started_ns, now, float(one.value))
            by_name[one.name].append(point)
        for name, numbers in by_name.items():
            is_sum = family.type in {"counter", "summary"}
            values = (
                otel.Sum(numbers, _CUMULATIVE, is_monotonic=True) if is_sum else otel.Gauge(numbers)
            )
            yield otel.Metric(name, family.documentation, "", values)

    def _build_histogram(
        self, labels: Mapping[str, str], samples: Sequence[Sample], now: int
    ) -> otel.HistogramDataPoint:
        """Prometheus counts all values up to each bound, and OTLP those between two bounds."""
        buckets = sorted(
            (float(one.labels["le"]), int(one.value)) for one in samples if "le" in one.labels
        )
        totals = [0, *(count for _, count in buckets)]
        return otel.HistogramDataPoint(
            attributes=labels,
            start_time_unix_nano=self.started_ns,
            time_unix_nano=now,
            count=totals[-1],
            sum=sum(one.value for one in samples if one.name.endswith("_sum")),
            bucket_counts=[upper - lower for lower, upper in pairwise(totals)],
            explicit_bounds=[bound for bound, _ in buckets if math.isfinite(bound)],
            min=None,  # optional in OTLP, and unknown here
            max=None,  # optional in OTLP, and unknown here
        )


def _group_by_labels(samples: Sequence[Sample]) -> Iterator[tuple[dict[str, str], list[Sample]]]:
    groups = defaultdict(list)
    for one in samples:
        groups[tuple(pair for pair in one.labels.items() if pair[0] != "le")].append(one)
    return ((dict(labels), group) for labels, group in groups.items())
