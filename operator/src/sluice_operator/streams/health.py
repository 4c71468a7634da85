"""Derives `status.stream` and the condition `StreamLagging` from the reports. No I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from itertools import groupby
from operator import attrgetter

from sluice_core.api.scalars import format_duration
from sluice_core.api.status import StreamWorkerStatus
from sluice_core.api.stream import STREAM_LAGGING, Stream
from sluice_core.text import format_count

from sluice_operator.rollout.conditions import Condition
from sluice_operator.streams.report import STARTING, WAITING, Report

START_SECONDS = 60.0
"""How long a process may take to start before it is reported as a problem."""
STOPPING = Condition(
    type=STREAM_LAGGING, status=False, reason="Stopping", message="the stream process is stopping"
)
STARTS = Condition(
    type=STREAM_LAGGING, status=None, reason=STARTING, message="the stream process is starting"
)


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
