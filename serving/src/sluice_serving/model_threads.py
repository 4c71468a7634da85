"""Calls of a model beside the event loop, with a deadline and bounded threads and queue.

The threads are daemons of our own: those of `concurrent.futures` are waited for when the process
ends, and a call that hangs would keep it from ending.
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
"""Of the process, with those of models that were unloaded; each keeps its model in memory."""
SLOW_SECONDS = 1.0
"""Calls take turns, for threads would only share one core; the next passes one that is so slow."""
POLL_SECONDS = 0.02
Result = TypeVar("Result")


class _Interrupt(BaseException):
    """Raised within a call that is past its deadline."""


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
        """End the call at its next line of Python, so that an endless loop frees the core."""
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
            except Exception as raised:  # noqa: BLE001 - raised again in the request
                future.set_exception(raised)
            except BaseException as raised:  # noqa: BLE001 - would end the event loop
                future.set_exception(
                    FailedModelError(
                        f"the model raised {type(raised).__name__}", code="ModelRaised"
                    )
                )
        return True


class ModelThreads:
    """One queue of calls; to be used from the event loop only."""

    def __init__(self, max_waiting: int = MAX_WAITING, wait_factor: float = 1) -> None:
        """A call waits for a thread `wait_factor` times as long as it may then take."""
        self._wait_factor = wait_factor
        self._max_waiting = max_waiting
        self._waiting = 0
        self._turn = asyncio.Lock()
        self._workers: list[_Worker] = []
        self._idle: list[_Worker] = []
        self._is_closed = False

    @property
    def stuck_seconds(self) -> float:
        """For how long calls that are past their deadline have held every thread."""
        times = [one.abandoned_at for one in self._workers if one.is_alive()]
        return max(time.monotonic() - max(times), 0) if len(times) == MAX_THREADS else 0

    async def run(self, call: Callable[[], Result], seconds: float) -> Result:
        """Wait for a thread, then at most so many seconds for the call.

        Raises:
            OverloadedModelError: The call has not begun.
            ModelTimeoutError: It has not ended.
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
                f"the model gave no answer within {seconds:g} s (setting timeout_seconds)"
            )
        return future.result()

    def close(self) -> None:
        """End each thread once it is idle."""
        self._is_closed = True
        while self._idle:
            self._idle.pop().calls.put(None)

    async def _wait_for_turn(self, seconds: float) -> _Worker:
        if self._waiting >= self._max_waiting:
            raise OverloadedModelError(
                f"{self._waiting} requests already wait for the model", code="QueueFull"
            )
        self._waiting += 1
        try:
            async with asyncio.timeout(seconds):
                return await self._take_turn()
        except TimeoutError:
            raise OverloadedModelError(
                f"the model was busy for {seconds:g} s", code="ModelBusy"
            ) from None
        finally:
            self._waiting -= 1

    async def _take_turn(self) -> _Worker:
        await self._turn.acquire()
        try:
            while (worker := self._find_worker()) is None:  # noqa: ASYNC110 - threads end unheard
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
                f"the model hangs in all of its {MAX_THREADS} threads", code="ModelStuck"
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


def shield_quietly(work: Awaitable[Result]) -> Awaitable[Result]:
    """As `asyncio.shield`, which logs each failure that nobody waits for, whole and unescaped."""
    task = asyncio.ensure_future(work)
    task.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
    return asyncio.shield(task)


def has_too_many_abandoned_threads() -> bool:
    """Whether only a new process gets rid of what hung calls hold."""
    workers = (one for one in threading.enumerate() if isinstance(one, _Worker))
    return sum(one.abandoned_at < inf for one in workers) >= MAX_ABANDONED_THREADS
