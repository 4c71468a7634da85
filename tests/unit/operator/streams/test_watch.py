"""The condition `StreamLagging`, the life cycle of a stream, and its part in a rollback."""

from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from itertools import count
from typing import Any

import pytest
from sluice_core.api.load import parse
from sluice_core.api.serving import Stream
from sluice_core.errors import SpecError
from sluice_core.types import DesiredTraffic, Outage, Routes, ServingStatus
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.interfaces import Clients
from sluice_operator.rollout.revision import build_revision
from sluice_operator.streams.combined import STILL_SCORING, add_stream
from sluice_operator.streams.watch import Replica, Replicas, StreamIntervals, StreamWatch
from support.admission.objects import deployment
from support.operator.stream_process import StreamProcess

KEY = ("shop", "churn")
STREAM = {"brokers": "kafka://a.invalid:9092", "input": "in", "output": "out", "rejected": "bad"}
STABLE_ONLY = Routes(weights={"churn-old": 100})


class World:
    """A watch, and the runner and serving engine that it uses."""

    def __init__(self, servers: ExitStack) -> None:
        self.process, self.servers = StreamProcess(), servers
        url = f"http://127.0.0.1:{servers.enter_context(self.process.serve())}"
        self.replicas: Replicas | SpecError = Replicas(running=(Replica(name="pod-0", url=url),))
        self.now, self.store, self._versions = 0.0, ObjectCache(), count(1)
        self.removed = []
        self.notified = []
        intervals = StreamIntervals(active=1, idle=1, status=30)
        self.watch = StreamWatch(
            self, self.store, intervals, self.notified.append, lambda: self.now
        )
        self.put({"stable": {"name": "churn-old"}}, stream=STREAM)

    def put(self, status: Object, **spec: Any) -> None:
        metadata = {"namespace": KEY[0], "name": KEY[1], "resourceVersion": next(self._versions)}
        self.body = deployment(**spec) | {"metadata": metadata, "status": status}
        self.spec = parse(deployment(**spec)).spec
        self.store.put(MODEL_DEPLOYMENT, self.body)

    def poll(self, seconds: float = 1):
        self.now += seconds
        self.watch.poll_due()
        return next(iter(self.watch.describe(self.body)[0]), None)

    def build_clients(self) -> Clients:
        clients = Clients(
            serving=self, evidence=EvidenceByMetric({}), clock=lambda: datetime.now(UTC)
        )
        return add_stream(self.watch, clients, self.body, self.spec)

    def ensure(self, body: Object, stream: Stream) -> Replicas:
        if isinstance(self.replicas, SpecError):
            raise self.replicas
        return self.replicas

    def remove(self, key) -> None:
        self.removed.append(key)

    def observe(self, name: str) -> ServingStatus:
        return ServingStatus(routes=STABLE_ONLY)

    def route(self, name: str, routing: DesiredTraffic) -> None:
        raise AssertionError("no test routes traffic")


@pytest.fixture
def world() -> Iterator[World]:
    with ExitStack() as servers:
        yield World(servers)


def summarize(condition) -> tuple[bool | None, str, str]:
    assert condition is not None
    return condition.status, condition.reason, condition.message


def test_changing_the_stream_creates_no_revision() -> None:
    specs = (parse(deployment(**fields)).spec for fields in ({}, {"stream": STREAM}))
    assert len({build_revision("churn", spec) for spec in specs}) == 1


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"lag_seconds": 60}, (False, "UpToDate", "no record has waited longer than 1m")),
        (
            {"lag_seconds": 95, "lag_records": 1200},
            (
                True,
                "Behind",
                "the scorer worker is 1m35s behind, with 1,200 records waiting; maxLag is 1m",
            ),
        ),
        (
            {"state": "Waiting", "code": "UnknownTopic", "message": "no topic in"},
            (True, "UnknownTopic", "the scorer worker is waiting: no topic in"),
        ),
        (
            {"code": "OffsetsRemoved", "message": "5 records expired"},
            (False, "UpToDate", "no record has waited longer than 1m; scorer: 5 records expired"),
        ),
    ],
)
def test_the_condition_follows_the_workers(world: World, changes: Object, expected: object) -> None:
    vars(world.process).update(changes)
    assert summarize(world.poll()) == expected


def test_a_process_that_never_starts_is_reported_after_a_minute(world: World) -> None:
    world.replicas = Replicas()
    assert summarize(world.poll())[:2] == (None, "Starting")
    assert summarize(world.poll(61))[:2] == (True, "NotRunning")


def test_a_dead_process_lags_and_its_last_lag_is_not_shown(world: World) -> None:
    world.poll()
    world.servers.close()
    status, reason, message = summarize(world.poll())
    assert (status, reason) == (True, "NotRunning")
    assert message.startswith("the stream process pod-0 does not respond")
    shown = world.watch.describe(world.body)[1]
    assert shown is not None
    assert (shown.replicas, shown.workers) == (0, ())


def test_a_process_that_cannot_be_started_lags(world: World) -> None:
    world.replicas = SpecError("streams are not enabled", code="StreamsNotEnabled")
    message = "cannot run the stream process: streams are not enabled"
    assert summarize(world.poll()) == (True, "NotRunning", message)


def test_a_change_of_the_lag_alone_updates_the_status_rarely(world: World) -> None:
    world.poll()
    world.process.lag_records = 5
    world.poll()
    assert world.notified == [KEY]
    world.poll(30)
    world.poll(30)
    assert world.notified == [KEY, KEY]


def test_a_new_leader_stops_the_process_of_a_removed_stream(world: World) -> None:
    world.put({"conditions": [{"type": "StreamLagging"}]})
    assert summarize(world.watch.describe(world.body)[0][0])[1] == "Stopping"
    assert (world.poll(), world.poll(), world.removed) == (None, None, [KEY])
    world.put({"conditions": [{"type": "StreamLagging"}]}, stream=STREAM)
    assert summarize(world.poll())[1] == "UpToDate"


def test_the_process_of_a_deleted_deployment_stops(world: World) -> None:
    world.poll()
    world.store.remove(MODEL_DEPLOYMENT, world.body)
    world.poll()
    world.poll()
    assert world.removed == [KEY]


def test_a_stable_model_that_rejects_every_record_has_an_outage(world: World) -> None:
    world.process.score("churn-old", ok=10_000)
    world.poll()
    world.process.score("churn-old", rejected=40)
    world.poll()
    assert world.build_clients().find_outage("churn-old") == Outage(total=40, rejected=40, failed=0)
    world.process.score("churn-old", ok=40)
    world.poll()
    assert world.build_clients().find_outage("churn-old") is None


@pytest.mark.parametrize("ending", ["confirms", "dies"])
def test_a_rollback_waits_only_for_a_live_scorer(world: World, ending: str) -> None:
    world.put({"phase": "RollingBack", "traffic": {"epoch": 2}}, stream=STREAM)
    assert world.build_clients().serving.observe("churn").routes is None, "not polled yet"
    world.poll()
    serving = world.build_clients().serving.observe("churn")
    assert (serving.routes, serving.error) == (None, STILL_SCORING)
    if ending == "confirms":
        world.process.epoch = 2
    else:
        world.servers.close()
    world.poll()
    assert world.build_clients().serving.observe("churn").routes == STABLE_ONLY
