"""Check that no result is lost or doubled when processes are killed and partitions move.

Two stream processes share four partitions, while 1,000 events a second arrive and 1% are invalid.
In turn, a scorer, one of three brokers, the ledger service and a model server are killed with
SIGKILL. A scorer is also frozen until it has lost its partitions, and one leaves and rejoins the
group. The weight changes each time, so that a replayed record can meet another revision. At the
end, all brokers are down for ten minutes. `features.py` does the same for the feature job.

Usage: `python tools/bench/streams/kills.py [--kills 20] [--outage 600] [--seed 0] [--quick]`;
writes build/bench/streams-kills.json.
"""

import argparse
import random
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle, islice
from typing import Any

import psycopg
from confluent_kafka import Producer
from scoring_rig import CANDIDATE, STABLE, Rig, eventually, list_events, report, run_cluster
from sluice_streams.reader import SESSION_SECONDS

PER_TICK, TICK_SECONDS, BAD_EVERY = 50, 0.05, 100
KILLS = ("scorer", "ledger", "server", "broker", "scorer", "scorer", "ledger", "broker", "scorer")
MOVES = ("freeze", "leave")
PATIENCE_SECONDS = 300


class Installation:
    """The processes, and the ways to disturb them."""

    def __init__(self, rig: Rig, seed: int) -> None:
        self._random, self._epoch = random.Random(seed), 0
        self.broker = rig.enter_context(run_cluster())
        self.stream = rig.create_stream(self.broker)
        self.ledger, _ = rig.start_ledger()
        self.servers = [rig.start_server(name) for name in (STABLE, CANDIDATE)]
        url = self.ledger.address.url
        self.homes = [rig.start_scorer(self.servers, url, "shared") for _ in range(2)]
        self.change_weight()

    def change_weight(self) -> None:
        """Give the candidate another share."""
        self._epoch, weight = self._epoch + 1, self._random.randrange(10, 90)
        for home in self.homes:
            home.apply(self.stream, self._epoch, desiredWeight=weight)

    def wait_for_progress(self) -> None:
        """Wait until both scorers deliver, and then for a random part of a batch."""
        for home in self.homes:
            self._wait_for_delivery(home)
        time.sleep(self._random.random() / 2)

    def disturb(self, kind: str) -> None:
        """Take one process down, change the weight, and bring the process back."""
        home, other = self._random.sample(self.homes, 2)
        broker = self._random.choice(self.broker.members)
        steps: dict[str, tuple[Callable[[], object], Callable[[], object]]] = {
            "scorer": (lambda: home.stop(kill=True), home.start),
            "broker": (broker.kill, self.broker.start),
            "ledger": (self.ledger.kill, self.ledger.start),
            "server": (lambda: self.servers[0].stop(signal.SIGKILL), self._start_stable),
            "leave": (home.stop, home.start),
            "freeze": (
                lambda: home.process.send_signal(signal.SIGSTOP),
                lambda: home.process.send_signal(signal.SIGCONT),
            ),
        }
        take_down, bring_back = steps[kind]
        take_down()
        self.change_weight()
        if kind in MOVES:
            time.sleep(SESSION_SECONDS + 4)
            self._wait_for_delivery(other)
        bring_back()

    def stop_all_brokers(self, seconds: float) -> list[str]:
        """Return the problem that each scorer reported at the end of the outage."""
        self.broker.kill()
        time.sleep(seconds)
        reported = [home.read_worker().get("code", "") for home in self.homes]
        self.broker.start()
        return reported

    def _start_stable(self) -> None:
        port = self.servers[0].start().wait_ready().http
        for home in self.homes:
            home.add_server(STABLE, port)

    def _wait_for_delivery(self, home: Any) -> None:
        before = home.read_metric("delivered_total")
        eventually(lambda: home.read_metric("delivered_total") > before, PATIENCE_SECONDS, 0.25)


def send_events(broker: Any, topic: str, stop: threading.Event) -> int:
    """Produce until stopped, and return the number of records. The key is the record's number."""
    patient = {"message.timeout.ms": 0, "queue.buffering.max.messages": 0}
    producer, sent = Producer(broker.settings | patient | {"enable.idempotence": True}), 0
    while not stop.wait(TICK_SECONDS):
        for event in list_events(sent, sent := sent + PER_TICK):
            is_bad = int(event.key) % BAD_EVERY == 0
            value = (
                event.value.replace(b'"x3": ', b'"x3": "text", "y": ') if is_bad else event.value
            )
            producer.produce(topic, value, event.key)
        producer.poll(0)
    assert producer.flush(PATIENCE_SECONDS) == 0
    return sent


def compare(installation: Installation, sent: int) -> dict[str, int]:
    """Compare the input with the output, the rejected records and the ledger."""
    broker, stream = installation.broker, installation.stream
    wanted = Counter(f"order-{number}" for number in range(sent))

    def is_idle() -> bool:
        return not any(home.read_metric("lag_records") for home in installation.homes)

    for _ in range(3):  # the lag is a few seconds old
        time.sleep(2)
        eventually(is_idle, PATIENCE_SECONDS, every=0.5)
    results, rejected = (broker.read_json(stream[name]) for name in ("output", "rejected"))
    found = Counter(one["request_id"] for one in (*results, *rejected))
    delivered = Counter((one["request_id"], one["revision"]) for one in results)
    with psycopg.connect(installation.ledger.database.replace("+psycopg", "")) as database:
        recorded = Counter(database.execute("SELECT request_id, revision FROM prediction"))
    return {
        "input": sent,
        "output": len(results),
        "rejected": len(rejected),
        "lost": (wanted - found).total(),
        "doubled": (found - wanted).total(),
        "ledger_differences": ((delivered - recorded) + (recorded - delivered)).total(),
    }


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=20)
    parser.add_argument("--outage", type=float, default=600, help="seconds without any broker")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--quick", action="store_true", help="smoke test with four kills")
    given = parser.parse_args()
    kills, outage = (4, 60) if given.quick else (given.kills, given.outage)
    plan, stop = [*MOVES, *islice(cycle(KILLS), kills)], threading.Event()
    with Rig() as rig, ThreadPoolExecutor() as pool:
        installation = Installation(rig, given.seed)
        sending = pool.submit(send_events, installation.broker, installation.stream["input"], stop)
        try:
            for kind in plan:
                installation.wait_for_progress()
                print(f"{time.strftime('%X')} {kind}", flush=True)
                installation.disturb(kind)
            installation.wait_for_progress()
            print(f"{time.strftime('%X')} all brokers, for {outage:g} s", flush=True)
            reported = installation.stop_all_brokers(outage)
            installation.wait_for_progress()
        finally:
            stop.set()
        figures = compare(installation, sending.result())
    claims = {
        f"after {kills} kills and {2 * len(MOVES)} rebalances, {figures['lost']} of"
        f" {figures['input']:,} records are lost and {figures['doubled']} doubled": not (
            figures["lost"] or figures["doubled"]
        ),
        "only the invalid records are rejected": figures["rejected"]
        == len(range(0, figures["input"], BAD_EVERY)),
        f"after {outage:g} s without a broker, the scorers report {reported} and resume": all(
            reason == "BrokerUnavailable" for reason in reported
        ),
        "the ledger has exactly the delivered results": not figures["ledger_differences"],
    }
    return report("streams-kills", {"disturbances": Counter(plan), **figures}, claims)


if __name__ == "__main__":
    sys.exit(main())
