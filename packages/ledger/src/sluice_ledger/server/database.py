"""The service's database connection, which may be unavailable at the start, and group commit."""

import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import NamedTuple, Protocol

from sluice_ledger.batch import BatchResult, RecordBatch
from sluice_ledger.errors import StoreError
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.retention import Retention
from sluice_ledger.server.metrics import Metrics

RETRY_SECONDS = 1.0
MAINTENANCE_SECONDS = 600.0
RETRY_MAINTENANCE_SECONDS = 2.0
MAX_RETRY_MAINTENANCE_SECONDS = 60.0
logger = logging.getLogger(__name__)


class LedgerConnection:
    """Opens the ledger on first use, and retries a failure at most once per `RETRY_SECONDS`."""

    def __init__(self, make: Callable[[], PostgresLedger]) -> None:
        self._make = make
        self._ledger: PostgresLedger | None = None
        self._lock = threading.Lock()
        self._failed: StoreError | None = None
        self._failed_at = float("-inf")

    def ledger(self, namespace: str = "") -> PostgresLedger:
        """Return the ledger or its view of one namespace, opening it if necessary.

        Raises:
            StoreError: The ledger cannot be opened.
        """
        with self._lock:
            if self._ledger is None:
                self._ledger = self._open()
            return self._ledger.in_namespace(namespace) if namespace else self._ledger

    def close(self) -> None:
        """Close the ledger if it is open."""
        with self._lock:
            if self._ledger is not None:
                self._ledger.close()

    def _open(self) -> PostgresLedger:
        if self._failed is not None and time.monotonic() - self._failed_at < RETRY_SECONDS:
            raise self._failed
        try:
            return self._make()
        except StoreError as error:
            self._failed, self._failed_at = error, time.monotonic()
            raise


class PartitionMaintenance:
    """A thread that creates upcoming partitions and drops expired ones."""

    def __init__(
        self, connection: LedgerConnection, retention: Retention, metrics: Metrics
    ) -> None:
        self._connection = connection
        self.retention = retention
        self._days = retention.days
        self._metrics = metrics
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="calendar", daemon=True)

    def start(self) -> None:
        """Start the maintenance thread."""
        self._thread.start()

    def close(self) -> None:
        """Stop the maintenance thread and wait for it."""
        self._closing.set()
        self._thread.join()

    def _run(self) -> None:
        wait, retry = 0.0, RETRY_MAINTENANCE_SECONDS
        while not self._closing.wait(wait):
            if self._maintain():
                wait, retry = MAINTENANCE_SECONDS, RETRY_MAINTENANCE_SECONDS
            else:
                wait, retry = retry, min(2 * retry, MAX_RETRY_MAINTENANCE_SECONDS)

    def _maintain(self) -> bool:
        try:
            dropped = self._connection.ledger().maintain_partitions(self._update_days())
        except Exception as error:  # noqa: BLE001 - if the thread died, the disk would fill up
            self._metrics.store_errors.inc()
            logger.warning("Could not maintain the daily partitions, will retry: %s", error)
            return False
        if dropped:
            self._metrics.dropped_days.inc(len(dropped))
            logger.info("Deleted expired records (days: %d, up to %s)", len(dropped), dropped[-1])
        return True

    def _update_days(self) -> int:
        period = self._connection.ledger().read_retention()
        assert period
        if period.days != self._days:
            logger.warning(
                "The retention period changed from %d to %d days, following the maturity of gates."
                " For a fixed period, set the chart value ledger.settings.retentionDays",
                self._days,
                period.days,
            )
        self._days = period.days
        self._metrics.retention_days.set(period.days)
        return period.days


class Writer(Protocol):
    """A store for record batches, such as `PostgresLedger`."""

    def append(self, batches: Sequence[RecordBatch]) -> tuple[BatchResult, ...]:
        """Store all batches in one atomic commit."""
        ...


class _Submission(NamedTuple):
    records: RecordBatch
    done: "Future[BatchResult]"


class GroupCommitter:
    """Writes submitted batches in order.

    One writer thread lets concurrent requests share a commit and its fsync.

    Invariant: a future completes after the commit that contains its records, or fails with the
    error that rolled it back.
    """

    def __init__(self, writer: Callable[[], Writer], most_records: int, metrics: Metrics) -> None:
        self._writer = writer
        self._most_records = most_records
        self._metrics = metrics
        self._queue: deque[_Submission] = deque()
        self._changed = threading.Condition()
        self._closing = False
        self._thread = threading.Thread(target=self._run, name="committer", daemon=True)

    def start(self) -> None:
        """Start the writer thread."""
        self._thread.start()

    def submit(self, records: RecordBatch) -> "Future[BatchResult]":
        """Queue a batch and return its future, which raises `StoreError` if nothing was stored."""
        done: Future[BatchResult] = Future()
        with self._changed:
            if self._closing:
                done.set_exception(
                    StoreError(
                        "the ledger is shutting down; try another replica", code="ShuttingDown"
                    )
                )
            else:
                self._queue.append(_Submission(records, done))
                self._changed.notify()
        return done

    def close(self) -> None:
        """Write the queued batches, then stop the thread."""
        with self._changed:
            self._closing = True
            self._changed.notify()
        self._thread.join()

    def _run(self) -> None:
        while (batch := self._next()) is not None:
            begun = time.monotonic()
            try:
                results = self._writer().append([one.records for one in batch])
            except Exception as error:  # noqa: BLE001 - every error is passed to the futures
                self._metrics.store_errors.inc()
                for one in batch:
                    one.done.set_exception(error)
                continue
            self._metrics.commit_seconds.observe(time.monotonic() - begun)
            self._metrics.commit_records.observe(sum(map(_count_records, batch)))
            for one, result in zip(batch, results, strict=True):
                one.done.set_result(result)

    def _next(self) -> list[_Submission] | None:
        """Wait for the submissions of the next commit. Return None after shutdown."""
        with self._changed:
            self._changed.wait_for(lambda: self._queue or self._closing)
            if not self._queue:
                return None
            batch: list[_Submission] = []
            records = 0
            while self._queue and (not batch or records < self._most_records):
                one = self._queue.popleft()
                # Skip cancelled futures. The others can no longer be cancelled after this call.
                if one.done.set_running_or_notify_cancel():
                    batch.append(one)
                    records += _count_records(one)
            return batch


def _count_records(waiting: _Submission) -> int:
    records = waiting.records
    return len(records.predictions) + len(records.labels) + len(records.events)
