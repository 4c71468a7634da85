"""The buffer and the thread of `PredictionLogger`."""

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import numpy as np
import pandas as pd
import pytest
from sluice_client import LogStats, PredictionLogger
from support.eventually import eventually


class Receiver:
    def __init__(self, **options):
        self.records, self.failure, self.seconds = [], None, 0
        http = httpx.Client(transport=httpx.MockTransport(self._respond))
        self.logger = PredictionLogger("ledger.invalid", http_client=http, **options)

    def log(self, request_id, prediction=1, version="1", **more):
        self.logger.log("m", version=version, request_id=request_id, prediction=prediction, **more)

    def _respond(self, request):
        if self.failure or request.url.params["version"] != "1":
            return httpx.Response(self.failure or 409, text="<html>")
        time.sleep(self.seconds)
        self.records += (records := json.loads(request.content)["records"])
        rows = sum(np.size(one["prediction"]) for one in records)
        return httpx.Response(200, json={"new": rows, "refused": []})


@pytest.mark.parametrize("status", [200, 401, 503])
def test_logs_outlast_an_outage(status, caplog):
    receiver = Receiver()
    receiver.failure = status
    receiver.log("a")
    receiver.logger.flush(0)
    eventually(lambda: "retry" in caplog.text, within=5)
    receiver.failure = None
    assert receiver.logger.flush() == LogStats(sent=1)


def test_unknown_version_fills_the_buffer_at_its_own_cost(caplog):
    receiver = Receiver(max_bytes=10_000)
    receiver.log("kept")
    receiver.log(range(1000), [1] * 1000, version="typo")
    assert receiver.logger.flush(0).pending < 60
    assert "buffer is full" in caplog.text
    eventually(lambda: receiver.logger.stats.sent, within=5)
    receiver.logger.close(0)
    assert receiver.logger.stats == LogStats(sent=1, dropped=1000)
    assert "Dropped 1000 logged rows" in caplog.text


def test_threads_share_a_logger():
    receiver = Receiver()
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(receiver.log, range(3000)))
    assert receiver.logger.flush() == LogStats(sent=3000)
    assert len({one["request_id"] for one in receiver.records}) == 3000


def test_long_array_is_copied_and_keeps_its_row_numbers():
    receiver, values = Receiver(), np.arange(450)
    receiver.log("a", values, score=pd.DataFrame({"no": values * 0, "yes": 1}))
    values[:] = 0
    receiver.logger.flush()
    firsts = [(one["row"], one["prediction"][0], one["score"][0]) for one in receiver.records]
    assert firsts == [(row, row, [0, 1]) for row in (0, 200, 400)]


PROGRAM = """
import asyncio, json, multiprocessing, os, sys, httpx
from sluice_client import PredictionLogger
def respond(request):
    ids = [one["request_id"] for one in json.loads(request.content)["records"]]
    print(*ids, flush=True)
    return httpx.Response(200, json={"new": len(ids), "refused": []})
logger = PredictionLogger(http_client=httpx.Client(transport=httpx.MockTransport(respond)))
def log(key):
    logger.log("m", version=1, request_id=key, prediction=1)
async def handle():
    log("task")
log("parent")
if not os.fork():
    sys.exit(log("fork"))
os.wait()
(worker := multiprocessing.get_context("fork").Process(target=log, args=["worker"])).start()
worker.join()
asyncio.run(handle())
"""


def test_each_process_sends_its_own_logs_once_at_exit():
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], text=True)
    assert sorted(output.split()) == ["fork", "parent", "task", "worker"]


def test_a_backlog_is_sent_although_it_takes_longer_than_the_timeout():
    receiver = Receiver()
    receiver.seconds = 0.05
    receiver.log("a", [1] * 60_000)
    receiver.logger.close(1)
    assert receiver.logger.stats == LogStats(sent=60_000)


@pytest.mark.parametrize("threads", ["", "threading.Thread.start = refuse"])
def test_logs_of_a_later_exit_handler_are_sent(threads):
    first = f"""
import atexit, threading
def refuse(_):
    raise RuntimeError("can't create new thread at interpreter shutdown")
atexit.register(lambda: log("late"))
{threads}"""
    program = first + PROGRAM.partition("if not os.fork")[0]
    output = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert output.split() == ["parent", "late"]


POOL = """
import signal, time
def work(key):
    log(key)
    logged.release()
    for _ in range(600):
        time.sleep(0.1)
def work_with_handler():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
    work("handled")
context = multiprocessing.get_context("fork")
logged = context.Semaphore(0)
with context.Pool(1) as pool:
    pool.apply_async(work, ["pool"])
    logged.acquire()
for target, code in ((work_with_handler, 7), (lambda: work("terminated"), -signal.SIGTERM)):
    (worker := context.Process(target=target)).start()
    logged.acquire()
    worker.terminate()
    worker.join()
    assert worker.exitcode in (code, 128 - code)
assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
"""


def test_a_terminated_worker_sends_its_logs_and_keeps_its_own_handler():
    program = PROGRAM.partition('log("parent")')[0] + POOL
    output = subprocess.check_output([sys.executable, "-c", program], text=True, timeout=100)
    assert output.split() == ["pool", "handled", "terminated"]


@pytest.mark.parametrize("change", ["del {}", "{} = lambda: None"])
def test_workers_send_their_logs_if_python_changes_its_private_exit_hook(change):
    change = f"import threading\n{change.format('threading._register_atexit')}\n"
    program = PROGRAM.partition('log("parent")')[0] + change + POOL
    output = subprocess.check_output([sys.executable, "-c", program], text=True, timeout=100)
    assert output.split() == ["pool", "handled", "terminated"]


INTERRUPTED = """
import signal, sluice_client.logger
from multiprocessing import util
def work():
    log("worker")
    sluice_client.logger._EXITING._cond.acquire()  # an interruption can leave a lock held
    util.Finalize(None, signal.raise_signal, [signal.SIGTERM], exitpriority=1)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
multiprocessing.get_context("fork").Process(target=work).start()
"""


def test_an_inherited_handler_that_interrupts_the_exit_of_a_worker_loses_no_logs():
    program = PROGRAM.partition('log("parent")')[0] + INTERRUPTED
    output = subprocess.check_output([sys.executable, "-c", program], text=True, timeout=100)
    assert output == "worker\n"


THREADED = """
def work(key):
    asyncio.run(asyncio.to_thread(log, key))
with multiprocessing.get_context("fork").Pool(1) as pool:
    pool.map({task}, "ab")
"""


@pytest.mark.parametrize(("task", "warnings"), [("log", 0), ("work", 1)])
def test_a_pool_worker_that_logs_only_from_other_threads_warns(task, warnings):
    program = PROGRAM.partition('log("parent")')[0] + THREADED.format(task=task)
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert done.stderr.count(b"call flush()") == warnings


@pytest.mark.parametrize("kind", [list, pd.Series])
def test_each_request_can_have_its_own_mirrored_flag(kind):
    receiver = Receiver()
    receiver.log(["a", "b"], [1, 1], mirrored=kind([False, True]))
    receiver.logger.flush()
    assert [one.get("mirrored") for one in receiver.records] == [None, True]


@pytest.mark.parametrize("dtype", ["float64", "Int64"])
def test_a_missing_user_is_no_user(dtype):
    receiver, users = Receiver(), pd.Series([7, None], dtype=dtype)
    receiver.log(["a", "b"], [1, 1], user=users)
    receiver.log("c", user=users[1])
    receiver.logger.flush()
    assert [repr(one.get("user")) for one in receiver.records] == ["7", "None", "None"]
