"""Translates gate queries to series selectors, and counter increases to counts. No I/O."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol

from sluice_core.api.v1alpha1 import Metric
from sluice_core.errors import SpecError
from sluice_core.types import Arm, GateQuery

from sluice_operator.evidence.latency_buckets import edge_label_values, threshold_seconds
from sluice_operator.evidence.outage import RequestCounts
from sluice_operator.evidence.prometheus.counters import CounterGroup
from sluice_operator.evidence.prometheus.metric_names import (
    BUCKET,
    INF_BUCKET,
    REJECTED_OUTCOMES,
    RUNTIME_BINS,
    SEPARATOR,
    MetricFamily,
    MetricNames,
    escape_regex,
)

Increases = Mapping[str, int]
"""Counter increases, by outcome."""


class CounterQuery(Protocol):
    """Reads one metric family for one kind of gate. Equal queries read the same series."""

    @property
    def family(self) -> MetricFamily:
        """The metric family to read."""
        ...

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """Return the selector for the given revisions, or for all if none are given."""
        ...

    def problem(self, group: CounterGroup) -> str:
        """Return why a process's counters are unusable, or "" if they are usable."""
        ...

    def arm(self, gained: Increases) -> Arm:
        """Return the total and bad counts."""
        ...


@dataclass(frozen=True, slots=True)
class ErrorQuery:
    """Counts requests by outcome."""

    family: MetricFamily

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector(revisions, labels)

    def problem(self, group: CounterGroup) -> str:
        """Report a counter without the outcome label, which cannot show failures."""
        if "" in group.members:
            return f"{self.family.metric} lacks the label {self.family.outcome}"
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Count all outcomes in the total, and those that match `failed` as bad."""
        failed = re.compile(self.family.failed)
        bad = sum(count for outcome, count in gained.items() if failed.fullmatch(outcome))
        return Arm(total=sum(gained.values()), bad=bad)

    def count_requests(self, gained: Increases) -> RequestCounts:
        """Return all requests, and how many of them were rejected or failed."""
        arm = self.arm(gained)
        rejected = sum(n for outcome, n in gained.items() if REJECTED_OUTCOMES.fullmatch(outcome))
        return RequestCounts(arm.total, rejected, arm.bad)


@dataclass(frozen=True, slots=True)
class LatencyQuery:
    """Counts requests that were slower than the given bucket edges."""

    family: MetricFamily
    edges: tuple[float, ...]
    """The edges in seconds. The first is used for the arms."""

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`. Client libraries write an edge of 1 s as 1 or 1.0."""
        written = (text for edge in self.edges for text in edge_label_values(edge))
        edges = "|".join(escape_regex(text) for text in (*written, INF_BUCKET))
        return self.family.selector(revisions, labels, f'{BUCKET}=~"{edges}"')

    def problem(self, group: CounterGroup) -> str:
        """Report a bucket that is missing or duplicated."""
        for edge in self.edges:
            found = sum(text in group.members for text in edge_label_values(edge))
            if found != 1:
                return (
                    f"{self.family.metric} has {found} buckets with the boundary {edge:g} s instead"
                    " of one"
                )
        whole = INF_BUCKET in group.members
        return "" if whole else f"{self.family.metric} has no bucket {INF_BUCKET}"

    def arm(self, gained: Increases) -> Arm:
        """Count all requests, and those slower than the first edge as bad."""
        return Arm(total=gained.get(INF_BUCKET, 0), bad=self.slow(gained)[0])

    def slow(self, gained: Increases) -> tuple[int, ...]:
        """Return the number of slow requests at each edge."""
        total = gained.get(INF_BUCKET, 0)
        fast = (sum(gained.get(text, 0) for text in edge_label_values(edge)) for edge in self.edges)
        return tuple(total - count for count in fast)


@dataclass(frozen=True, slots=True)
class CustomCounterQuery:
    """Counts the events of a user-defined counter, regardless of its labels."""

    family: MetricFamily

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector(revisions, labels)

    def problem(self, group: CounterGroup) -> str:
        """Accept any counter."""
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Count all events. A separate counter provides the bad ones."""
        return Arm(total=sum(gained.values()), bad=0)


@dataclass(frozen=True, slots=True)
class InputBinQuery:
    """Counts one revision's rows by field and profile bin.

    A revision has hundreds of these series, so each revision is fetched separately.
    """

    family: MetricFamily
    revision: str

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector((self.revision,), labels)

    def problem(self, group: CounterGroup) -> str:
        """Report a counter without the bin or field label."""
        if "" in group.members or not dict(group.labels).get(self.family.part):
            return (
                f"{self.family.metric} lacks the label {self.family.outcome} or the label for the"
                " input field"
            )
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Count rows. Each row is in one bin of each field."""
        rows: Counter[str] = Counter()
        for name, count in gained.items():
            rows[name.partition(SEPARATOR)[0]] += count
        return Arm(total=max(rows.values(), default=0), bad=0)


def build_query(question: GateQuery, metrics: MetricNames) -> CounterQuery:
    """Return the counter query for a gate query.

    Raises:
        SpecError: The metric is unsupported or a required setting is missing.
    """
    if question.metric in {Metric.ERROR_RATE, Metric.SAMPLE_RATIO, Metric.REJECTION_RATE}:
        return ErrorQuery(metrics.requests)
    if question.metric == Metric.LATENCY_EXCEEDANCE:
        return LatencyQuery(metrics.seconds, (threshold_seconds(question),))
    if question.metric == Metric.FEATURE_DRIFT:
        return InputBinQuery(RUNTIME_BINS, question.candidate)
    raise SpecError(
        f"Prometheus does not provide the metric {question.metric}; it requires another data"
        " source",
        code="UnsupportedMetric",
    )
