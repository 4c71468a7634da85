"""Keeps the stream processes of all deployments running, and polls their metrics.

This happens outside reconcile passes, so that a process that hangs never delays a rollback.
"""

import logging
import math
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Protocol

import httpx
from pydantic import ValidationError
from sluice_base.network import open_client
from sluice_core.api.serving import STREAM_LAGGING, Stream
from sluice_core.api.status import StreamStatus
from sluice_core.controller.metadata import is_deleted
from sluice_core.governance.settings import read_serving_spec
from sluice_core.phase import IDLE_PHASES
from sluice_core.types import Outage
from sluice_kube.errors import SluiceError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, list_conditions, name_of, namespace_of

from sluice_operator.evidence.outage import (
    MAX_AGE_SECONDS,
    MIN_REQUESTS,
    RequestCounts,
    detect_outage,
)
from sluice_operator.kube.cache import Key, ObjectCache
from sluice_operator.rollout.conditions import Condition
from sluice_operator.streams.evidence import count_outcomes
from sluice_operator.streams.report import (
    STARTS,
    STOPPING,
    Reading,
    RecordCursor,
    Report,
    assess_stream,
    count_since,
    is_starting,
    merge_workers,
    parse_report,
)

TICK_SECONDS = 0.25
IDLE_SECONDS = 1.0
TIMEOUT_SECONDS = 2.0
SILENCE_SECONDS = 10.0
"""How long the last report of a process is used while its requests time out."""
THREADS = 8
_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Replica:
    """One stream process."""

    name: str
    url: str
    is_expected: bool = True
    """False while it is starting or stopping, when it need not respond."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Replicas:
    """The processes of one deployment."""

    running: tuple[Replica, ...] = ()
    problem: str = ""
    """Why the others do not run, if that is known."""


class StreamRunner(Protocol):
    """Runs stream processes. Calls for one deployment never overlap."""

    def ensure(self, body: Object, stream: Stream) -> Replicas:
        """Start or update the processes of a ModelDeployment, and return them.

        Raises:
            SluiceError: They cannot be started or listed.
        """
        ...

    def remove(self, key: Key) -> None:
        """Stop the processes of a deployment, if it has any.

        Raises:
            SluiceError: They cannot be stopped now.
        """
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamIntervals:
    """Seconds between polls, and between status writes that only update the lag."""

    active: float
    idle: float
    status: float


@dataclass(slots=True, kw_only=True)
class _Tracked:
    """What is known about one deployment's stream. One thread at a time polls it."""

    reading: Reading = field(default_factory=lambda: Reading(is_pending=True))
    shown: tuple[Condition, StreamStatus | None] = (STARTS, None)
    shown_at: float = -math.inf
    polled_at: float = -math.inf
    is_polling: bool = False
    starting_since: float | None = None
    reports: dict[str, tuple[float, Report]] = field(default_factory=dict)
    counted: RecordCursor | None = None
    recent: deque[tuple[float, RequestCounts]] = field(
        default_factory=lambda: deque(maxlen=MIN_REQUESTS)
    )
    """The latest intervals in which the stable revision had records, newest first."""
    stable: str = ""
    outage: Outage | None = None


class StreamWatch:
    """The state of every stream, written by background threads and read by reconcile passes."""

    def __init__(
        self,
        runner: StreamRunner,
        store: ObjectCache,
        intervals: StreamIntervals,
        notify: Callable[[Key], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`notify` is called for a deployment whose status must be updated."""
        self._runner, self._store, self._intervals = runner, store, intervals
        self._notify, self._clock = notify, clock
        self._tracked: dict[Key, _Tracked] = {}
        self._removed: set[Key] = set()
        """Deployments whose processes are gone, while their status still shows the stream."""
        # Pods are reached by plain HTTP, so no certificates need to be loaded.
        self._client = open_client(httpx.Client, timeout=TIMEOUT_SECONDS, verify=False)

    def read(self, key: Key) -> Reading:
        """Return the latest reports."""
        return self._tracked.get(key, _Tracked()).reading

    def find_outage(self, key: Key, revision: str) -> Outage | None:
        """Return the latest records of the stable revision if it scored almost none of them."""
        tracked = self._tracked.get(key)
        return tracked.outage if tracked and tracked.stable == revision else None

    def describe(self, body: Object) -> tuple[tuple[Condition, ...], StreamStatus | None]:
        """Return the condition and the status of a deployment's stream.

        The condition stays until the processes are gone, so that a new leader still removes them.
        """
        key = namespace_of(body), name_of(body)
        if _wants_stream(body):
            condition, status = self._tracked.get(key, _Tracked()).shown
            return (condition,), status
        is_stopping = key in self._tracked or (_shows_stream(body) and key not in self._removed)
        return (STOPPING,) if is_stopping else (), None

    @contextmanager
    def run(self, is_leading: Callable[[], bool] = lambda: True) -> Generator[None]:
        """Poll in the background while the block runs."""
        stop = threading.Event()

        def poll_until_stopped() -> None:
            with ThreadPoolExecutor(THREADS, "streams") as pool:
                while not stop.wait(TICK_SECONDS if self._tracked else IDLE_SECONDS):
                    if is_leading():
                        self.poll_due(pool.submit)
                    else:
                        self._tracked.clear()

        thread = threading.Thread(target=poll_until_stopped, name="streams", daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join(TIMEOUT_SECONDS)

    def poll_due(self, submit: Callable[..., object] = lambda call, *given: call(*given)) -> None:
        """Poll every stream that is due, through `submit`."""
        bodies = {
            (namespace_of(body), name_of(body)): body
            for body in self._store.all(MODEL_DEPLOYMENT)
            if _wants_stream(body) or _shows_stream(body)
        }
        self._removed -= {k for k in tuple(self._removed) if _wants_stream(bodies.get(k))}
        self._removed &= bodies.keys()
        for key in (bodies.keys() - self._removed) | set(self._tracked):
            body, tracked = bodies.get(key), self._tracked.setdefault(key, _Tracked())
            is_idle = _read_status(body).get("phase") in IDLE_PHASES and tracked.shown[0] != STARTS
            interval = self._intervals.idle if is_idle else self._intervals.active
            if not tracked.is_polling and self._clock() - tracked.polled_at >= interval:
                tracked.is_polling = True
                submit(self._poll, key, body, tracked)

    def _poll(self, key: Key, body: Object | None, tracked: _Tracked) -> None:
        try:
            if body is not None and _wants_stream(body):
                self._update(key, body, tracked)
            else:
                self._runner.remove(key)
                self._removed.add(key)
                self._tracked.pop(key, None)
                self._notify(key)
        except (SluiceError, ValidationError) as error:
            _log.warning("%s/%s: cannot update the stream process: %s", *key, error)
        except Exception:  # noqa: BLE001 - the next poll may succeed
            _log.exception("%s/%s: unexpected error while polling the stream process", *key)
        finally:
            tracked.reading = replace(tracked.reading, is_pending=False)
            tracked.polled_at, tracked.is_polling = self._clock(), False

    def _update(self, key: Key, body: Object, tracked: _Tracked) -> None:
        stream = Stream.model_validate(read_serving_spec(body)["stream"])
        try:
            reading = self._fetch_reports(self._runner.ensure(body, stream), tracked)
        except SluiceError as error:
            reading = Reading(problem=f"cannot run the stream process: {error}")
        tracked.reading, now, outage = reading, self._clock(), tracked.outage
        since = now if tracked.starting_since is None else tracked.starting_since
        tracked.starting_since = since if is_starting(reading) else None
        _track_outage(tracked, _read_status(body).get("stable", {}).get("name", ""), now)
        condition = assess_stream(stream, reading, now - since)
        status = StreamStatus(replicas=len(reading.reports), workers=merge_workers(reading.reports))
        before, shown = tracked.shown
        is_urgent = shown is None or _summarize(condition, status) != _summarize(before, shown)
        is_due = now - tracked.shown_at >= self._intervals.status
        if is_urgent or (
            is_due and shown and (condition, status.workers) != (before, shown.workers)
        ):
            dated = status.model_copy(update={"changed_at": datetime.now(UTC)})
            tracked.shown, tracked.shown_at = (condition, dated), now
            self._notify(key)
        elif bool(outage) != bool(tracked.outage):
            self._notify(key)

    def _fetch_reports(self, replicas: Replicas, tracked: _Tracked) -> Reading:
        reports, problem = {}, ""
        for replica in replicas.running:
            try:
                response = self._client.get(f"{replica.url}/metrics").raise_for_status()
                reports[replica.name] = self._clock(), parse_report(replica.name, response.text)
            except (httpx.HTTPError, ValueError) as error:
                last, is_slow = (
                    tracked.reports.get(replica.name),
                    isinstance(error, httpx.TimeoutException),
                )
                if last and is_slow and self._clock() - last[0] < SILENCE_SECONDS:
                    reports[replica.name] = last
                elif replica.is_expected:
                    problem = f"the stream process {replica.name} does not respond ({error})"
        tracked.reports = reports
        return Reading(
            reports=tuple(report for _, report in reports.values()),
            problem=problem if reports else replicas.problem or problem,
        )


def _track_outage(tracked: _Tracked, stable: str, now: float) -> None:
    before = tracked.counted if stable == tracked.stable else None
    gains, tracked.counted = count_since(
        before or RecordCursor(),
        tracked.reading.reports,
        lambda report: report.outcomes.get(stable, Counter()),
    )
    if before is None:
        tracked.recent.clear()
    elif (counts := count_outcomes(gains)).total:
        tracked.recent.appendleft((now, counts))
    recent = (one for at, one in tracked.recent if now - at <= MAX_AGE_SECONDS)
    tracked.stable, tracked.outage = stable, detect_outage(recent)


def _summarize(condition: Condition, status: StreamStatus) -> object:
    """Return the facts whose change is written to the status immediately."""
    return condition.reason, status.replicas, [(w.name, w.state, w.code) for w in status.workers]


def _read_status(body: Object | None) -> Object:
    return (body or {}).get("status") or {}


def _wants_stream(body: Object | None) -> bool:
    return body is not None and bool(read_serving_spec(body).get("stream")) and not is_deleted(body)


def _shows_stream(body: Object) -> bool:
    conditions = list_conditions(body)
    return any(one.get("type") == STREAM_LAGGING for one in conditions)
