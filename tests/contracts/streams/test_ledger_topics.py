"""Labels, events and the prediction log, between a real broker and a ledger."""

import json
import threading
import uuid
from collections import Counter
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, fields
from functools import partial

import pytest
from sluice_core.api.serving import Stream
from sluice_ledger.errors import StoreError
from sluice_ledger.monitoring import PAGE_ROWS
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_streams.__main__ import list_workers
from sluice_streams.deployment import DeploymentWatch
from sluice_streams.settings import Settings
from sluice_streams.worker import Context, WorkerStatus, supervise
from support.eventually import eventually
from support.kafka.broker import Record
from support.ledger.outcomes import arm_outcomes, kpi_outcomes
from support.ledger.rows import answered


class FaultyLedger(SqliteLedger):
    """A ledger whose next calls of some methods fail, before or after they take effect."""

    def __init__(self, path, faults):
        super().__init__(path)
        self._faults = faults

    def take_labels(self, labels, **options):
        self._fail("before labels")
        return super().take_labels(labels, **options)

    def put_document(self, key, body, version=None):
        if len(set(json.loads(body).values())) == 1:
            self._fail("after page")
        written = super().put_document(key, body, version)
        self._fail("after checkpoint")
        return written

    def _fail(self, name):
        if self._faults[name]:
            self._faults[name] -= 1
            raise StoreError(f"failed {name}", code="LedgerUnavailable")


@dataclass(frozen=True, kw_only=True)
class FaultyContext(Context):
    faults: Counter[str]

    def open_ledger(self):
        return FaultyLedger(self.settings.stream_home / "ledger.db", self.faults)


class World:
    """One deployment, whose workers run in threads."""

    def __init__(self, broker, folder, ledger):
        self.broker, self.ledger, self.faults = broker, ledger, Counter()
        self.settings = Settings(
            stream_deployment="churn", stream_namespace=uuid.uuid4().hex, stream_home=folder
        )

    @contextmanager
    def run(self, worker, **topics):
        """Yield the worker's status, and a function that reads a metric."""
        context = FaultyContext(
            settings=self.settings,
            stream=Stream(brokers=self.broker.url, **topics),
            watch=DeploymentWatch(dict),
            faults=self.faults,
        )

        def read_metric(name, **labels):
            labels["deployment"] = "churn"
            return context.registry.get_sample_value(f"sluice_stream_{name}_total", labels)

        status = WorkerStatus(worker)
        arguments = (list_workers(context)[worker], context, status)
        thread = threading.Thread(target=supervise, args=arguments)
        thread.start()
        try:
            yield status, read_metric
        finally:
            context.stop.set()
            thread.join()


@pytest.fixture
def world(broker, tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        yield World(broker, tmp_path, ledger)


def label(request, value="1", **more):
    return {"request_id": request, "label": value, **more}


def test_labels_wait_for_the_ledger_and_bad_ones_are_rejected_once(world, broker):
    topics = {name: broker.create_topic(name) for name in ("labels", "rejected")}
    world.ledger.append_predictions([answered(one) for one in "abcd"])
    bad = [b"{", None, label("c", colour="red"), label("a", "0")]
    broker.produce(topics["labels"], [label("a"), label("a"), *bad, Record(label("b", 0), "key")])
    world.faults["before labels"] = 10**6
    with world.run("labels", **topics) as (status, _):
        eventually(lambda: status.report.code == "LedgerUnavailable")
        assert status.lag_records == 7
    assert broker.read(topics["rejected"]) == []

    world.faults.clear()
    with world.run("labels", **topics) as (_, read_metric):
        count = partial(read_metric, "outcomes", kind="label")
        expected = {"new": 2, "known": 1, "conflicting": 1, "rejected": 3}
        eventually(lambda: {one: count(result=one) for one in expected} == expected)
    broker.produce(topics["labels"], [label("d")])
    with world.run("labels", **topics) as (_, read_metric):
        eventually(lambda: read_metric("outcomes", kind="label", result="new"))
        assert read_metric("outcomes", kind="label", result="known") == 0

    rejected = sorted((one["offset"], one["code"]) for one in broker.read_json(topics["rejected"]))
    codes = ["NotJson", "Tombstone", "InvalidRecord", "ConflictingRecord"]
    assert rejected == list(enumerate(codes, 2))
    found = arm_outcomes(world.ledger, "churn", "churn-a", 0)
    assert (found.total, found.wrong) == (3, 1)


def test_a_bad_event_is_reported_in_the_status_without_a_rejected_topic(world, broker):
    topic = broker.create_topic("events")
    world.ledger.append_predictions([answered("a")])
    event = {"event_id": "e1", "request_id": "a", "name": "purchase", "value": 5}
    broker.produce(topic, [event | {"value": "secret"}, event])
    with world.run("events", events=topic) as (status, _):
        eventually(lambda: status.report.code == "RecordsSkipped")
    assert "offset 0 of partition 0 (InvalidRecord)" in status.report.message
    assert kpi_outcomes(world.ledger, "churn", "churn-a", "purchase", 0).total == 5


def test_each_prediction_is_published_once_across_failures_replicas_and_lost_offsets(world, broker):
    topic, written = broker.create_topic("log", 2), []

    def predict(count):
        new = [answered(f"r{len(written) + one}") for one in range(count)]
        written.extend(new)
        world.ledger.append_predictions([*new, answered(f"x{len(written)}", deployment="other")])

    def wait_for_all():
        eventually(lambda: len(broker.read(topic)) >= len(written), every=0.3)

    written.append(answered("r", "churn-b", mirrored=True, subject="ann"))
    world.ledger.append_predictions(written)
    predict(PAGE_ROWS)
    world.faults.update(["after checkpoint", "after page"])
    with ExitStack() as first:
        first.enter_context(world.run("log", log=topic))
        wait_for_all()
        with world.run("log", log=topic) as (second, _):
            predict(10)
            eventually(lambda: second.report.state == "Running")
            predict(10)
            first.close()
            predict(10)
            wait_for_all()
    world.settings = world.settings.model_copy(update={"stream_namespace": uuid.uuid4().hex})
    predict(10)
    with world.run("log", log=topic):
        wait_for_all()

    published = sorted(broker.read_json(topic), key=lambda one: one["sequence"])
    assert not +world.faults
    assert [one["request_id"] for one in published] == [one.request_id for one in written]
    names = {one.name for one in fields(written[0])} - {"subject", "row_subject"}
    assert published[0] == {"sequence": 1} | {name: getattr(written[0], name) for name in names}
