"""Measure how fresh a view over a topic is, and check that kills neither lose nor double an event.

Freshness: `sluice features fill --follow` runs while 3,000 events a second arrive for 10,000 keys.
Every 50 ms, one of them is a probe, whose time from the producer to a reader of the store is taken.
Kills: two jobs follow a view without `id`, and are killed with SIGKILL at random times. The broker
is killed once too. The store must then equal a plain Python oracle.

Usage: `python tools/bench/streams/features.py [--seconds 30] [--kills 20] [--spark] [--quick]`;
writes build/bench/streams-features.json. `--spark` instead checks Structured Streaming against the
oracle, with a master and two workers, and writes build/bench/streams-features-spark.json.
"""

import argparse
import multiprocessing
import os
import random
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import orjson
import psutil
from confluent_kafka import Producer
from sluice_components.errors import StoreUnavailableError
from sluice_components.materialize.stage import open_topic_job
from sluice_components.materialize.views import OnlineView
from sluice_components.project.load import load_project
from sluice_components.project.source import Source
from sluice_components.project.spark import SparkSettings
from sluice_features.online import OnlineStore, open_store
from sluice_features.online.keys import to_datetime
from sluice_features.online.writer import read_clock

sys.path.insert(0, str(Path(__file__).parents[1] / "features"))
sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from support.eventually import eventually  # type: ignore[import-not-found]
from support.features import oracle  # type: ignore[import-not-found]
from support.features.online import read_rows, select_known  # type: ignore[import-not-found]
from support.features.valkey_server import run_valkey  # type: ignore[import-not-found]
from support.kafka.broker import PASSWORD, USERNAME  # type: ignore[import-not-found]
from support.kafka.install import find_spark_connector  # type: ignore[import-not-found]
from support.kafka.server import run_broker  # type: ignore[import-not-found]
from support.spark.cluster import SMALL_JOBS, spark_cluster  # type: ignore[import-not-found]
from view_claims import report  # type: ignore[import-not-found]

RATE, KEYS, TICK_SECONDS = 3000, 10_000, 0.05
PROBE: Final = -1
PROJECT: Final = """\
name: fraud
source: {path: orders.csv}
time: ordered_at
views:
- name: spending
  source: {path: "TOPIC"}
  key: [customer]
  time: paid_at
  id: payment
  tile: 1h
  latest: [status]
  aggregates:
  - {name: payments_1d, count: "*", over: 1d}
  - {name: spent_7d, sum: amount, over: 7d}
  - {name: largest_7d, max: amount, over: 7d}
schema:
- {name: customer, type: integer}
- {name: ordered_at, type: timestamp}
- {name: status, type: string, nullable: true}
- {name: payments_1d, type: integer}
- {name: spent_7d, type: float}
- {name: largest_7d, type: float, nullable: true}
- {name: fraud, type: integer}
target: {column: fraud}
features: {numeric: [payments_1d, spent_7d, largest_7d], categorical: [status]}
split: {method: stratified, holdout: 0.2}
estimator: {class: sklearn.linear_model.LogisticRegression}
acceptance: [{metric: roc_auc, minimum: 0.5}]
"""
Claim = tuple[str, bool]


def main() -> int:
    """Run the measurements. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=30, help="the traffic for each store")
    parser.add_argument("--kills", type=int, default=20, help="the kills for each store")
    parser.add_argument("--spark", action="store_true", help="check Structured Streaming instead")
    parser.add_argument("--quick", action="store_true", help="3 seconds and 2 kills")
    given = parser.parse_args()
    seconds, kills = (3, 2) if given.quick else (given.seconds, given.kills)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        broker = stack.enter_context(run_broker(secure=given.spark))
        valkey = stack.enter_context(run_valkey(folder)).url
        if given.spark:
            return int(report("streams-features-spark", [], [check_spark(broker, valkey)]))
        stores = {"SQLite": f"sqlite:///{folder}/features.db", "Valkey": valkey}
        claims = [
            (f"{name}: {text}", holds)
            for name, url in stores.items()
            for text, holds in (
                measure_freshness(broker, url, folder, seconds),
                check_kills(broker, url, kills),
            )
        ]
    return int(report("streams-features", [], claims))


def measure_freshness(broker: Any, url: str, folder: Path, seconds: int) -> Claim:
    """Return the delay of the probes, and the job's CPU time."""
    topic = broker.create_topic("payments", 4)
    (folder / "sluice.yaml").write_text(PROJECT.replace("TOPIC", f"{broker.url}/{topic}"))
    (spec,) = load_project(folder / "sluice.yaml").view_specs
    command = [str(Path(sys.executable).with_name("sluice")), "features", "fill", "--follow"]
    job = subprocess.Popen(command, cwd=folder, env=os.environ | {"SLUICE_FEATURE_STORE": url})
    probes, seen = round(seconds / TICK_SECONDS), list[float]()
    try:
        with open_store(url, timeout=30) as store, ThreadPoolExecutor(1) as pool:
            eventually(lambda: (s := store.status(spec)) and s.stream and s.stream.is_followed, 300)
            before = sum(psutil.Process(job.pid).cpu_times()[:2])
            sent = pool.submit(send_traffic, broker, topic, probes)
            deadline = time.monotonic() + 10 * seconds + 60
            while len(seen) < probes and time.monotonic() < deadline:
                found = store.read(spec, {"customer": [PROBE]}, read_clock())
                seen += [time.monotonic()] * (found.columns["payments_1d"][0] - len(seen))
                time.sleep(0.01)
            used = sum(psutil.Process(job.pid).cpu_times()[:2]) - before
    finally:
        job.terminate()
        job.wait()
    delays = np.subtract(seen, sent.result())
    print("The longest delay in each second:", delays.reshape(seconds, -1).max(axis=1).round(2))
    median, tail = np.quantile(delays, (0.5, 0.99))
    text = (
        f"at {RATE:,} events a second, an event is readable after {median:.2f} s (median) and "
        f"{tail:.2f} s (p99), at most 1; the job uses {used / seconds:.0%} of a core"
    )
    return text, bool(tail <= 1)


def send_traffic(broker: Any, topic: str, ticks: int) -> list[float]:
    """Send events at a steady rate, and return the time at which each probe was due."""
    producer, rng, began = Producer(broker.settings), random.Random(1), time.monotonic()
    for tick in range(ticks):
        time.sleep(max(began + tick * TICK_SECONDS - time.monotonic(), 0))
        now = to_datetime(read_clock())
        for number in range(int(RATE * TICK_SECONDS)):
            key = rng.randrange(KEYS) if number else PROBE
            event = {"customer": key, "paid_at": now, "payment": f"{tick}-{number}"}
            value = orjson.dumps(event | {"amount": rng.random(), "status": "paid"})
            producer.produce(topic, value, str(key))
        producer.poll(0)
    producer.flush(60)
    return [began + tick * TICK_SECONDS for tick in range(ticks)]


def check_kills(broker: Any, url: str, kills: int) -> Claim:
    """Kill the jobs while events arrive, and compare the store with the oracle."""
    topic, rng = broker.create_topic("payments", 4), random.Random(2)
    source = Source(path=f"{broker.url}/{topic}")
    view = OnlineView(spec=oracle.make_spec(id=None, tile=oracle.HOUR), source=source)
    events = generate(2000 * kills)
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(["__main__", "sluice_components.materialize.topic_job"])
    producer = Producer(broker.settings | {"enable.idempotence": True})
    with open_store(url, timeout=30) as store:
        jobs = [context.Process(target=follow, args=(url, view), daemon=True) for _ in range(2)]
        for job in jobs:
            job.start()
        for number in range(kills):
            wait_until_fresh(store, view)
            broker.produce(topic, map(encode, events[2000 * number :][:2000]), producer)
            time.sleep(rng.uniform(0, 0.35))
            if number == kills // 2:
                broker.kill()
                broker.start()
            for place in rng.choice(((0,), (1,), (0, 1))):
                jobs[place].kill()
                jobs[place] = context.Process(target=follow, args=(url, view), daemon=True)
                jobs[place].start()
        text, holds = compare(store, view, events)
        for job in jobs:
            job.kill()
    return f"after {kills} kills of one or both of two jobs and one of the broker, {text}", holds


def check_spark(broker: Any, url: str) -> Claim:
    """Follow a topic over SASL and TLS, with aborted records and a restart of the query."""
    topic, events = broker.create_topic("payments", 2), generate(20_000)
    os.environ.update(
        SLUICE_KAFKA_USERNAME=USERNAME,
        SLUICE_KAFKA_PASSWORD=PASSWORD,
        SLUICE_KAFKA_CA_FILE=str(broker.certificate),
    )
    source = Source(path=f"kafkas://{broker.find_listener('SASL_SSL')}/{topic}")
    view = OnlineView(spec=oracle.make_spec(id=None), source=source)
    jars = f"{find_spark_connector()}/*"
    paths = {f"spark.{part}.extraClassPath": jars for part in ("driver", "executor")}
    with spark_cluster(SMALL_JOBS | paths) as cluster, open_store(url, timeout=30) as store:
        view = replace(view, spark=SparkSettings(address=cluster.address))
        for start in (0, 10_000):
            producer = broker.begin_transaction()
            broker.produce(topic, map(encode, events[:500]), producer)
            producer.abort_transaction()
            broker.produce(topic, [b"{", *map(encode, events[start:][:5000])])
            with run_job(url, view):
                wait_until_fresh(store, view)
                broker.produce(topic, map(encode, events[start + 5000 :][:5000]))
                began = time.monotonic()
                wait_until_fresh(store, view)
                delay = time.monotonic() - began
                text, holds = compare(store, view, events[: start + 10_000])
    return (
        f"Spark: with aborted and bad records and a restart, {text}; 5,000 new events were "
        f"readable after {delay:.1f} s"
    ), holds


@contextmanager
def run_job(url: str, view: OnlineView) -> Iterator[None]:
    """Follow a view in a thread."""
    stop = threading.Event()
    thread = threading.Thread(target=follow, args=(url, view, stop))
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def follow(url: str, view: OnlineView, stop: threading.Event | None = None) -> None:
    """Run a job, and start it again after an outage of the broker, as the command does."""
    stop = stop or threading.Event()
    with closing(open_store(url, timeout=30)) as store:
        while not stop.is_set():
            with suppress(StoreUnavailableError), open_topic_job(store, view, stop=stop) as job:
                deque(job.follow(), maxlen=0)
            stop.wait(0.5)


def generate(count: int) -> list[dict[str, Any]]:
    """Return late, tied and incomplete events. Some have a time in the future."""
    start = read_clock() - 4 * oracle.DAY
    return list(oracle.generate(7, events=count, rows=0, keys=500, start=start).events)


def encode(event: dict[str, Any]) -> dict[str, Any]:
    """Return an event with its times as text."""
    names = ("paid_at", "arrived_at")
    return event | {name: event[name] and to_datetime(event[name]) for name in names}


def wait_until_fresh(store: OnlineStore, view: OnlineView) -> Any:
    """Return the status once the copy has everything that was sent."""
    now = read_clock()
    return eventually(lambda: (s := store.status(view.spec)) and s.as_of > now and s, 240)


def compare(store: OnlineStore, view: OnlineView, events: list[dict[str, Any]]) -> Claim:
    """Compare every key at three times with the oracle, and the number of events."""
    status = wait_until_fresh(store, view)
    while True:  # the job may apply a waiting event during the reads
        start = read_clock() + 60 * 1_000_000
        times = [start + hours * oracle.HOUR for hours in (0, 3, 30)]
        rows = [{"customer": key, "at": at} for key in range(500) for at in times]
        found, before = read_rows(store, view.spec, rows), status
        if (status := wait_until_fresh(store, view)).newest_known == before.newest_known:
            break
    known = select_known(view.spec, events, status.stream.cutoff)
    wrong = oracle.find_differences(oracle.compute(view.spec, known, rows), found)
    text = (
        f"the store counts {status.events:,} of {len(events):,} events, and {len(wrong)} of "
        f"{len(rows) * len(view.spec.features):,} cells differ from the oracle, at most 0"
    )
    return text, not wrong and status.events == len(events)


if __name__ == "__main__":
    sys.exit(main())
