"""The worker that reads micro-batches, scores them, and commits the results with the offsets."""

import os
import threading
import time
from contextlib import closing, suppress
from functools import partial
from typing import Any

from sluice_topics.errors import TopicError
from sluice_topics.formats import Decoder

from sluice_streams.reader import name_instance, open_reader
from sluice_streams.scoring.batch import (
    BatchScorer,
    ModelClient,
    Models,
    ModelUnavailableError,
    ScoredBatch,
)
from sluice_streams.scoring.messages import encode_rejection, encode_results
from sluice_streams.scoring.metrics import ScoringMetrics
from sluice_streams.scoring.recorder import name_owner
from sluice_streams.scoring.records import Record, RecordParser, Rejection
from sluice_streams.scoring.routes import Routes, find_routes
from sluice_streams.scoring.shadow import Shadow
from sluice_streams.scoring.transactions import TransactionalWriter
from sluice_streams.worker import Context, WorkerStatus

PERIOD_SECONDS, MIN_LINGER_SECONDS = 0.05, 0.01
"""Batches that are not full start this far apart, because each transaction has a fixed cost."""
MIN_RECORDS, MAX_RECORDS = 50, 5000
BATCH_SECONDS = 1.0
"""Batches shrink until a slow model scores one in this time, which is far below its timeout."""
RETRY_SECONDS = 0.5


class _AbandonedError(Exception):
    """The routes have changed or the process is stopping, so the batch's results are discarded."""


class Scorer:
    """The scorer of one process. Its metrics and its shadow outlive each `run`."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._in_use: Routes | None = None
        self._lock = threading.Lock()
        self.metrics = ScoringMetrics(context.registry, context.deployment, self._find_applied)
        self.shadow = Shadow(context, self.metrics, self._find_routes)

    def run(self, context: Context, status: WorkerStatus) -> None:
        """Score until the process stops.

        Raises:
            TopicError: Kafka is unavailable, or a commit has failed. No record is lost.
        """
        stream = context.stream
        assert stream.input and stream.output and stream.rejected, "the spec is validated"  # noqa: PT018
        parser, limit = RecordParser(stream, Decoder(os.environ, allow_nan=True)), MIN_RECORDS
        with (
            open_reader(context, status, stream.input, stream.output, stream.rejected) as reader,
            closing(ModelClient(context.settings, context.watch)) as models,
        ):
            name = f"{context.group(status.name)}.{name_instance(context)}"
            writer = TransactionalWriter(reader, name)
            due = 0.0
            while not context.stop.is_set():
                self.metrics.declare(self._find_routes())
                messages = reader.read(limit, max(due - time.monotonic(), MIN_LINGER_SECONDS))
                due = time.monotonic() + PERIOD_SECONDS
                if messages:
                    seconds = self.process(messages, parser, models, writer, status)
                    limit = choose_limit(limit, len(messages), seconds)

    def process(
        self,
        messages: list[Any],
        parser: RecordParser,
        models: Models,
        writer: TransactionalWriter,
        status: WorkerStatus,
    ) -> float:
        """Deliver a result or rejection for each message, and return the time spent scoring."""
        context = self._context
        records, rejections = self._parse(messages, parser, status)
        started = time.monotonic()
        try:
            if (batch := self._score(records, models, status)) is None:
                return 0.0
            seconds, now = time.monotonic() - started, time.time()
            rejections += batch.list_rejections()
            owner = name_owner(context) if context.settings.ledger else ""
            results = encode_results(batch.results, records, owner, now)
            writer.commit(
                {
                    str(context.stream.output): results,
                    str(context.stream.rejected): map(encode_rejection, rejections),
                }
            )
        finally:
            self._in_use = None
        self.metrics.count_batch(batch, total=len(messages), rejected=len(rejections))
        self.shadow.offer(batch)
        return seconds

    def _parse(
        self, messages: list[Any], parser: RecordParser, status: WorkerStatus
    ) -> tuple[list[Record], list[Rejection]]:
        """Wait for the schema registry without leaving the group, until the process stops."""
        while not self._context.stop.is_set():
            try:
                return parser.parse(messages)
            except TopicError as error:
                status.report_waiting(error.code, str(error))
                self._context.stop.wait(RETRY_SECONDS)
        return [], []

    def _score(
        self, records: list[Record], models: Models, status: WorkerStatus
    ) -> ScoredBatch | None:
        """Score again whenever the routes withdraw a result. Return None if the process stops.

        Stale routes deliver nothing, because even their stable revision may have been rolled back.
        """
        while not self._context.stop.is_set():
            if self._is_stale():
                self._in_use = None
                self._context.stop.wait(RETRY_SECONDS)
                continue
            with self._lock:
                routes = self._in_use = self._find_routes()
            with suppress(_AbandonedError):
                wait = partial(self._wait, routes, status)
                batch = BatchScorer(models, routes, wait).score(records)
                if not self._is_stale() and not self._find_routes().withdraws(routes):
                    return batch
        return None

    def _wait(self, routes: Routes, status: WorkerStatus, error: ModelUnavailableError) -> None:
        status.report_waiting(error.code, str(error))
        is_stopping = self._context.stop.wait(RETRY_SECONDS)
        if is_stopping or self._is_stale() or self._find_routes() != routes:
            raise _AbandonedError

    def _is_stale(self) -> bool:
        return self._context.watch.is_stale

    def _find_routes(self) -> Routes:
        watch = self._context.watch
        return find_routes(self._context.deployment, watch.latest, is_stale=watch.is_stale)

    def _find_applied(self) -> Routes:
        with self._lock:
            return self._in_use or self._find_routes()


def choose_limit(limit: int, records: int, seconds: float) -> int:
    """Return the size of the next batch, given how long the last one took to score."""
    fitting = int(records * BATCH_SECONDS / max(seconds, 1e-6))
    wanted = fitting if seconds > BATCH_SECONDS else max(limit, min(fitting, 4 * records))
    return min(max(wanted, MIN_RECORDS), MAX_RECORDS)
