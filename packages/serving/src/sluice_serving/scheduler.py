"""Runs each request in the event loop, or in the thread pool for small or large requests."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from math import ceil, inf

from sluice_serving.admission import QUEUED_SECONDS
from sluice_serving.errors import FeaturesUnavailableError, MissedDeadlineError
from sluice_serving.feature_lookup import CompletedInputs, FeatureLookup
from sluice_serving.limits import check_rows
from sluice_serving.messages import Request
from sluice_serving.model_service import ModelService, PredictedRows
from sluice_serving.model_threads import ModelThreads, build_busy_error, shield_quietly
from sluice_serving.record_batch import BatchScorer, RecordBatch, ScoredBatch
from sluice_serving.request_id import RequestIdentity

MAX_SMALL_ROWS = 128
"""A request with more rows, or more than `MAX_SMALL_VALUES` values, is large."""
MAX_SMALL_VALUES = 5_000
"""A compiled model validates and predicts this many values in about a millisecond."""
MAX_WAITING_LARGE = 128
LARGE_WAIT_FACTOR = 6
"""Batch jobs send many large requests at once, so waiting is better than a rejection."""
ROWS_PER_TIMEOUT = 10_000
STUCK_TIMEOUTS = 6
"""Timeouts before hung calls count as stuck. This gives a rollout time to remove the model."""
LOOKUP_THREADS = 8
"""Lookups mostly wait for the network, so unlike model calls they run concurrently."""
LOOKUP_WAIT_FACTOR = 2
"""A lookup may wait for a thread for as long as it may wait for the store."""
ROWS_PER_LOOKUP_TIMEOUT = 1_000
SEARCH_SHARE = 0.25
"""The share of its timeout that a batch of records may spend on finding the bad ones."""


class Scheduler:
    """Schedules the requests of one model, so that a hung model does not block others."""

    def __init__(self, service: ModelService) -> None:
        self._service = service
        self._small = ModelThreads()
        self._large = ModelThreads(MAX_WAITING_LARGE, LARGE_WAIT_FACTOR)
        self._lookups = ThreadPoolExecutor(LOOKUP_THREADS, "lookup")

    @property
    def is_stuck(self) -> bool:
        """Whether hung calls have held all threads of a queue for too long."""
        seconds = max(self._small.stuck_seconds, self._large.stuck_seconds)
        return seconds > STUCK_TIMEOUTS * self._service.settings.timeout_seconds

    async def predict(self, request: Request, identity: RequestIdentity) -> PredictedRows:
        """Run `ModelService.predict`, in a thread unless it is a small, compiled call.

        Raises:
            FailedModelError: The lookup or the prediction failed or timed out, or no thread was
                available.
        """
        service = self._service
        rows = service.parser.count_rows(request.inputs)
        is_small = rows <= MAX_SMALL_ROWS and rows * len(request.inputs) <= MAX_SMALL_VALUES
        if not is_small:
            check_rows(rows, len(service.contract.classes))
        inputs = None
        if service.lookup is not None:
            inputs = await self._look_up(service.lookup, request, identity, rows)
        if is_small and service.is_compiled:
            # These calls queue in the event loop, where a long backlog would also fail the probes.
            if QUEUED_SECONDS.get() > service.settings.timeout_seconds:
                raise build_busy_error(service.settings.timeout_seconds)
            return service.predict(request, identity, inputs)
        threads = self._small if is_small else self._large
        seconds = service.settings.timeout_seconds * ceil(rows / ROWS_PER_TIMEOUT)
        running = threads.run(partial(service.predict, request, identity, inputs), seconds)
        left = None if identity.deadline is None else identity.deadline - time.time()
        try:
            with service.metrics.in_flight.track_inprogress():
                async with asyncio.timeout(left):
                    return await shield_quietly(running)
        except TimeoutError:
            raise MissedDeadlineError from None

    async def score(self, batch: RecordBatch) -> ScoredBatch:
        """Score a batch of stream records in a thread for large requests.

        Raises:
            FailedModelError: The model or the online store is unavailable, or the call timed out.
        """
        service, started = self._service, time.perf_counter()
        seconds = service.settings.timeout_seconds

        def score() -> ScoredBatch:
            return BatchScorer(service, batch, seconds * SEARCH_SHARE).score()

        try:
            with service.metrics.in_flight.track_inprogress():
                scored = await shield_quietly(self._large.run(score, seconds))
        except FeaturesUnavailableError as error:
            assert service.lookup is not None
            service.lookup.metrics.count_error(error.code)
            raise
        finally:
            service.metrics.busy_seconds.inc(time.perf_counter() - started)
        scored.seconds = time.perf_counter() - started
        for _, predicted in scored.parts:
            if service.lookup and predicted.features:
                service.lookup.metrics.count(predicted.features, None)
        return scored

    def close(self) -> None:
        """Stop the threads that do not hang."""
        self._small.close()
        self._large.close()
        self._lookups.shutdown(wait=False)

    async def _look_up(
        self, lookup: FeatureLookup, request: Request, identity: RequestIdentity, rows: int
    ) -> CompletedInputs:
        """Read the inputs in a thread, and stop waiting for it at the gateway's deadline."""
        service, started = self._service, time.perf_counter()
        seconds = service.settings.feature_timeout_seconds * LOOKUP_WAIT_FACTOR
        seconds *= ceil(rows / ROWS_PER_LOOKUP_TIMEOUT)
        left = inf if identity.deadline is None else identity.deadline - time.time()
        call = partial(service.read_inputs, request, identity)
        try:
            with service.metrics.in_flight.track_inprogress():
                async with asyncio.timeout(min(seconds, left)):
                    inputs = await asyncio.get_running_loop().run_in_executor(self._lookups, call)
        except TimeoutError:
            lookup.metrics.count_error("LookupTimeout")
            if left < seconds:
                raise MissedDeadlineError from None
            raise FeaturesUnavailableError(
                f"{lookup.title}: the lookup timed out after {seconds:g} s; check the online store"
                " and the server's CPU, or increase feature_timeout_seconds",
                code="LookupTimeout",
            ) from None
        except FeaturesUnavailableError as error:
            lookup.metrics.count_error(error.code)
            raise
        if inputs.features is not None and not identity.fallback:
            lookup.metrics.count(inputs.features, time.perf_counter() - started)
        return inputs
