"""Measure `PredictionLogger.log` against a ledger in another process, and during an outage."""

import json
import logging
import multiprocessing
import time
import tracemalloc
from argparse import ArgumentParser
from collections.abc import Callable
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
from sluice_client import PredictionLogger
from sluice_ledger.logs import LoggedVersion, LogPolicy, locate_policy
from sluice_ledger.server.local import serve_labels
from sluice_ledger.sqlite.store import SqliteLedger


def serve(pipe: Connection) -> None:
    """Report the port, and then the CPU time on each request."""
    policy = LogPolicy(versions={"1": LoggedVersion.declare("fraud", "fraud-a", "01", None)})
    with (
        TemporaryDirectory() as folder,
        SqliteLedger(Path(folder, "ledger.db")) as ledger,
        serve_labels(ledger, lambda _: None) as port,
    ):
        ledger.put_document(locate_policy("fraud"), policy.model_dump_json())
        pipe.send(port)
        while pipe.recv():
            pipe.send(time.process_time())


def time_calls(call: Callable[..., object], prefix: str, calls: int, pause: float = 0) -> float:
    """Return the calling thread's CPU seconds, including those of the pauses."""
    began = time.thread_time()
    for number in range(calls):
        call(request_id=f"{prefix}-{number:024}")
        if pause:
            time.sleep(pause)
    return time.thread_time() - began


def main() -> None:
    """Print the CPU time per call."""
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("--calls", type=int, default=20_000)
    parser.add_argument("--seed", type=int, default=1)
    given, (pipe, other) = parser.parse_args(), multiprocessing.Pipe()
    (ledger := multiprocessing.Process(target=serve, args=(other,))).start()
    logger = PredictionLogger(f"127.0.0.1:{pipe.recv()}")
    log, calls = partial(logger.log, "fraud", version="1"), given.calls
    scores = np.random.default_rng(given.seed).random(100)
    classes, row = (scores > 0.5).astype(int), partial(log, prediction=1, score=0.64)

    def read_times() -> Any:
        pipe.send(1)
        return np.array([time.process_time() - time.thread_time(), pipe.recv()])

    cases: dict[str, tuple[Callable[..., object], int, float]] = {
        "baseline: json.dumps": (lambda **one: json.dumps(one | {"score": 0.64}), calls, 0),
        "1 row": (row, calls, 0),
        "1 row, NumPy, user": (
            partial(log, prediction=classes[0], score=scores[0], user=7),
            calls,
            0,
        ),
        "100 rows, NumPy": (partial(log, prediction=classes, score=scores), calls // 100, 0),
        "baseline: 100 sleeps/s": (lambda **_: None, 300, 0.01),
        "1 row, 100 calls/s, with the sleep": (row, 300, 0.01),
    }
    print("| Case | Caller, μs | Background, μs | Ledger, μs |\n| --- | ---: | ---: | ---: |")
    for name, (call, count, pause) in cases.items():
        before, caller = read_times(), time_calls(call, name, count, pause)
        logger.flush(300)
        times = (f"{one / count * 1e6:.1f}" for one in (caller, *(read_times() - before)))
        print(f"| {name} | {' | '.join(times)} |")
    print(logger.stats)
    logging.disable()
    refused = partial(row, version="unknown")
    tracemalloc.start()
    time_calls(refused, "outage", 150_000)
    held = tracemalloc.get_traced_memory()[0] / 2**20
    tracemalloc.stop()
    micros = time_calls(refused, "full", calls) / calls * 1e6
    print(f"Full buffer: {held:.0f} MiB, {micros:.1f} μs per call, {logger.stats}")
    logger.close(0)
    pipe.send(0)
    ledger.join()


if __name__ == "__main__":
    main()
