"""Counts of scored records for the gates on errors, rejections, latency and the traffic split.

A record counts once, for the revision that it was assigned to. The time of a micro-batch depends on
its size, and thus on the weight, so latency comes from records that the scorer sends alone.
"""

import math
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from sluice_core.api.v1alpha1 import Metric
from sluice_core.errors import SpecError
from sluice_core.types import Arm, CategoryCounts, GateQuery, Window
from sluice_kube.errors import ExternalError

from sluice_operator.evidence.by_user import GatewayCounts
from sluice_operator.evidence.latency_buckets import (
    describe_missing_edge,
    edges_near_p99,
    threshold_seconds,
)
from sluice_operator.evidence.outage import RequestCounts
from sluice_operator.streams.report import (
    FAILED,
    OK,
    REJECTED,
    WAITING,
    Reading,
    RecordCursor,
    Report,
    count_since,
    parse_cursor,
)

RECORD_METRICS = frozenset(
    {Metric.ERROR_RATE, Metric.REJECTION_RATE, Metric.LATENCY_EXCEEDANCE, Metric.SAMPLE_RATIO}
)
RECORDS, SECONDS = "sluice_stream_records_total", "sluice_stream_record_seconds_bucket"
_ROLES = ("stable", "candidate")


def count_outcomes(outcomes: Counter[str], prefix: str = "") -> RequestCounts:
    """Return all records that reached a revision, and those that it rejected or failed."""
    ok, rejected, failed = (outcomes[prefix + name] for name in (OK, REJECTED, FAILED))
    return RequestCounts(ok + rejected + failed, rejected, failed)


@dataclass(frozen=True, slots=True)
class RecordEvidence:
    """The `EvidenceSource` and the `GatewayCounters` of one reading."""

    reading: Reading
    clock: Callable[[], float] = time.time

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`. A query without a cursor starts counting now."""
        return tuple(map(self._build_window, questions))

    def format_query(self, question: GateQuery) -> str:
        """Return PromQL that shows the counters which a gate reads."""
        is_latency = question.metric == Metric.LATENCY_EXCEEDANCE
        metric, label = (SECONDS, "le") if is_latency else (RECORDS, "outcome")
        revisions = "|".join(dict.fromkeys((question.stable, question.candidate)))
        return f'sum by (revision, {label}) ({metric}{{revision=~"{revisions}"}})'

    def read_users(self, rollout: str, cursor: str, *, one_replica: bool = False) -> GatewayCounts:
        """See `GatewayCounters.read_users`."""

        def select(report: Report) -> Counter[str]:
            return report.users.get(rollout, Counter())

        before, reports = parse_cursor(cursor) or RecordCursor(), self.reading.reports
        gains, after = count_since(before, reports, select)
        if one_replica:
            oldest_first = sorted(reports, key=lambda one: (one.started_at, one.process))
            each = (count_since(before, (one,), select)[0] for one in oldest_first)
            gains = next((one for one in each if one["named"]), gains)
        return GatewayCounts(totals=tuple(map(select, reports)), gains=gains, cursor=after.text)

    def _build_window(self, question: GateQuery) -> Window:
        scorers = [one.scorer for one in self.reading.reports if one.scorer]
        if not scorers:
            cause = self.reading.problem or "the stream process is starting"
            return question.no_data(f"cannot count records: {cause}", away=True)
        try:
            window = self._count(question)
        except (ExternalError, SpecError) as error:
            return question.no_data(str(error))
        cause = self.reading.problem or next((s.message for s in scorers if s.state == WAITING), "")
        if cause and question.cursor and not has_counts(window):
            return question.no_data(f"cannot count records: {cause}")
        return window

    def _count(self, question: GateQuery) -> Window:
        before = parse_cursor(question.cursor)
        is_latency = question.metric == Metric.LATENCY_EXCEEDANCE
        edges = self._choose_edges(question, before) if is_latency else ()
        if before is not None and before.edges != edges:
            before = None
        start = before or RecordCursor(since=round(self.clock()), edges=edges)
        gains, after = count_since(start, self.reading.reports, partial(_select, question, edges))
        gains = gains if before else Counter()
        window = Window(gate=question.gate, cursor=after.text)
        if is_latency:
            return _add_latency(window, question, edges, gains)
        stable, candidate = (count_outcomes(gains, f"{r}:").to_arm(question.metric) for r in _ROLES)
        return replace(window, stable=stable, candidate=candidate)

    def _choose_edges(self, question: GateQuery, before: RecordCursor | None) -> tuple[float, ...]:
        """Return the threshold, or the edges near stable's p99 when counting began.

        Raises:
            ExternalError: The threshold is not a bucket edge, or no record has been timed yet.
        """
        buckets = Counter[str]()
        for report in self.reading.reports:
            buckets.update(report.buckets.get(question.stable, {}))
        fast = {float(edge): float(count) for edge, count in buckets.items()}
        if question.threshold is None:
            return before.edges if before and before.edges else edges_near_p99(fast)
        edge = threshold_seconds(question)
        if fast and edge not in fast:
            message = describe_missing_edge(SECONDS, edge, filter(math.isfinite, fast))
            raise ExternalError(message, code="ThresholdNotABucket")
        return (edge,)


def has_counts(window: Window) -> bool:
    """Return whether either revision has a request or a record in the window."""
    return any(arm and arm.total for arm in (window.stable, window.candidate))


def _select(question: GateQuery, edges: tuple[float, ...], report: Report) -> Counter[str]:
    table = report.buckets if edges else report.outcomes
    keys = tuple(map(repr, (*edges, math.inf))) if edges else (OK, REJECTED, FAILED)
    revisions = zip(_ROLES, (question.stable, question.candidate), strict=True)
    return Counter(
        {
            f"{role}:{key}": table[name][key]
            for role, name in revisions
            if name in table
            for key in keys
        }
    )


def _add_latency(
    window: Window, question: GateQuery, edges: tuple[float, ...], gains: Counter[str]
) -> Window:
    totals = [gains[f"{role}:{math.inf!r}"] for role in _ROLES]
    slow = [
        tuple(max(total - gains[f"{role}:{edge!r}"], 0) for edge in edges)
        for role, total in zip(_ROLES, totals, strict=True)
    ]
    names = tuple(f"{edge:g}" for edge in edges)
    table = CategoryCounts(names=names, stable=slow[0], candidate=slow[1])
    return replace(
        window,
        stable=Arm(total=totals[0], bad=slow[0][0]),
        candidate=Arm(total=totals[1], bad=slow[1][0]),
        table=table if question.threshold is None else None,
    )
