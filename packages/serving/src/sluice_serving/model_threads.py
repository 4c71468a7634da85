"""Runs model calls outside the event loop, with a timeout and bounded threads and queue.

This uses its own daemon threads. Those of `concurrent.futures` are joined at exit, so a hung call
would keep the process from exiting.
"""

import asyncio
import ctypes
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from math import inf
from queue import SimpleQueue
from typing import Any, TypeVar

from sluice_serving.errors import FailedModelError, ModelTimeoutError, OverloadedModelError

MAX_THREADS = 4
MAX_WAITING = 1024
MAX_ABANDONED_THREADS = 64
"""A per-process limit that includes unloaded models. Each such thread keeps its model in memory."""
SLOW_SECONDS = 1.0
"""Calls run one at a time, as threads share one core. After this long, the next starts anyway."""
POLL_SECONDS = 0.02
Result = TypeVar("Result")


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
    """A queue of model calls. Use it only from the event loop."""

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
            raise build_busy_error(seconds) from None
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


def build_busy_error(seconds: float) -> OverloadedModelError:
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
