"""What a worker receives from the process, and how it reports its state and lag."""

import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple, TypeAlias

from prometheus_client import CollectorRegistry
from sluice_core.api.serving import Stream
from sluice_core.text import format_message
from sluice_ledger.interface import Ledger
from sluice_ledger.url import open_ledger

from sluice_streams.deployment import DeploymentWatch
from sluice_streams.settings import Settings

NOTICE_SECONDS = 3600.0
"""How long the status shows an event that did not stop the worker."""
MAX_MESSAGE_LENGTH = 512
SCORER = "scorer"
"""The name of the worker that scores the input topic."""
FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS = 0.25, 5.0
_HARMLESS_NOTICE = "PartitionsAdded"
_log = logging.getLogger(__name__)


class State(StrEnum):
    """What a worker is doing."""

    STARTING = "Starting"
    RUNNING = "Running"
    WAITING = "Waiting"


class Report(NamedTuple):
    """A worker's state, with the reason for a wait or a notice."""

    state: State
    code: str = ""
    message: str = ""


class WorkerStatus:
    """The state and lag of one worker. Its thread writes them, and the HTTP server reads them."""

    def __init__(self, name: str, clock: Callable[[], float] = time.time) -> None:
        self.name = name
        self.lag_records = 0
        self.partitions = 0
        """The last known size of the worker's topic, which outlives its Kafka clients."""
        self.topic_ids: list[str] = []
        """The IDs that the worker's topic has had. All but the last belong to deleted topics."""
        self._clock = clock
        self._report = Report(State.STARTING)
        self._notice, self._notice_until = Report(State.RUNNING), 0.0
        self._oldest_at: float | None = None

    @property
    def report(self) -> Report:
        """The current state. A wait takes precedence over a notice."""
        has_notice = self._report.state is State.RUNNING and self._clock() < self._notice_until
        return self._notice if has_notice else self._report

    @property
    def lag_seconds(self) -> float:
        """The age of the oldest waiting record. It keeps growing while the worker is blocked."""
        oldest_at = self._oldest_at
        return 0.0 if oldest_at is None else max(self._clock() - oldest_at, 0.0)

    def report_running(self) -> None:
        """Report that the worker is processing records, or is idle."""
        if self._report.state is not State.RUNNING:
            _log.info("The %s worker is running", self.name)
            self._report = Report(State.RUNNING)

    def report_waiting(self, code: str, message: str) -> None:
        """Report why the worker cannot continue. Each new cause is logged once."""
        if code != self._report.code:
            _log.warning("The %s worker is waiting: %s [%s]", self.name, message, code)
        self._report = Report(State.WAITING, code, _shorten(message))

    def report_notice(self, code: str, message: str) -> None:
        """Report an event that does not stop the worker, such as records lost to retention."""
        _log.warning("The %s worker continues: %s [%s]", self.name, message, code)
        is_shown = self._clock() < self._notice_until
        if is_shown and code == _HARMLESS_NOTICE != self._notice.code:
            return  # it must not hide that records were lost
        self._notice = Report(State.RUNNING, code, _shorten(message))
        self._notice_until = self._clock() + NOTICE_SECONDS

    def report_lag(self, records: int, oldest_at: float | None = None) -> None:
        """Report the number of waiting records, and the time of the oldest in epoch seconds."""
        self.lag_records, self._oldest_at = records, oldest_at if records else None


def describe_stale(watch: DeploymentWatch) -> Report:
    """Return the state of a scorer that has stopped because its routes may be wrong."""
    cause = watch.problem or "cannot read the ModelDeployment: the request has not returned"
    message = _shorten(f"scoring has stopped, because the process {cause}")
    return Report(State.WAITING, code="DeploymentUnreadable", message=message)


@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """What the workers of one version of `spec.stream` share."""

    settings: Settings
    stream: Stream
    watch: DeploymentWatch
    registry: CollectorRegistry = field(default_factory=CollectorRegistry)
    """Served at `/metrics`."""
    stop: threading.Event = field(default_factory=threading.Event)

    @property
    def deployment(self) -> str:
        """The name of the ModelDeployment."""
        return self.settings.stream_deployment

    @property
    def namespace(self) -> str:
        """The namespace of the ModelDeployment."""
        return self.settings.stream_namespace

    def group(self, worker: str) -> str:
        """Return the name of a worker's consumer group."""
        return f"sluice.{self.namespace}.{self.deployment}.{worker}"

    def open_ledger(self) -> Ledger:
        """Open the ledger. A local ledger has no namespaces.

        Raises:
            LedgerError: The ledger is not configured or cannot be opened.
        """
        is_local = self.settings.stream_home is not None
        return open_ledger(self.settings.ledger, "" if is_local else self.namespace)


Worker: TypeAlias = Callable[[Context, WorkerStatus], None]
"""Runs until `Context.stop` is set. It may raise any error, and is then called again."""


def supervise(worker: Worker, context: Context, status: WorkerStatus) -> None:
    """Run a worker until it is stopped. Report each error, and retry with a growing delay."""
    delay = FIRST_RETRY_SECONDS
    while not context.stop.is_set():
        try:
            worker(context, status)
        except BaseException as error:  # noqa: BLE001 - a KafkaError is not an Exception
            if status.report.state is State.RUNNING:
                delay = FIRST_RETRY_SECONDS
            if isinstance(code := getattr(error, "code", None), str):
                status.report_waiting(code, str(error))
            else:
                _log.exception("The %s worker failed", status.name)
                message = f"{type(error).__name__}; see the log of the stream process"
                status.report_waiting(code="WorkerFailed", message=message)
        context.stop.wait(delay)
        delay = min(2 * delay, MAX_RETRY_SECONDS)


def _shorten(message: str) -> str:
    return format_message(message)[:MAX_MESSAGE_LENGTH]
