"""The worker processes of a rehearsal."""

import os
import signal
import sys
import time
from contextlib import closing
from functools import partial
from itertools import count
from operator import call

import pytest
from sluice.services.rehearse.workers import map_unordered
from sluice_kube.errors import ExternalError
from support.messages import raises

FOREVER = partial(time.sleep, 10_000)


def test_every_task_has_a_result():
    assert sorted(map_unordered(abs, iter(range(-9, 1)), 2)) == list(range(10))


def test_the_exception_of_a_task_reaches_the_caller():
    with pytest.raises(ValueError, match="many"):
        list(map_unordered(int, iter(["many"]), 2))


def test_a_killed_worker_is_reported():
    with raises(ExternalError, "ProcessExited", "--jobs"):
        list(map_unordered(signal.raise_signal, iter([signal.SIGKILL]), 2))


def test_only_the_caller_handles_ctrl_c():
    assert list(map_unordered(signal.raise_signal, iter([signal.SIGINT]), 2)) == [None]
    assert signal.SIGINT not in signal.pthread_sigmask(signal.SIG_BLOCK, ())


def test_closing_stops_a_busy_worker():
    with closing(map_unordered(call, iter([os.getpid, FOREVER]), 1)) as results:
        worker = next(results)
    with pytest.raises(ProcessLookupError):
        os.kill(worker, 0)


@pytest.mark.parametrize("function", ["wait", "recv", "send"])
def test_an_interrupt_at_any_stage_stops_the_workers(function):
    def interrupt(frame, _event, _argument):
        if frame.f_code.co_name == function:
            raise KeyboardInterrupt

    results, tracer = map_unordered(call, (os.getpid for _ in count()), 1), sys.gettrace()
    worker = next(results)
    sys.settrace(interrupt)
    try:
        with pytest.raises(KeyboardInterrupt):
            next(results)
    finally:
        sys.settrace(tracer)
    with pytest.raises(ProcessLookupError):
        os.kill(worker, 0)
