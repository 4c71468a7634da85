"""Where a request is computed: in the event loop, or in the threads for small or large ones."""

import asyncio
import time
from functools import partial
from math import ceil

from mlserver.types import InferenceRequest

from sluice_serving.errors import MissedDeadlineError
from sluice_serving.model_service import ModelService, PredictedRows
from sluice_serving.model_threads import ModelThreads, shield_quietly
from sluice_serving.request_id import RequestIdentity

MAX_SMALL_ROWS = 128
MAX_SMALL_VALUES = 5_000
"""Are checked, and predicted by a compiled model, in about a millisecond."""
MAX_WAITING_LARGE = 128
LARGE_WAIT_FACTOR = 6
"""Batch jobs send many large requests at once, and would rather wait than be refused."""
ROWS_PER_TIMEOUT = 10_000
STUCK_TIMEOUTS = 6
"""For so many timeouts hung calls may still end; a rollout has that time to remove their model."""


class Scheduler:
    """Of one model, so that one that hangs holds up no other."""

    def __init__(self, service: ModelService) -> None:
        self._service = service
        self._small = ModelThreads()
        self._large = ModelThreads(MAX_WAITING_LARGE, LARGE_WAIT_FACTOR)

    @property
    def is_stuck(self) -> bool:
        """Whether hung calls have long held all threads of a queue."""
        seconds = max(self._small.stuck_seconds, self._large.stuck_seconds)
        return seconds > STUCK_TIMEOUTS * self._service.settings.timeout_seconds

    async def predict(self, request: InferenceRequest, identity: RequestIdentity) -> PredictedRows:
        """See `ModelService.predict`; only a compiled model is trusted to return.

        Raises:
            FailedModelError: Also where there was no thread, or no answer in time.
        """
        service = self._service
        rows = service.parser.count_rows(request.inputs)
        is_small = rows <= MAX_SMALL_ROWS and rows * len(request.inputs) <= MAX_SMALL_VALUES
        if is_small and service.is_compiled:
            return service.predict(request, identity)
        threads = self._small if is_small else self._large
        seconds = service.settings.timeout_seconds * ceil(rows / ROWS_PER_TIMEOUT)
        running = threads.run(partial(service.predict, request, identity), seconds)
        left = None if identity.deadline is None else identity.deadline - time.time()
        try:
            with service.metrics.in_flight.track_inprogress():
                async with asyncio.timeout(left):
                    return await shield_quietly(running)
        except TimeoutError:
            raise MissedDeadlineError from None

    def close(self) -> None:
        """End the threads that can be ended."""
        self._small.close()
        self._large.close()
