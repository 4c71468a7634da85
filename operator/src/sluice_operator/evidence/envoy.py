"""Error, latency and request counts from Envoy's statistics for each revision.

A request counts once Envoy has a response for the client.

- Rejections: `bad` is the requests that ended with 4xx.
- Errors: `total` is the other completed requests, and `bad` is those that ended with 5xx. Responses
  that Envoy generated count too, because the user received them: 503 for a server that is down and
  504 for a timeout.
- Latency: `total` is the server's responses, and `bad` is those slower than the threshold, which
  must be a bucket edge. A request that timed out is slow at every edge. One whose client left is
  slow at the edges that had passed. Other requests without a response have no duration. Envoy also
  times rejected requests, so their number is subtracted, starting with the fastest responses. A
  revision that is judged on feedback is timed until the first part of a response, by
  `gateway/server.lua`.

Mirrored requests count for the revision that received the copy. Envoy does not retry here, and
fallbacks have their own clusters, so each request counts once.

Source: Envoy 1.40 documentation, `configuration/upstream/cluster_manager/cluster_stats` and
`operations/admin`
"""

import json
import math
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar

import httpx
from sluice_base.network import open_client
from sluice_core.api.v1alpha1 import Metric
from sluice_core.errors import SpecError
from sluice_core.types import Arm, CategoryCounts, GateQuery, Outage, Window
from sluice_kube.errors import ExternalError

from sluice_operator.evidence.by_user import GatewayCounts
from sluice_operator.evidence.latency_buckets import (
    describe_missing_edge,
    edges_near_p99,
    threshold_seconds,
)
from sluice_operator.evidence.outage import (
    MAX_AGE_SECONDS,
    MIN_REQUESTS,
    RequestCounts,
    detect_outage,
)

TIMEOUT_SECONDS = 2.0
LAUNCH = "cluster_manager.cds.version_text"
"""The version of Envoy's cluster list, which the engine changes at each launch."""
EXISTS, TOTAL, BAD = "upstream_rq_total", "upstream_rq_completed", "upstream_rq_5xx"
TIME, TIMED_OUT = "upstream_rq_time", "upstream_rq_timeout"
REJECTED, SUCCEEDED = "upstream_rq_4xx", "upstream_rq_2xx"
NOT_BEGUN, BROKEN = "upstream_rq_per_try_timeout", "upstream_cx_protocol_error"
"""A relay's timeouts, and the streams that it has marked as failed after a successful status."""
FIRST_PART, ABANDONED = "lua.first_part.", "abandoned.wait.revision."
LEFT_AFTER_ERROR = "abandoned.failed.revision."
"""Failed streams whose clients left before the mark. Unlike a cluster's counters, this one outlives
its revision, so it can exceed the requests of a retried one. Only its increase has a meaning."""
OUTAGE_REFRESH_SECONDS = 1.0
_READ_ERRORS = (httpx.HTTPError, ValueError, TypeError, KeyError, AttributeError)
NOTHING = Arm(total=0, bad=0)


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvoyCounters:
    """The counts of one Envoy process since its launch."""

    launch: str
    arms: Mapping[str, Arm]
    """Counts by revision, for those that this Envoy knows."""
    edges: tuple[float, ...] = ()
    """The automatically chosen bucket edges in seconds, starting with the one used for `arms`.

    Empty if the gate sets its own threshold.
    """
    slow: Mapping[str, tuple[int, ...]] = field(default_factory=dict)
    """The number of slow responses by revision, at each edge."""
    rejected: Mapping[str, int] = field(default_factory=dict)
    """The rejected requests by revision, if `arms` includes them and windows must not."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvoyStats:
    """One parsed response from Envoy's `/stats` endpoint."""

    values: Mapping[str, Any]
    """Counters, by their full name."""
    buckets: Mapping[str, Mapping[float, int]]
    """Histograms by full name, each with the cumulative count at every edge."""

    def find_times(self, revision: str) -> Mapping[float, int]:
        """Return the histogram of a revision's response times, which is empty before the first."""
        own = (one for name, one in self.buckets.items() if name.endswith(FIRST_PART + revision))
        return next(own, None) or self.buckets.get(f"cluster.{revision}.{TIME}", {})


class EnvoyEvidence:
    """An `EvidenceSource` for gates on errors, latency and the traffic split."""

    METRICS: ClassVar = (
        Metric.ERROR_RATE,
        Metric.LATENCY_EXCEEDANCE,
        Metric.SAMPLE_RATIO,
        Metric.REJECTION_RATE,
    )
    """The metrics that Envoy provides."""

    def __init__(self, admin_url: str) -> None:
        self._client = open_client(httpx.Client, base_url=admin_url, timeout=TIMEOUT_SECONDS)
        self._history = RequestHistory()
        self._history_due = 0.0

    def find_outage(self, revision: str) -> Outage | None:
        """Return the latest requests of a revision if it rejected or failed nearly all of them."""
        now = time.monotonic()
        if now >= self._history_due:
            self._history_due = now + OUTAGE_REFRESH_SECONDS
            with suppress(*_READ_ERRORS):  # the engine reports an unavailable Envoy
                self._history.add(self._stats().values, now)
        return self._history.find_outage(revision, now)

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`. A query without a cursor starts counting now."""
        if not questions:
            return ()
        try:
            stats = self._stats()
        except _READ_ERRORS as error:
            text = f"Envoy at {self._client.base_url} does not respond: {error!r}"
            return tuple(question.no_data(text, away=True) for question in questions)
        return tuple(window_from_stats(question, stats) for question in questions)

    def format_query(self, question: GateQuery) -> str:
        """Return the Envoy admin path that shows the numbers, or "" for other metrics."""
        shown: dict[str, str] = {
            Metric.ERROR_RATE: rf"({TOTAL}|{REJECTED}|{BAD})",
            Metric.REJECTION_RATE: rf"({TOTAL}|{REJECTED})",
            Metric.SAMPLE_RATIO: TOTAL,
            Metric.LATENCY_EXCEEDANCE: f"({TIME}|{TIMED_OUT})",
        }
        counters = shown.get(question.metric)
        if counters is None:
            return ""
        revisions = "|".join(dict.fromkeys((question.stable, question.candidate)))
        return rf"/stats?histogram_buckets=cumulative&filter=^cluster\.({revisions})\.{counters}$"

    def close(self) -> None:
        """Close the connection."""
        self._client.close()

    def _stats(self) -> EnvoyStats:
        names = f"{EXISTS}|{TOTAL}|{SUCCEEDED}|{REJECTED}|{BAD}|{TIME}|{TIMED_OUT}"
        names += f"|{NOT_BEGUN}|{BROKEN}"
        wanted = rf"^{LAUNCH}$|{FIRST_PART}|^({ABANDONED}|{LEFT_AFTER_ERROR})"
        wanted += rf"|^cluster\.[^.]+\.({names})$"
        form = {"filter": wanted, "format": "json", "histogram_buckets": "cumulative"}
        answer = self._client.get("/stats", params=form)
        answer.raise_for_status()
        return parse_stats(answer.json())


class RequestHistory:
    """The latest intervals with requests, for each revision that Envoy knows."""

    def __init__(self) -> None:
        self._totals: dict[str, RequestCounts] = {}
        self._intervals: dict[str, deque[tuple[float, RequestCounts]]] = {}

    def add(self, stats: Mapping[str, Any], now: float) -> None:
        """Record what each revision has received since the last call."""
        names = [key.split(".")[1] for key in stats if key.endswith(f".{EXISTS}")]
        totals = {name: _count_requests(stats, name) for name in names}
        self._intervals = {
            name: self._intervals.get(name, deque(maxlen=MIN_REQUESTS)) for name in names
        }
        for name, counts in totals.items():
            before = self._totals.get(name, RequestCounts(0, 0, 0))
            added = RequestCounts(*(a - b for a, b in zip(counts, before, strict=True)))
            if name not in self._totals or min(added) < 0:  # Envoy or the revision has started
                earlier = stats.get(LEFT_AFTER_ERROR + name, 0)
                added = counts._replace(failed=counts.failed - earlier)
            if added.total:
                self._intervals[name].appendleft((now, added))
        self._totals = totals

    def find_outage(self, revision: str, now: float) -> Outage | None:
        """Return the revision's outage, if any, based on the recent intervals."""
        intervals = self._intervals.get(revision, ())
        return detect_outage(counts for at, counts in intervals if now - at <= MAX_AGE_SECONDS)


def _count_requests(stats: Mapping[str, Any], revision: str) -> RequestCounts:
    """Sum the status classes. A difference of counters read in sequence could decrease."""
    succeeded, rejected, failed = (
        stats.get(f"cluster.{revision}.{name}", 0) for name in (SUCCEEDED, REJECTED, BAD)
    )
    broken = min(succeeded, stats.get(f"cluster.{revision}.{BROKEN}", 0))
    broken += stats.get(LEFT_AFTER_ERROR + revision, 0)
    if not succeeded and not rejected:
        return RequestCounts(stats.get(f"cluster.{revision}.{TOTAL}", 0), 0, failed + broken)
    return RequestCounts(succeeded + rejected + failed, rejected, failed + broken)


def parse_stats(answer: Mapping[str, Any]) -> EnvoyStats:
    """Parse Envoy's JSON statistics into values by name."""
    stats = answer["stats"]
    histograms = [one for stat in stats for one in stat.get("histograms", ())]
    return EnvoyStats(
        values={stat["name"]: stat["value"] for stat in stats if "name" in stat},
        buckets={
            one["name"]: {float(b["upper_bound"]): int(b["cumulative"]) for b in one["buckets"]}
            for one in histograms
        },
    )


def window_from_stats(question: GateQuery, stats: EnvoyStats) -> Window:
    """Return a gate's window from Envoy's statistics, or an error window if that fails."""
    revisions = dict.fromkeys((question.stable, question.candidate))
    try:
        if question.metric == Metric.LATENCY_EXCEEDANCE:
            now = count_slow_requests(stats, revisions, *_latency_edges(question, stats))
            rejected = {name: _count_requests(stats.values, name).rejected for name in now.arms}
            now = replace(now, rejected=rejected)
        elif question.metric in EnvoyEvidence.METRICS:
            now = count_errors(stats.values, revisions, question.metric)
        else:
            raise SpecError(  # noqa: TRY301
                f"Envoy does not provide the metric {question.metric}", code="UnsupportedMetric"
            )
    except (SpecError, ExternalError) as error:
        return question.no_data(str(error))
    return window_since_cursor(question, now)


def count_errors(
    stats: Mapping[str, Any], revisions: Iterable[str], metric: str = Metric.ERROR_RATE
) -> EnvoyCounters:
    """Return the requests and bad requests of some revisions, as the metric counts them."""
    return _select_counters(
        stats, revisions, lambda revision: _count_requests(stats, revision).to_arm(metric)
    )


def _latency_edges(question: GateQuery, stats: EnvoyStats) -> tuple[float, ...]:
    """Return the gate's threshold, or the edges near stable's p99 chosen when counting began.

    Raises:
        ExternalError: There are no responses yet to choose the edges from.
    """
    if question.threshold is not None:
        return (threshold_seconds(question),)
    before = _parse_cursor(question.cursor)
    if before is not None and before.edges:
        return before.edges
    buckets = stats.find_times(question.stable)
    fast = {edge / 1000: float(count) for edge, count in buckets.items()}
    return edges_near_p99({**fast, math.inf: max(fast.values(), default=0.0)})


def count_slow_requests(
    stats: EnvoyStats, revisions: Iterable[str], *edges_seconds: float
) -> EnvoyCounters:
    """Count all responses and those slower than each edge. The first edge is used for `arms`.

    Raises:
        ExternalError: Envoy has no bucket with one of the edges.
    """
    edges = [round(seconds * 1000, 3) for seconds in edges_seconds]
    for buckets in stats.buckets.values():
        for edge, seconds in zip(edges, edges_seconds, strict=True):
            if edge not in buckets:
                raise ExternalError(
                    describe_missing_edge(TIME, seconds, [known / 1000 for known in buckets]),
                    code="ThresholdNotABucket",
                )

    def slow(revision: str) -> tuple[int, tuple[int, ...]]:
        buckets = stats.find_times(revision) or dict.fromkeys(edges, 0)
        late = (stats.values.get(f"cluster.{revision}.{one}", 0) for one in (TIMED_OUT, NOT_BEGUN))
        total = max(buckets.values()) + sum(late)
        waits = stats.buckets.get(ABANDONED + revision) or dict.fromkeys(edges, 0)
        left = {edge: max(waits.values()) - waits[edge] for edge in edges}
        return total + max(left.values()), tuple(total - buckets[at] + left[at] for at in edges)

    known = {name: slow(name) for name in revisions}
    found = _select_counters(
        stats.values, known, lambda name: Arm(total=known[name][0], bad=known[name][1][0])
    )
    if len(edges) == 1:
        return found
    return replace(
        found,
        edges=edges_seconds,
        slow={name: known[name][1] for name in found.arms},
    )


def _select_counters(
    stats: Mapping[str, Any], revisions: Iterable[str], arm: Callable[[str], Arm]
) -> EnvoyCounters:
    known = (name for name in revisions if f"cluster.{name}.{EXISTS}" in stats)
    return EnvoyCounters(
        launch=str(stats.get(LAUNCH, "")), arms={name: arm(name) for name in known}
    )


def window_since_cursor(question: GateQuery, now: EnvoyCounters) -> Window:
    """Return the counts since the query's cursor, with the next cursor."""
    missing = [name for name in (question.stable, question.candidate) if name not in now.arms]
    if missing or not now.launch:
        lacking = ", ".join(missing) or "any revision yet"
        return question.no_data(
            f"Envoy has no request counters for {lacking}; check that the model server is running"
        )
    before = _parse_cursor(question.cursor) or now
    if before.edges != now.edges:
        before = now
    names = (question.stable, question.candidate)
    windows = {name: _difference(name, before, now) for name in names}
    slow = {name: _slow_difference(name, before, now) for name in names} if now.edges else {}
    rejected = {name: _find_rejected(name, before, now, windows[name]) for name in now.rejected}
    counted = EnvoyCounters(
        launch=now.launch,
        arms={name: _counted_until(name, before, now, windows[name]) for name in names},
        edges=now.edges,
        slow={name: now.slow[name] for name in slow},
        rejected={name: span.stop for name, span in rejected.items()},
    )
    for name, span in rejected.items():
        total = windows[name].total - len(span)
        windows[name] = Arm(total=total, bad=min(total, windows[name].bad))
        if slow:
            slow[name] = tuple(min(total, count) for count in slow[name])
    return Window(
        gate=question.gate,
        cursor=_format_cursor(counted),
        stable=windows[question.stable],
        candidate=windows[question.candidate],
        table=_table(question, now.edges, slow) if slow else None,
    )


def _table(
    question: GateQuery, edges: Iterable[float], slow: Mapping[str, tuple[int, ...]]
) -> CategoryCounts:
    return CategoryCounts(
        names=tuple(f"{edge:g}" for edge in edges),
        stable=slow[question.stable],
        candidate=slow[question.candidate],
    )


def _was_restarted(revision: str, before: EnvoyCounters, now: EnvoyCounters) -> bool:
    """Return whether Envoy, or its counters for the revision, restarted since `before`."""
    last, current = before.arms.get(revision), now.arms[revision]
    if before.launch != now.launch or last is None:
        return True
    return current.total < last.total or current.bad < last.bad


def _baseline(revision: str, before: EnvoyCounters, now: EnvoyCounters) -> Arm:
    """Return the counts to subtract, which are zero after a restart."""
    return NOTHING if _was_restarted(revision, before, now) else before.arms[revision]


def _difference(revision: str, before: EnvoyCounters, now: EnvoyCounters) -> Arm:
    """Return the increase, with `bad` capped because counters are not read atomically."""
    start, current = _baseline(revision, before, now), now.arms[revision]
    total = current.total - start.total
    return Arm(total=total, bad=min(total, current.bad - start.bad))


def _slow_difference(revision: str, before: EnvoyCounters, now: EnvoyCounters) -> tuple[int, ...]:
    """Return the increase in slow responses. Histograms are read atomically and need no cap."""
    if _was_restarted(revision, before, now):
        return now.slow[revision]
    steps = zip(now.slow[revision], before.slow[revision], strict=True)
    return tuple(current - last for current, last in steps)


def _find_rejected(revision: str, before: EnvoyCounters, now: EnvoyCounters, window: Arm) -> range:
    """Return the span of the rejection counter to subtract from a window of response times.

    Histograms lag behind counters, so rejections that do not fit are left for the next window.
    """
    current = now.rejected[revision]
    start = 0 if _was_restarted(revision, before, now) else before.rejected.get(revision, current)
    return range(start, min(current, start + window.total))


def _counted_until(revision: str, before: EnvoyCounters, now: EnvoyCounters, window: Arm) -> Arm:
    start = _baseline(revision, before, now)
    return Arm(total=start.total + window.total, bad=start.bad + window.bad)


def _format_cursor(counters: EnvoyCounters) -> str:
    arms = {
        name: [arm.total, arm.bad, *counters.slow.get(name, ())[1:]]
        for name, arm in sorted(counters.arms.items())
    }
    said: dict[str, object] = {"launch": counters.launch, "counted": arms}
    if counters.edges:
        said["edges"] = counters.edges
    if counters.rejected:
        said["rejected"] = dict(sorted(counters.rejected.items()))
    return json.dumps(said, separators=(",", ":"))


def _parse_cursor(cursor: str) -> EnvoyCounters | None:
    """Parse a cursor. Return None if it is empty or invalid, so that counting starts now."""
    try:
        plain = json.loads(cursor)
        edges = tuple(map(float, plain.get("edges", ())))
        counts = {name: tuple(map(int, found)) for name, found in plain["counted"].items()}
        if any(len(found) != max(len(edges), 1) + 1 for found in counts.values()):
            return None
        return EnvoyCounters(
            launch=plain["launch"],
            arms={name: Arm(total=found[0], bad=found[1]) for name, found in counts.items()},
            edges=edges,
            slow={name: found[1:] for name, found in counts.items()} if edges else {},
            rejected={name: int(count) for name, count in plain.get("rejected", {}).items()},
        )
    except (ValueError, TypeError, KeyError, AttributeError):
        return None


class EnvoyUserCounters:
    """`GatewayCounters` whose cursor holds Envoy's launch and the values that were counted."""

    def __init__(self, admin_url: str) -> None:
        self._client = open_client(httpx.Client, base_url=admin_url, timeout=TIMEOUT_SECONDS)

    def read_users(self, rollout: str, cursor: str, *, one_replica: bool = False) -> GatewayCounts:
        """See `GatewayCounters.read_users`."""
        wanted = rf"^{LAUNCH}$|\.sluice_users\.rollout={rollout}\."
        try:
            response = self._client.get("/stats", params={"filter": wanted, "format": "json"})
            values = dict(parse_stats(response.raise_for_status().json()).values)
        except (httpx.HTTPError, ValueError, KeyError) as error:
            message = f"Envoy at {self._client.base_url} does not respond: {error!r}"
            raise ExternalError(message, code="EnvoyUnreachable") from error
        launch = values.pop(LAUNCH, "")
        totals = Counter({name.rpartition("=")[2]: value for name, value in values.items()})
        last_launch, counted = json.loads(cursor) if cursor else (launch, {})
        return GatewayCounts(
            totals=(totals,),
            gains=totals - Counter(counted if last_launch == launch else {}),
            cursor=json.dumps([launch, totals], separators=(",", ":"), sort_keys=True),
        )

    def close(self) -> None:
        """Close the connection."""
        self._client.close()
