"""The stream process with a real broker, real model servers and a ledger."""

import sqlite3
import uuid
from collections import Counter
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Producer
from support.eventually import eventually
from support.kafka.broker import USERNAME, Record
from support.models.packages import loan_package
from support.serving.process import Server, free_ports
from support.streams.home import CANDIDATE, STABLE, StreamHome, create_stream

LOAN = {"amount": 5000.0, "age": 40, "region": "north", "member": True}


@pytest.fixture(scope="module")
def ports(tmp_path_factory):
    folder = tmp_path_factory.mktemp("servers")
    digest = loan_package(folder / "package")
    with ExitStack() as stack:
        servers = [
            Server(folder=folder / name, package=folder / "package", digest=digest, revision=name)
            for name in (STABLE, CANDIDATE)
        ]
        for server in servers:
            stack.callback(server.start().stop)
        yield {server.revision: server.wait_ready().http for server in servers}


@pytest.fixture
def make_home(tmp_path, ports):
    namespace, ledger = f"test-{uuid.uuid4().hex[:8]}", f"sqlite:///{tmp_path}/ledger.db"
    with ExitStack() as stack:

        def make(name="home"):
            home = stack.enter_context(closing(StreamHome(tmp_path / name, namespace, ledger)))
            for revision, port in ports.items():
                home.add_server(revision, port)
            return home

        yield make


def loans(first, end, partition=-1):
    return [Record(LOAN | {"order": n}, f"key-{n}", partition) for n in range(first, end)]


def wait_for(broker, topic, count):
    eventually(lambda: len(broker.read(topic)) >= count, every=0.3)
    return broker.read_json(topic)


def wait_for_code(home, code, worker="scorer"):
    eventually(lambda: home.read_worker(worker).get("code") == code, every=0.1)
    return home.read_worker(worker)


def read_ledger(home):
    with closing(sqlite3.connect(home.folder.with_name("ledger.db"), timeout=60)) as ledger:
        return ledger.execute("SELECT request_id, revision, mirrored FROM prediction").fetchall()


def test_every_record_is_scored_or_rejected_through_a_shadow_a_split_and_a_rollback(
    broker, make_home
):
    home, stream = make_home(), create_stream(broker) | {"idField": "order"}
    bad = {
        "NotJson": b"\xff{",
        "Tombstone": None,
        "RecordTooLarge": b"[" * 1_048_577,
        "MissingField": {"order": "renamed", "years": 40},
        "BelowMinimum": LOAN | {"order": "child", "age": 3},
    }
    compressing = Producer(
        broker.settings | {"compression.type": "lz4", "message.max.bytes": 2**22}
    )
    broker.produce(stream["input"], [*loans(0, 50), *bad.values(), *loans(50, 100)], compressing)
    home.apply(stream, mirrorPercent=100)
    home.start()
    eventually(lambda: home.read_metric("mirrored_total", outcome="ok") == 100, every=0.1)
    for epoch, weight in ((2, 50), (3, 0)):
        home.apply(stream, epoch, desiredWeight=weight)
        eventually(lambda: home.read_metric("epoch") == epoch, every=0.1)  # noqa: B023 - called at once
        broker.produce(stream["input"], loans(100 * epoch - 100, 100 * epoch))
        results = wait_for(broker, stream["output"], 100 * epoch)

    assert sorted(one["code"] for one in broker.read_json(stream["rejected"])) == sorted(bad)
    keys = [one.key().decode() for one in broker.read(stream["output"])]
    assert keys == [f"key-{one['request_id']}" for one in results]
    assert sorted(int(one["request_id"]) for one in results) == list(range(300))
    served = {one["request_id"] for one in results if one["revision"] == CANDIDATE}
    assert {int(one) // 100 for one in served} == {1}
    eventually(lambda: len(read_ledger(home)) == 400, every=0.1)
    assert {row[:2] for row in read_ledger(home) if not row[2]} == {
        (one["request_id"], one["revision"]) for one in results
    }
    assert home.read_metric("records_total", revision=CANDIDATE, outcome="ok") == len(served)
    assert home.read_metric("records_total", revision=STABLE, outcome="rejected") == 2
    eventually(lambda: home.read_metric("lag_records") == 0, every=0.1)
    assert home.stop() == 0


def test_scorer_reports_each_obstacle_and_resumes_without_rejecting(broker, make_home, ports):
    home, stream = make_home(), create_stream(broker, 1)
    broker.produce(stream["input"], loans(0, 10))
    home.add_server(STABLE, free_ports(1)[0])
    home.apply(stream | {"output": "misspelt"})
    home.start()
    assert "misspelt" in wait_for_code(home, "UnknownTopic")["message"]
    home.apply(stream)
    waiting = wait_for_code(home, "ModelUnavailable")
    assert (waiting["state"], waiting["lagRecords"]) == ("Waiting", 10)
    home.add_server(STABLE, ports[STABLE])
    wait_for(broker, stream["output"], 10)

    broker.add_partitions(stream["input"], 2)
    broker.produce(stream["input"], loans(10, 20, partition=1))
    wait_for(broker, stream["output"], 20)
    wait_for_code(home, "PartitionsAdded")

    home.stop()
    broker.produce(stream["input"], loans(20, 30, partition=0))
    broker.delete_records(stream["input"], before=17)
    home.start()
    assert "7 records" in wait_for_code(home, "OffsetsRemoved")["message"]
    assert len(wait_for(broker, stream["output"], 23)) == 23
    assert broker.read(stream["rejected"]) == []


def test_wrong_password_is_reported_without_the_password(broker, make_home):
    home, address = make_home(), broker.find_listener("SASL_PLAINTEXT")
    home.apply(create_stream(broker, 1) | {"brokers": f"kafka://{address}"})
    home.environment |= {"SLUICE_KAFKA_USERNAME": USERNAME, "SLUICE_KAFKA_PASSWORD": "not-this-one"}
    home.start()
    report = wait_for_code(home, "KafkaAuthentication")
    assert "not-this-one" not in report["message"] + (home.folder / "log").read_text()


def test_kills_and_a_second_consumer_lose_and_double_nothing(broker, make_home):
    first, second, stream = make_home("first"), make_home("second"), create_stream(broker)
    for home in (first, second):
        home.apply(stream, desiredWeight=30)
    sent = 0

    def send_until_scored(home):
        def has_scored():
            nonlocal sent
            broker.produce(stream["input"], loans(sent, sent := sent + 20), producer)
            return home.read_metric("delivered_total") > 0

        home.start()
        eventually(has_scored, every=0.1)

    producer = Producer(broker.settings | {"enable.idempotence": True})
    for home in (first, second):
        send_until_scored(home)
    first.stop(kill=True)
    send_until_scored(first)

    results = wait_for(broker, stream["output"], sent)
    assert set(Counter(one["request_id"] for one in results).values()) == {1}
    assert len(results) == sent
    eventually(lambda: len(read_ledger(first)) == sent, every=0.3)
