"""Records predictions in the background, through a queue, a spool and a shipper.

`record` never blocks on the disk and never raises. Predictions are dropped, and counted as such,
only if the queue is full or they cannot be written before the process exits. A prediction reaches
the spool after FLUSH_SECONDS plus one write, which bounds the loss from SIGKILL.
"""

import atexit
import logging
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import islice
from pathlib import Path
from typing import NamedTuple, Protocol

from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.dropped import DropCounter
from sluice_ledger.errors import SpoolError
from sluice_ledger.interface import Ledger
from sluice_ledger.records import Target, canonical_text
from sluice_ledger.shipper import Shipper
from sluice_ledger.spool import Spool
from sluice_ledger.url import open_ledger

from sluice_serving.metrics import LedgerMetrics, RecordingGauges
from sluice_serving.predictor import Predictions
from sluice_serving.settings import RuntimeSettings
from sluice_serving.trace import TraceLog

QUEUE_ROWS = 1_000_000
"""The queue limit in rows. A larger request is accepted unless the queue is already full."""
OUTAGE_ROWS = 50_000
"""The lower queue limit while the spool is failing, because rows then stay in memory longer."""
QUEUE_REQUESTS = 50_000
BLOCK_ROWS = 5_000
WRITE_ROWS = 50_000
"""Rows per write. Each write becomes one ledger transaction, which blocks other writers."""
FLUSH_SECONDS = 0.05
RETRY_SECONDS = 0.5
CLOSE_SECONDS = 3.0
MAX_BATCH_REQUESTS = 2_000
logger = logging.getLogger("mlserver.sluice")


class PredictionWriter(Protocol):
    """A destination for predictions, such as `Spool`."""

    def write_blocks(self, blocks: Sequence[PredictionBlock]) -> int:
        """Write all predictions or none. They are on disk when this returns."""
        ...


class AnsweredRequest(NamedTuple):
    """A completed request, in a form that is cheap to build on the request path."""

    request_id: str
    mirrored: bool
    answer: Predictions
    at: float
    segments: dict[str, list[str]] | None = None
    subject: str | None = None
    records: tuple[Sequence[str], Sequence[str | None]] | None = None
    """The request ID and subject of each row, if the rows are separate records of a stream."""
    row_subjects: list[str | None] | None = None

    def identify(self, row: int) -> tuple[str, int, str | None]:
        """Return the request ID, row and subject under which the ledger stores a row."""
        if self.records is None:
            return self.request_id, row, self.subject
        return self.records[0][row], 0, self.records[1][row]


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionLabels:
    """The deployment and revision that made a prediction."""

    deployment: str
    revision: str


class SpoolWriter:
    """A bounded queue, and a thread that empties it into the spool."""

    def __init__(
        self,
        spool: PredictionWriter,
        labels: RevisionLabels,
        metrics: LedgerMetrics,
        queue_rows: int = QUEUE_ROWS,
        counter: DropCounter | None = None,
    ) -> None:
        self._counter = counter
        self._spool = spool
        self._labels = labels
        self._metrics = metrics
        self._queue_rows = queue_rows
        self._queue: deque[AnsweredRequest] = deque()
        self._rows = 0
        self._full = False
        self._is_failing = False
        self._trace = TraceLog(logger)
        self._lock = threading.Lock()
        self._wake = threading.Event()
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="spool-writer", daemon=True)

    def start(self) -> None:
        """Start the writer thread."""
        self._thread.start()

    @property
    def waiting(self) -> int:
        """Predictions in memory, not yet spooled."""
        return self._rows

    def record(self, answered: AnsweredRequest) -> None:
        """Queue a request's predictions, or count them as dropped if the queue is full."""
        rows = len(answered.answer.predictions)
        with self._lock:
            fits = self._has_room(rows) and not self._closing.is_set()
            if fits:
                self._queue.append(answered)
                self._add_rows(rows)
        if not fits:
            self._drop(rows)
        elif not self._wake.is_set():
            self._wake.set()

    def count_dropped(self, rows: int) -> None:
        """Count predictions that will never reach the ledger."""
        self._metrics.dropped.inc(rows)
        if self._counter:
            self._counter.add(rows)

    def close(self, within: float) -> bool:
        """Flush the queue and stop. Return False if that takes more than `within` seconds.

        Predictions that cannot be written now are not retried, and are counted as dropped.
        """
        self._closing.set()
        self._wake.set()
        if self._thread.ident is not None:
            self._thread.join(within)
        ended = not self._thread.is_alive()
        if self._rows:
            self._is_failing = False  # the rows no longer wait
            self._drop(self._rows)
            if self._counter and ended:
                self._counter.queue(-self._rows)
            self._save_count()
        return ended

    def _add_rows(self, change: int) -> None:
        self._rows += change
        if self._counter:
            self._counter.queue(change)

    def _has_room(self, rows: int) -> bool:
        most = self._queue_rows
        if self._is_failing:
            return self._rows + rows <= min(most, OUTAGE_ROWS)
        fits = self._rows + rows <= most or self._rows < most < rows
        return fits and len(self._queue) < QUEUE_REQUESTS

    def _run(self) -> None:
        while not self._closing.is_set():
            self._wake.wait()
            self._closing.wait(FLUSH_SECONDS)
            self._wake.clear()
            while not self._flush() and self._wait_for_retry():
                pass
        self._flush()

    def _wait_for_retry(self) -> bool:
        """Keep the count on disk current meanwhile. Return False if the writer is closing."""
        for _ in range(round(RETRY_SECONDS / FLUSH_SECONDS)):
            self._save_count()
            if self._closing.wait(FLUSH_SECONDS):
                return False
        return True

    def _save_count(self) -> None:
        if self._counter:
            self._counter.save(self._rows if self._is_failing else 0)

    def _flush(self) -> bool:
        """Write the queue to the spool, and return whether that succeeded."""
        while batch := self._next_batch():
            try:
                self._write(batch)
            except SpoolError as error:
                self._is_failing = True
                self._metrics.spool_errors.inc()
                logger.warning("Could not buffer predictions on disk, will retry: %s", error)
                return False
            except Exception as error:  # noqa: BLE001 - logged with the exception
                # a record that can never be written must not block later ones
                self._trace.note(
                    "Dropped predictions that cannot be written to the spool (requests:"
                    f" {len(batch)})",
                    error,
                )
                self.count_dropped(sum(len(a.answer.predictions) for a in batch))
            self._remove(batch)
            self._save_count()
        return True

    def _write(self, batch: list[AnsweredRequest]) -> None:
        """Write a batch. A retry repeats earlier blocks, which the ledger deduplicates."""
        blocks, rows = [], 0
        for block in _to_blocks(batch, self._labels):
            blocks.append(block)
            rows += len(block.predictions)
            if rows >= WRITE_ROWS:
                self._spool.write_blocks(blocks)
                blocks, rows = [], 0
        self._spool.write_blocks(blocks)

    def _next_batch(self) -> list[AnsweredRequest]:
        with self._lock:
            return list(islice(self._queue, MAX_BATCH_REQUESTS))

    def _remove(self, batch: list[AnsweredRequest]) -> None:
        with self._lock:
            self._add_rows(-sum(len(self._queue.popleft().answer.predictions) for _ in batch))
            self._full = self._is_failing = False

    def _drop(self, rows: int) -> None:
        self.count_dropped(rows)
        if not self._full:  # once per overflow, not once per request
            self._full = True
            logger.error(
                "Dropped predictions because the queue for the spool is full or closed (%d"
                " waiting); see sluice_ledger_dropped_total for the total",
                self._rows,
            )


def _to_blocks(batch: list[AnsweredRequest], labels: RevisionLabels) -> Iterator[PredictionBlock]:
    for answered in batch:
        values, confidences = answered.answer.predictions, answered.answer.confidences
        columns = answered.segments.items() if answered.segments else ()
        for first in range(0, len(values), BLOCK_ROWS):
            rows = slice(first, first + BLOCK_ROWS)
            texts = {value: canonical_text(value) for value in set(values[rows])}
            yield PredictionBlock(
                request_id=answered.request_id,
                first_row=first,
                deployment=labels.deployment,
                revision=labels.revision,
                predictions=list(map(texts.__getitem__, values[rows])),
                confidences=None if confidences is None else confidences[rows],
                mirrored=answered.mirrored,
                at=answered.at,
                segments={key: names[rows] for key, names in columns} if columns else None,
                subject=answered.subject,
                row_subjects=answered.row_subjects and answered.row_subjects[rows],
            )


class PredictionRecorder:
    """Sends predictions to the ledger. `close` is also called at process exit."""

    def __init__(self, settings: RuntimeSettings, target: Target) -> None:
        self._metrics = LedgerMetrics(settings.deployment, settings.revision)
        labels = RevisionLabels(deployment=settings.deployment, revision=settings.revision)
        # The kubelet evicts a Pod whose volume exceeds its size, which deletes the whole spool.
        max_bytes = settings.spool_size * 9 // 10
        self._spool = spool = Spool(Path(settings.spool), max_bytes=max_bytes)
        self._linger_seconds = settings.linger_seconds
        self._url = settings.ledger
        self._counter = counter = DropCounter(Path(settings.spool), settings.deployment)
        self._writer = writer = SpoolWriter(spool, labels, self._metrics, counter=counter)
        self._build_shipper = partial(
            Shipper, spool, self._open_ledger, [target], writer.count_dropped, counter.report
        )
        self._shipper = self._build_shipper()
        self._gauges = RecordingGauges(
            waiting=lambda: self._writer.waiting,
            ship_errors=lambda: self._shipper.state.failures,
        )

    def start(self) -> None:
        """Start the spool writer and the shipper."""
        self._counter.save()
        self._writer.start()
        self._shipper.start()
        self._metrics.add(self._gauges)
        if self._linger_seconds:
            atexit.register(self._linger)  # atexit runs handlers in reverse order
        atexit.register(self.close)

    def record(self, answered: AnsweredRequest) -> None:
        """Queue a request's predictions for the ledger. Never blocks or raises."""
        self._writer.record(answered)

    def close(self) -> None:
        """Flush the queue and ship once more. Unshipped predictions stay in the spool."""
        atexit.unregister(self.close)
        self._writer.close(within=CLOSE_SECONDS)
        if self._shipper.stop(timeout=CLOSE_SECONDS) and not self._shipper.state.last_error:
            atexit.unregister(self._linger)
        self._counter.close()
        self._metrics.remove(self._gauges)

    def _linger(self) -> None:
        """Delay process exit to drain an ephemeral spool, such as that of a Pod."""
        left = _find_deadline(self._linger_seconds) - time.monotonic()
        if left <= 0 or not (self._spool.segments() or self._counter.has_unreported):
            return
        shipper = self._build_shipper()
        if not shipper.drain(left):
            logger.error(
                "The server is exiting with unsent predictions in its spool, which are lost if the"
                " Pod is deleted: %s",
                shipper.state.last_error,
            )

    def _open_ledger(self) -> Ledger:
        return open_ledger(self._url)


@cache
def _find_deadline(seconds: float) -> float:
    """Return the deadline that all models of the process share."""
    return time.monotonic() + seconds
