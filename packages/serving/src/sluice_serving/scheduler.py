"""Runs each request in the event loop, or in a bounded thread pool with a timeout."""

import asyncio
import ctypes
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from math import ceil, inf
from queue import SimpleQueue
from typing import Any, TypeVar

from sluice_serving.admission import QUEUED_SECONDS
from sluice_serving.errors import (
    FailedModelError,
    FeaturesUnavailableError,
    MissedDeadlineError,
    ModelTimeoutError,
    OverloadedModelError,
)
from sluice_serving.feature_lookup import CompletedInputs, FeatureLookup
from sluice_serving.limits import check_rows
from sluice_serving.messages import Request
from sluice_serving.model_service import ModelService, PredictedRows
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

MAX_THREADS = 4
MAX_WAITING = 1024
MAX_ABANDONED_THREADS = 64
"""A per-process limit that includes unloaded models. Each such thread keeps its model in memory."""
SLOW_SECONDS = 1.0
"""Calls run one at a time, as threads share one core. After this long, the next starts anyway."""
POLL_SECONDS = 0.02
Result = TypeVar("Result")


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
                raise _build_busy_error(service.settings.timeout_seconds)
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


class _Interrupt(BaseException):
    """Raised inside a call that has exceeded its deadline."""


class _Worker(threading.Thread):
    def __init__(self) -> None:
        super().__init__(name="model", daemon=True)
        self.calls: SimpleQueue[tuple[Callable[[], Any], Future[Any]] | None] = SimpleQueue()
        self.abandoned_at = inf

    def run(self) -> None:
        with suppress(_Interrupt):
            while self._run_next():
                pass

    def abandon(self) -> None:
        """Interrupt the call at its next Python line, so that an endless loop frees the CPU."""
        self.abandoned_at = time.monotonic()
        ctypes.pythonapi.PyThreadState_SetAsyncExc(
            ctypes.c_ulong(self.ident or 0), ctypes.py_object(_Interrupt)
        )
        self.calls.put(None)

    def _run_next(self) -> bool:
        if (taken := self.calls.get()) is None:
            return False
        call, future = taken
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(call())
            except Exception as error:  # noqa: BLE001 - re-raised in the request
                future.set_exception(error)
            except BaseException as error:  # noqa: BLE001 - would end the event loop
                future.set_exception(
                    FailedModelError(f"the model raised {type(error).__name__}", code="ModelRaised")
                )
        return True


class ModelThreads:
    """A queue of model calls. Use it only from the event loop.

    Its threads and its queue are bounded. It uses its own daemon threads. Those of
    `concurrent.futures` are joined at exit, so a hung call would keep the process from exiting.
    """

    def __init__(self, max_waiting: int = MAX_WAITING, wait_factor: float = 1) -> None:
        """Let a call wait for a thread for up to `wait_factor` times its timeout."""
        self._wait_factor = wait_factor
        self._max_waiting = max_waiting
        self._waiting = 0
        self._turn = asyncio.Lock()
        self._workers: list[_Worker] = []
        self._idle: list[_Worker] = []
        self._is_closed = False

    @property
    def stuck_seconds(self) -> float:
        """How long all threads have been held by calls that timed out."""
        times = [one.abandoned_at for one in self._workers if one.is_alive()]
        return max(time.monotonic() - max(times), 0) if len(times) == MAX_THREADS else 0

    async def run(self, call: Callable[[], Result], seconds: float) -> Result:
        """Wait for a thread, then run the call with a timeout of `seconds`.

        Raises:
            OverloadedModelError: The call could not start.
            ModelTimeoutError: The call did not finish in time.
        """
        worker = await self._wait_for_turn(seconds * self._wait_factor)
        called = Future[Result]()
        future = asyncio.wrap_future(called)
        worker.calls.put((call, called))
        try:
            await self._wait_for_call(future, seconds)
        finally:
            self._release(worker, has_ended=not future.cancel())
        if future.cancelled():
            raise ModelTimeoutError(
                f"the model timed out after {seconds:g} s (setting timeout_seconds)"
            )
        return future.result()

    def close(self) -> None:
        """Stop each thread once it is idle."""
        self._is_closed = True
        while self._idle:
            self._idle.pop().calls.put(None)

    async def _wait_for_turn(self, seconds: float) -> _Worker:
        if self._waiting >= self._max_waiting:
            raise OverloadedModelError(
                f"the model's request queue is full ({self._waiting} waiting)", code="QueueFull"
            )
        self._waiting += 1
        try:
            async with asyncio.timeout(seconds):
                return await self._take_turn()
        except TimeoutError:
            raise _build_busy_error(seconds) from None
        finally:
            self._waiting -= 1

    async def _take_turn(self) -> _Worker:
        await self._turn.acquire()
        try:
            while (worker := self._find_worker()) is None:  # noqa: ASYNC110 - no event for thread exit
                await asyncio.sleep(POLL_SECONDS)
        except BaseException:
            self._turn.release()
            raise
        return worker

    def _find_worker(self) -> _Worker | None:
        if self._idle:
            return self._idle.pop()
        if self.stuck_seconds:
            raise OverloadedModelError(
                f"the model is stuck in all {MAX_THREADS} of its threads", code="ModelStuck"
            )
        self._workers = [one for one in self._workers if one.is_alive()]
        if len(self._workers) == MAX_THREADS:
            return None
        worker = _Worker()
        worker.start()
        self._workers.append(worker)
        return worker

    async def _wait_for_call(self, future: asyncio.Future[Any], seconds: float) -> None:
        alone = min(SLOW_SECONDS, seconds / MAX_THREADS)
        try:
            await asyncio.wait([future], timeout=alone)
        finally:
            self._turn.release()
        if not future.done():
            await asyncio.wait([future], timeout=seconds - alone)

    def _release(self, worker: _Worker, *, has_ended: bool) -> None:
        if not has_ended:
            worker.abandon()
        elif self._is_closed:
            worker.calls.put(None)
        else:
            self._idle.append(worker)


def _build_busy_error(seconds: float) -> OverloadedModelError:
    """Return the error for a request that has waited too long for its turn."""
    return OverloadedModelError(
        f"the request waited {seconds:g} s, but the model was still busy", code="ModelBusy"
    )


async def shield_quietly(work: Awaitable[Result]) -> Result:
    """Like `asyncio.shield`, but without logging unretrieved exceptions unescaped."""
    task = asyncio.ensure_future(work)
    task.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
    await asyncio.wait([task])
    return task.result()


def has_too_many_abandoned_threads() -> bool:
    """Return whether so many calls hang that the process must be restarted."""
    workers = (one for one in threading.enumerate() if isinstance(one, _Worker))
    return sum(one.abandoned_at < inf for one in workers) >= MAX_ABANDONED_THREADS
