"""Parses the metrics of stream processes, and derives their counts and health. No I/O.

Processes come, go and restart, so the increases of their counters are summed. The results are
`status.stream` and the condition `StreamLagging`.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from itertools import groupby
from operator import attrgetter
from typing import Any

from prometheus_client.parser import text_string_to_metric_families
from sluice_core.api.scalars import format_duration
from sluice_core.api.serving import STREAM_LAGGING, Stream
from sluice_core.api.status import StreamWorkerStatus
from sluice_core.text import format_count

from sluice_operator.rollout.conditions import Condition

SCORER = "scorer"
"""The name of the worker that scores the input topic."""
STARTING, WAITING = "Starting", "Waiting"
OK, REJECTED, FAILED = "ok", "rejected", "failed"
_PREFIX = "sluice_stream_"
_COUNTERS = {
    "records_total": ("revision", "outcome"),
    "mirrored_total": ("revision", "outcome"),
    "record_seconds_bucket": ("revision", "le"),
    "users_total": ("rollout", "count"),
}
"""The labels that identify the owner of each counter, and what it counts."""

MAX_ABSENT = 8
"""Processes that stay in a cursor while they do not report. Any others lose those counts."""
CLOCK_SKEW_SECONDS = 30.0

START_SECONDS = 60.0
"""How long a process may take to start before it is reported as a problem."""
STOPPING = Condition(
    type=STREAM_LAGGING, status=False, reason="Stopping", message="the stream process is stopping"
)
STARTS = Condition(
    type=STREAM_LAGGING, status=None, reason=STARTING, message="the stream process is starting"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """What one process reported at one moment."""

    process: str
    """Identifies the counters. It changes whenever they restart from zero."""
    started_at: float = 0.0
    """When the counters began, in Unix time."""
    workers: tuple[StreamWorkerStatus, ...] = ()
    epoch: int | None = None
    """The version of the traffic that the scorer uses. None without a scorer."""
    candidate_weight: int = 0
    outcomes: Mapping[str, Counter[str]] = field(default_factory=dict)
    """Records by revision and outcome, including mirrored ones."""
    buckets: Mapping[str, Counter[str]] = field(default_factory=dict)
    """Timed records by revision, cumulative for each bucket edge in seconds."""
    users: Mapping[str, Counter[str]] = field(default_factory=dict)
    """The counters of `gateway/users.lua`, by attempt."""

    @property
    def scorer(self) -> StreamWorkerStatus | None:
        """The status of the scorer, if the process runs one."""
        return next((one for one in self.workers if one.name == SCORER), None)


def _parse_start_time(process: str) -> float:
    """Return when the counters of a `Report.process` began, in Unix time."""
    return float(process.rpartition("@")[2])


def parse_report(replica: str, text: str) -> Report:
    """Parse the Prometheus text format.

    Raises:
        ValueError: The text has another format.
    """
    gauges: dict[str, float] = {}
    workers: dict[str, dict[str, Any]] = defaultdict(dict)
    counters: dict[str, dict[str, Counter[str]]] = {name: {} for name in _COUNTERS}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            name, labels = sample.name.removeprefix(_PREFIX), sample.labels
            if name in _COUNTERS:
                owner, key = (labels.get(label, "") for label in _COUNTERS[name])
                key = repr(float(key)) if name == "record_seconds_bucket" else key
                table = counters["records_total" if name == "mirrored_total" else name]
                table.setdefault(owner, Counter())[key] += int(sample.value)
            elif name == "state":
                workers[labels.get("worker", "")] |= labels
            elif name in {"lag_records", "lag_seconds"}:
                workers[labels.get("worker", "")][name] = round(sample.value, 1)
            else:
                gauges[name] = sample.value
    started_at = gauges.get("start_time_seconds", 0.0)
    return Report(
        process=f"{replica}@{started_at:.3f}",
        started_at=started_at,
        workers=tuple(
            StreamWorkerStatus.model_validate(fields | {"name": name})
            for name, fields in workers.items()
        ),
        epoch=int(gauges["epoch"]) if "epoch" in gauges else None,
        candidate_weight=int(gauges.get("candidate_weight", 0)),
        outcomes=counters["records_total"],
        buckets=counters["record_seconds_bucket"],
        users=counters["users_total"],
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordCursor:
    """The values up to which each process was counted."""

    since: float = 0.0
    """A process that started after this Unix time, and is not in `counted`, counts from zero."""
    counted: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    edges: tuple[float, ...] = ()
    """The latency edges that were chosen for a gate without a threshold."""

    @property
    def text(self) -> str:
        """The cursor as JSON without spaces."""
        return json.dumps([self.since, self.counted, self.edges], separators=(",", ":"))


def parse_cursor(text: str) -> RecordCursor | None:
    """Parse a cursor. Return None if it is empty or invalid, so that counting starts now."""
    try:
        since, counted, edges = json.loads(text)
        return RecordCursor(
            since=float(since),
            counted={name: Counter(dict(values)) for name, values in counted.items()},
            edges=tuple(map(float, edges)),
        )
    except (ValueError, TypeError, AttributeError):
        return None


def count_since(
    cursor: RecordCursor, reports: Sequence[Report], select: Callable[[Report], Counter[str]]
) -> tuple[Counter[str], RecordCursor]:
    """Return the increase of the selected counters since the cursor, and the next cursor."""
    current = {report.process: +select(report) for report in reports}
    gains = Counter[str]()
    for report in reports:
        values = current[report.process]
        is_new = report.started_at >= cursor.since - CLOCK_SKEW_SECONDS
        gains += values - Counter(cursor.counted.get(report.process, {} if is_new else values))
    absent = [item for item in cursor.counted.items() if item[0] not in current]
    counted = dict(absent[-MAX_ABSENT:]) | current
    # A forgotten process that reports again must not be counted from zero a second time.
    starts = (_parse_start_time(process) for process, _ in absent[:-MAX_ABSENT])
    since = max([cursor.since, *(start + CLOCK_SKEW_SECONDS + 1 for start in starts)])
    return gains, RecordCursor(since=since, counted=counted, edges=cursor.edges)


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The reports of all processes of one deployment."""

    reports: tuple[Report, ...] = ()
    problem: str = ""
    """Why a process that should run is missing from `reports`."""
    is_pending: bool = False
    """Whether the processes have not been polled yet, as after a change of leader."""


def merge_workers(reports: Iterable[Report]) -> tuple[StreamWorkerStatus, ...]:
    """Return each worker once, with the worst state and the total lag of its replicas."""
    by_name = attrgetter("name")
    workers = sorted((one for report in reports for one in report.workers), key=by_name)
    return tuple(_merge_replicas(list(same)) for _, same in groupby(workers, by_name))


def _merge_replicas(replicas: Sequence[StreamWorkerStatus]) -> StreamWorkerStatus:
    worst = max(replicas, key=lambda one: (one.state == WAITING, one.state != STARTING, one.code))
    lag = {
        "lag_records": sum(one.lag_records for one in replicas),
        "lag_seconds": max(one.lag_seconds for one in replicas),
    }
    return worst.model_copy(update=lag)


def is_starting(reading: Reading) -> bool:
    """Return whether some worker has not begun to work yet, without a known problem."""
    workers = merge_workers(reading.reports)
    return not reading.problem and (not workers or any(w.state == STARTING for w in workers))


def assess_stream(stream: Stream, reading: Reading, starting_seconds: float) -> Condition:
    """Return `StreamLagging`. A stream that cannot be consumed lags, whatever its backlog."""
    workers = merge_workers(reading.reports)
    if reading.problem:
        return _build_lagging("NotRunning", reading.problem)
    if waiting := next((one for one in workers if one.state == WAITING), None):
        message = f"the {waiting.name} worker is waiting: {waiting.message}"
        return _build_lagging(waiting.code or WAITING, message)
    limit = format_duration(stream.max_lag)
    slowest = max(workers, key=attrgetter("lag_seconds"), default=None)
    if slowest and slowest.lag_seconds > stream.max_lag.total_seconds():
        message = (
            f"the {slowest.name} worker is {_format_seconds(slowest.lag_seconds)} behind, with"
            f" {format_count(slowest.lag_records, 'record')} waiting; maxLag is {limit}"
        )
        return _build_lagging("Behind", message)
    if is_starting(reading):
        if starting_seconds <= START_SECONDS:
            return STARTS
        message = f"the stream process has not started within {_format_seconds(START_SECONDS)}"
        return _build_lagging("NotRunning", f"{message}; check its log")
    notices = (f"{one.name}: {one.message}" for one in workers if one.code)
    message = "; ".join((f"no record has waited longer than {limit}", *notices))
    return Condition(type=STREAM_LAGGING, status=False, reason="UpToDate", message=message)


def _build_lagging(reason: str, message: str) -> Condition:
    return Condition(type=STREAM_LAGGING, status=True, reason=reason, message=message)


def _format_seconds(seconds: float) -> str:
    return format_duration(timedelta(seconds=round(seconds)))
