import asyncio
import threading

import pytest
from sluice_serving import scheduler
from sluice_serving.errors import FailedModelError, ModelTimeoutError, OverloadedModelError
from sluice_serving.scheduler import MAX_THREADS, ModelThreads
from support.eventually import eventually
from support.messages import raises


def test_an_endless_loop_is_stopped_at_its_deadline():
    spinning = []

    def spin():
        spinning.append(threading.current_thread())
        while True:
            pass

    with pytest.raises(ModelTimeoutError):
        asyncio.run(ModelThreads().run(spin, 0.5))
    eventually(lambda: not spinning[0].is_alive(), within=30)


def test_calls_bypass_a_hung_one_within_the_thread_and_queue_limits(monkeypatch):
    monkeypatch.setattr(scheduler, "SLOW_SECONDS", 0.01)
    threads, free, begun = ModelThreads(max_waiting=2), threading.Event(), threading.Semaphore(0)

    def hang():
        begun.release()
        free.wait(60)
        return threading.get_ident()

    async def ask():
        calls = []
        for _ in range(MAX_THREADS):
            assert await threads.run(lambda: 7, 60) == 7
            calls.append(asyncio.create_task(threads.run(hang, 60)))
            await asyncio.to_thread(begun.acquire)
        with raises(OverloadedModelError, "ModelBusy"):
            await threads.run(hang, 0.05)
        calls += [asyncio.create_task(threads.run(hang, 60)) for _ in range(3)]
        with raises(OverloadedModelError, "QueueFull", 2):
            await calls.pop()
        free.set()
        return await asyncio.gather(*calls)

    used = set(asyncio.run(ask()))
    assert len(used) == MAX_THREADS
    threads.close()
    eventually(lambda: used.isdisjoint(one.ident for one in threading.enumerate()), within=30)


@pytest.mark.no_cover  # while an interrupt is pending, a traced Python 3.11 loops at the next call
def test_threads_are_released_when_hung_calls_end():
    threads, free = ModelThreads(), threading.Lock()

    def hang():
        with free:
            pass

    with free:
        while not threads.stuck_seconds:
            with pytest.raises(ModelTimeoutError):
                asyncio.run(threads.run(hang, 0.05))
    eventually(lambda: not threads.stuck_seconds, within=30)
    assert asyncio.run(threads.run(lambda: 7, 30)) == 7


def test_an_interrupt_raised_by_a_model_does_not_end_the_event_loop():
    def interrupt():
        raise KeyboardInterrupt

    with raises(FailedModelError, "ModelRaised", "KeyboardInterrupt"):
        asyncio.run(ModelThreads().run(interrupt, 30))
