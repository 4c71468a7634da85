"""Group commit: one writer thread lets concurrent requests share a commit and its fsync.

Invariant: a future completes after the commit that contains its records, or fails with the error
that rolled it back.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import NamedTuple, Protocol

from sluice_ledger.batch import BatchResult, RecordBatch
from sluice_ledger.errors import StoreError
from sluice_ledger.server.metrics import Metrics


class Writer(Protocol):
    """A store for record batches, such as `PostgresLedger`."""

    def append(self, batches: Sequence[RecordBatch]) -> tuple[BatchResult, ...]:
        """Store all batches in one atomic commit."""
        ...


class _Submission(NamedTuple):
    records: RecordBatch
    done: "Future[BatchResult]"


class GroupCommitter:
    """Writes submitted batches in order."""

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
