"""The worker that mirrors delivered records to the candidate. It never delays a result."""

import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from queue import Empty, Full, Queue

from sluice_ledger.records import Prediction

from sluice_streams.scoring.batch import (
    BatchScorer,
    ModelClient,
    Models,
    ModelUnavailableError,
    ScoredBatch,
)
from sluice_streams.scoring.messages import list_entries, to_prediction
from sluice_streams.scoring.metrics import ScoringMetrics
from sluice_streams.scoring.recorder import append_predictions
from sluice_streams.scoring.records import Record
from sluice_streams.scoring.routes import Routes, select_mirrored
from sluice_streams.worker import Context, WorkerStatus

MAX_WAITING_BATCHES = 8
POLL_SECONDS = 0.25


class Shadow:
    """A bounded queue of batches. A shadow that is slower than stable sees a sample of them."""

    def __init__(
        self, context: Context, metrics: ScoringMetrics, find_routes: Callable[[], Routes]
    ) -> None:
        self._deployment, self._metrics = context.deployment, metrics
        self._find_routes = find_routes
        self._queue = Queue[tuple[Routes, list[Record]]](MAX_WAITING_BATCHES)
        self._unrecorded: list[Prediction] = []

    def offer(self, batch: ScoredBatch) -> None:
        """Queue the share of a committed batch that is mirrored, if there is room."""
        routes = batch.routes
        if not routes.mirror:
            return
        scored = [record for one in batch.stable.results for record in one.records]
        # As over HTTP, the shadow also receives what stable could not score.
        records = select_mirrored([*scored, *(one.record for one in batch.stable.problems)], routes)
        try:
            self._queue.put_nowait((routes, records))
        except Full:
            self._metrics.count_dropped(routes.candidate, len(records))

    def run(self, context: Context, status: WorkerStatus) -> None:
        """Mirror and record until the process stops.

        Raises:
            LedgerError: The ledger is unavailable. The next run records the batch.
        """
        with ExitStack() as stack:
            models, ledger = (
                stack.enter_context(closing(ModelClient(context.settings, context.watch))),
                None,
            )
            while not context.stop.is_set():
                if self._unrecorded and context.settings.ledger:
                    ledger = ledger or stack.enter_context(closing(context.open_ledger()))
                    append_predictions(ledger, self._unrecorded, status)
                self._unrecorded = []
                status.report_running()
                self._unrecorded = self.mirror_next(models)

    def mirror_next(self, models: Models) -> list[Prediction]:
        """Send the next batch to the candidate, and return its predictions."""
        with suppress(Empty):
            routes, records = self._queue.get(timeout=POLL_SECONDS)
            current = self._find_routes()
            if current.mirror and current.candidate == routes.candidate:
                return self._mirror(BatchScorer(models, routes, _give_up), routes, records)
        return []

    def _mirror(
        self, scorer: BatchScorer, routes: Routes, records: list[Record]
    ) -> list[Prediction]:
        try:
            share = scorer.try_candidate(records, mirrored=True)
        except ModelUnavailableError:  # stable is unavailable too, so the candidate is not to blame
            self._metrics.count_dropped(routes.candidate, len(records))
            return []
        self._metrics.count_mirrored(share)
        entries = (entry for one in share.results for entry in list_entries(one, "", time.time()))
        return [to_prediction(entry, self._deployment, mirrored=True) for entry in entries]


def _give_up(error: ModelUnavailableError) -> None:
    raise error
