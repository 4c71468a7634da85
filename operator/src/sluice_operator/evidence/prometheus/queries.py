"""One question of a gate as a selector of series, and counters as counts of a revision. Pure."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol

from sluice_operator.api.v1alpha1 import Metric
from sluice_operator.errors import SpecError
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
from sluice_operator.types import Arm, GateQuery

Increases = Mapping[str, int]
"""What counters gained, by outcome."""


class CounterQuery(Protocol):
    """Reads one family of counters for one kind of question; equal queries read the same series."""

    @property
    def family(self) -> MetricFamily:
        """The counters."""
        ...

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """The series to read; of all revisions, without any."""
        ...

    def problem(self, group: CounterGroup) -> str:
        """Why the counters of one process cannot answer; empty when they can."""
        ...

    def arm(self, gained: Increases) -> Arm:
        """How many requests, and how many bad ones."""
        ...


@dataclass(frozen=True, slots=True)
class ErrorQuery:
    """Counts requests by how they ended."""

    family: MetricFamily

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector(revisions, labels)

    def problem(self, group: CounterGroup) -> str:
        """A counter without the label says nothing about failures."""
        if "" in group.members:
            return f"{self.family.metric} lacks the label {self.family.outcome}"
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Every outcome counts, those that look like failures as bad."""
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
    """Counts requests that took longer than the edges of buckets."""

    family: MetricFamily
    edges: tuple[float, ...]
    """In seconds; the first is that of the arms."""

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`; libraries write an edge of 1 s as 1 or 1.0."""
        written = (text for edge in self.edges for text in edge_label_values(edge))
        edges = "|".join(escape_regex(text) for text in (*written, INF_BUCKET))
        return self.family.selector(revisions, labels, f'{BUCKET}=~"{edges}"')

    def problem(self, group: CounterGroup) -> str:
        """Every bucket must be there, each once."""
        for edge in self.edges:
            found = sum(text in group.members for text in edge_label_values(edge))
            if found != 1:
                return f"{self.family.metric} has {found} buckets with the edge {edge:g} s"
        whole = INF_BUCKET in group.members
        return "" if whole else f"{self.family.metric} has no bucket {INF_BUCKET}"

    def arm(self, gained: Increases) -> Arm:
        """What is in the last bucket and not in the one with the first edge was slow."""
        return Arm(total=gained.get(INF_BUCKET, 0), bad=self.slow(gained)[0])

    def slow(self, gained: Increases) -> tuple[int, ...]:
        """Slow requests by edge."""
        total = gained.get(INF_BUCKET, 0)
        fast = (sum(gained.get(text, 0) for text in edge_label_values(edge)) for edge in self.edges)
        return tuple(total - count for count in fast)


@dataclass(frozen=True, slots=True)
class CustomCounterQuery:
    """Counts events of a counter of the user's own, whatever labels it has."""

    family: MetricFamily

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector(revisions, labels)

    def problem(self, group: CounterGroup) -> str:
        """Any counter will do."""
        return ""

    def arm(self, gained: Increases) -> Arm:
        """All of them; which are bad is said by another counter."""
        return Arm(total=sum(gained.values()), bad=0)


@dataclass(frozen=True, slots=True)
class InputBinQuery:
    """Counts rows by field and by bin of the profile, of one revision.

    A revision has hundreds of these series, so each is fetched by itself.
    """

    family: MetricFamily
    revision: str

    def selector(self, revisions: Iterable[str], labels: Mapping[str, str]) -> str:
        """See `CounterQuery`."""
        return self.family.selector((self.revision,), labels)

    def problem(self, group: CounterGroup) -> str:
        """A counter without the label says nothing about the input."""
        if "" in group.members or not dict(group.labels).get(self.family.part):
            return f"{self.family.metric} lacks the label {self.family.outcome} or a field"
        return ""

    def arm(self, gained: Increases) -> Arm:
        """Rows: each has one bin in each field."""
        rows: Counter[str] = Counter()
        for name, count in gained.items():
            rows[name.partition(SEPARATOR)[0]] += count
        return Arm(total=max(rows.values(), default=0), bad=0)


def build_query(question: GateQuery, metrics: MetricNames) -> CounterQuery:
    """How to read what a question asks for.

    Raises:
        SpecError: There is no way; the message says what is missing.
    """
    if question.metric in {Metric.ERROR_RATE, Metric.SAMPLE_RATIO, Metric.REJECTION_RATE}:
        return ErrorQuery(metrics.requests)
    if question.metric == Metric.LATENCY_EXCEEDANCE:
        return LatencyQuery(metrics.seconds, (threshold_seconds(question),))
    if question.metric == Metric.FEATURE_DRIFT:
        return InputBinQuery(RUNTIME_BINS, question.candidate)
    raise SpecError(
        f"Prometheus does not know {question.metric}; ask another source", code="UnsupportedMetric"
    )
