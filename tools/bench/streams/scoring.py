"""Measure stream scoring beside a bare loop that consumes, predicts and produces in transactions.

Throughput is rows per CPU second on a backlog. It counts the stream process, the model servers, the
ledger service and PostgreSQL, but neither the broker nor startup. The bare loop runs once with
scikit-learn and once with the compiled model, and the faster one is the baseline. Latency is the
time from producing an event to reading its committed result, with the ledger service.

Usage: `python tools/bench/streams/scoring.py [--rows 200000] [--seconds 20] [--quick]`; writes
build/bench/streams-scoring.json.
"""

import argparse
import sys
import time
import uuid
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import numpy as np
import orjson
import pandas as pd
from confluent_kafka import Consumer, Producer, TopicPartition
from scoring_rig import (
    CANDIDATE,
    NAMES,
    STABLE,
    Rig,
    eventually,
    list_events,
    measure_cpu,
    report,
    shared_broker,
    wait_until_drained,
)
from sluice_package.package import ModelPackage
from sluice_package.predictor import load_predictor
from threadpoolctl import threadpool_limits

RATE, TICK_SECONDS = 3000, 0.01
MIN_SHARE, MIN_ROWS_WITH_LEDGER, MAX_P99_MS = 1 / 3, 10_000, 500
Predict = Callable[[Any], tuple[Any, Any]]


def open_consumer(broker: Any, topic: str) -> Any:
    """Return a consumer of committed records, at the start of all partitions."""
    settings = {"group.id": uuid.uuid4().hex, "enable.auto.commit": False}
    consumer = Consumer(broker.settings | settings | {"fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(4)])
    return consumer


def run_bare_loop(broker: Any, stream: Mapping[str, str], predict: Predict, rows: int) -> float:
    """Return the rows per CPU second of a loop without validation, routes or metrics."""
    settings = {"transactional.id": uuid.uuid4().hex, "compression.type": "lz4"}
    producer = Producer(broker.settings | settings)
    producer.init_transactions(60)
    started, left = time.process_time(), rows
    with closing(open_consumer(broker, stream["input"])) as consumer:
        while left:
            if not (messages := consumer.consume(min(left, 5000), 1)):
                continue
            events = [orjson.loads(message.value()) for message in messages]
            classes, confidences = predict(np.array([[one[n] for n in NAMES] for one in events]))
            producer.begin_transaction()
            for message, event, *answer in zip(messages, events, classes, confidences, strict=True):
                result = {"id": event["id"], "prediction": answer[0], "confidence": answer[1]}
                producer.produce(stream["output"], orjson.dumps(result), message.key())
            offsets = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            producer.commit_transaction()
            left -= len(messages)
    return rows / (time.process_time() - started)


def list_predictors(rig: Rig) -> dict[str, Predict]:
    """Return the two ways in which the bare loop can call the model."""
    compiled = load_predictor(ModelPackage.open(rig.package), compiled=True)

    def predict_original(matrix: Any) -> tuple[Any, Any]:
        probabilities = rig.model.predict_proba(pd.DataFrame(matrix, columns=NAMES))
        return probabilities.argmax(axis=1).tolist(), probabilities.max(axis=1).tolist()

    def predict_compiled(matrix: Any) -> tuple[Any, Any]:
        answer = compiled.predict_columns(dict(zip(NAMES, matrix.T, strict=True)))
        return answer.predictions, answer.confidences

    return {"scikit-learn": predict_original, "compiled": predict_compiled}


def measure_scorer(
    home: Any, pids: Mapping[str, int], stream: Mapping[str, str], rows: int, **traffic: int
) -> dict[str, float]:
    """Score the backlog, and return the microseconds per row of each process and the rate."""
    pids = {"scorer": home.process.pid, **pids}
    before = {name: measure_cpu(pid) for name, pid in pids.items()}
    home.apply(stream, **traffic)
    wait_until_drained(home, rows)
    spent = {name: measure_cpu(pid) - before[name] for name, pid in pids.items()}
    assert home.read_metric("delivered_total", result="scored") == rows
    home.stop()
    parts = {f"{name}_us": round(1e6 * seconds / rows, 1) for name, seconds in spent.items()}
    return parts | {"rows_per_cpu_second": round(rows / sum(spent.values()))}


def measure_latency(broker: Any, home: Any, stream: Mapping[str, str], seconds: int) -> list[float]:
    """Return the milliseconds of each event, from its scheduled time. A warm-up is left out."""
    home.apply(stream)
    eventually(lambda: home.read_worker().get("state") == "Running", every=0.1)
    warm_up, per_tick = 2 * RATE, round(RATE * TICK_SECONDS)
    total, started = warm_up + seconds * RATE, time.monotonic()

    def send() -> None:
        producer = Producer(broker.settings)
        for first in range(0, total, per_tick):
            time.sleep(max(started + first / RATE - time.monotonic(), 0))
            for event in list_events(first, first + per_tick):
                producer.produce(stream["input"], event.value, event.key)
        producer.flush()

    arrived: dict[int, float] = {}

    def receive() -> bool:
        numbers = [int(message.key()) for message in consumer.consume(10_000, TICK_SECONDS)]
        arrived.update(dict.fromkeys(numbers, time.monotonic() - started))
        return len(arrived) == total

    with closing(open_consumer(broker, stream["output"])) as consumer, ThreadPoolExecutor() as pool:
        sending = pool.submit(send)
        eventually(receive, seconds + 120, every=0)
        sending.result()
    return [1000 * (arrived[n] - n // per_tick * TICK_SECONDS) for n in range(warm_up, total)]


def measure(rig: Rig, rows: int, seconds: int) -> dict[str, Any]:
    """Return the figures of every configuration."""
    broker = shared_broker()
    source = rig.create_stream(broker)
    broker.produce(source["input"], list_events(0, rows))

    def build_stream() -> dict[str, str]:
        return rig.create_stream(broker) | {"input": source["input"]}

    with threadpool_limits(1):
        bare = {
            name: round(run_bare_loop(broker, source, predict, rows))
            for name, predict in list_predictors(rig).items()
        }
    server = rig.start_server(STABLE)
    pids = {"server": server.process.pid}
    figures = {
        "bare": bare,
        "no ledger": measure_scorer(rig.start_scorer([server]), pids, build_stream(), rows),
    }
    server.stop()
    service, database = rig.start_ledger()
    url = service.address.url
    servers = [rig.start_server(name, url) for name in (STABLE, CANDIDATE)]
    pids = {one.revision: one.process.pid for one in servers}
    pids |= {"service": service.process.pid, "postgres": database.process.pid}
    figures["ledger"] = measure_scorer(rig.start_scorer(servers, url), pids, build_stream(), rows)
    # Without `idField`, the IDs are positions, which the ledger has not seen in the run above.
    canary = {k: v for k, v in build_stream().items() if k != "idField"} | {"userField": "user"}
    figures["canary with users"] = measure_scorer(
        rig.start_scorer(servers, url), pids, canary, rows, desiredWeight=50
    )
    live = {k: v for k, v in rig.create_stream(broker).items() if k != "idField"}
    times = measure_latency(broker, rig.start_scorer(servers, url), live, seconds)
    percentiles = {f"p{rank}": round(float(np.percentile(times, rank))) for rank in (50, 99, 100)}
    return figures | {"latency_ms": percentiles}


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000, help="records in the backlog")
    parser.add_argument("--seconds", type=int, default=20, help="duration of the latency test")
    parser.add_argument("--quick", action="store_true", help="smoke test with little data")
    given = parser.parse_args()
    rows, seconds = (20_000, 2) if given.quick else (given.rows, given.seconds)
    with Rig() as rig:
        figures = measure(rig, rows, seconds)
    bare, p99 = max(figures["bare"].values()), figures["latency_ms"]["p99"]
    plain, recorded, canary = (
        figures[name]["rows_per_cpu_second"]
        for name in ("no ledger", "ledger", "canary with users")
    )
    claims = {
        f"without the ledger, {plain:,} rows per CPU second, which is {plain / bare:.2f} of a bare"
        f" loop's {bare:,} (at least a third)": plain >= MIN_SHARE * bare,
        f"with the ledger service and the monitor, {recorded:,} rows per CPU second (at least"
        f" {MIN_ROWS_WITH_LEDGER:,}), and {canary:,} in a canary with named users": recorded
        >= MIN_ROWS_WITH_LEDGER,
        f"at {RATE:,} events a second, p99 from event to result is {p99} ms (at most"
        f" {MAX_P99_MS})": p99 <= MAX_P99_MS,
    }
    return report("streams-scoring", {"rows": rows, **figures}, claims)


if __name__ == "__main__":
    sys.exit(main())
