"""`sluice up` judges candidates on the records of a topic, without any HTTP request."""

import json
import os
import signal
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import uuid4

import pandas as pd
import pytest
import yaml
from confluent_kafka import Producer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import Pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice.services.policy.deployment_file import build_default_gate, format_deployment
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.streams.local import LocalStreams
from sluice_operator.streams.watch import StreamIntervals, StreamWatch
from sluice_package.environment.store import name_interpreter
from sluice_package.package import ModelPackage
from support.eventually import eventually
from support.kafka.broker import PASSWORD, USERNAME, Broker
from support.local.packages import CONTRACT, REGION
from support.local.world import Laptop, children_of, is_alive, laptop_in, text_of
from support.models.environments import import_package
from support.models.packages import seal_loans, write_model
from support.serving.process import free_ports
from support.streams.home import StreamHome, create_stream

pytestmark = pytest.mark.timeout(900)
TRUTH = {"a": 0, "b": 1, "c": 1, "d": 0}
BATCH, BATCH_SECONDS, WITHIN = 400, 0.5, 240


def build_package(folder: Path, learned: dict[str, int]) -> Path:
    """A model that predicts what it has learned of each region, and fails on other regions."""
    model = Pipeline([("encode", OneHotEncoder()), ("estimator", LogisticRegression(C=100))])
    write_model(folder, model.fit(pd.DataFrame({REGION: list(learned)}), list(learned.values())))
    seal_loans(folder, CONTRACT)
    return folder


def build_default_policy(package: Path) -> dict[str, Any]:
    """The policy of `sluice rollout init`, without its minimum durations and its bake."""
    gate = build_default_gate(ModelPackage.open(package), has_labels=True)
    spec = yaml.safe_load(format_deployment("loans", package.as_uri(), gate))["spec"]
    for step in spec["strategy"]["steps"]:
        step.get("analysis", {}).pop("minDuration", None)
    return {"strategy": spec["strategy"], "gates": spec["gates"], "rollback": {"bake": "0s"}}


@dataclass
class Shop:
    """A deployment, and the application that writes its orders and their labels."""

    laptop: Laptop
    broker: Broker
    stream: dict[str, str]
    name: str = field(default_factory=lambda: f"loans-{uuid4().hex[:8]}")
    """Unique, because it names the consumer groups."""
    regions: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._producer = Producer(self.broker.settings)

    def apply(self, package: Path, **policy: Any) -> str:
        return self.laptop.apply(package, self.name, stream=self.stream, **policy)

    def until(self, check: Any) -> dict[str, Any]:
        return self.laptop.until(check, self.name, WITHIN)

    def order_until(self, check: Any) -> dict[str, Any]:
        """Write orders until the deployment's view meets a condition."""
        due = 0.0

        def order(view: dict[str, Any]) -> Any:
            nonlocal due
            if time.monotonic() >= due:
                due, first = time.monotonic() + BATCH_SECONDS, len(self.regions)
                self.regions += list(TRUTH) * (BATCH // len(TRUTH))
                numbers = range(first, len(self.regions))
                orders = ({"order": f"o{n}", REGION: self.regions[n]} for n in numbers)
                self.broker.produce(self.stream["input"], orders, self._producer)
            return check(view)

        return self.until(order)

    def label(self, first: int) -> None:
        numbers = range(first, len(self.regions))
        labels = ({"request_id": f"o{n}", "label": str(TRUTH[self.regions[n]])} for n in numbers)
        self.broker.produce(self.stream["labels"], labels, self._producer)

    def find_process(self) -> int | None:
        children = children_of(self.laptop.controller())
        commands = {pid: text_of(Path(f"/proc/{pid}/cmdline")) for pid in children}
        return next((pid for pid, words in commands.items() if "sluice_streams" in words), None)


def find_gate(view: dict[str, Any], name: str) -> dict[str, Any]:
    return next((gate for gate in view["gates"] if gate["name"] == name), {})


@pytest.fixture
def shop(broker: Broker, tmp_path: Path) -> Iterator[Shop]:
    stream = create_stream(broker) | {"labels": broker.create_topic("labels"), "idField": "order"}
    with laptop_in(tmp_path, in_process=True) as laptop:
        shop = Shop(laptop, broker, stream)
        yield shop
        process = shop.find_process()
    assert process is None or not is_alive(process)


def test_a_bad_candidate_is_rolled_back_and_a_better_one_is_promoted_on_late_labels(
    shop: Shop, tmp_path: Path
) -> None:
    canary = {"strategy": {"type": "Canary", "waitForQuality": False}}
    first = shop.apply(build_package(tmp_path / "first", TRUTH | {"c": 0}), **canary)
    shop.until(lambda view: view["phase"] == "Healthy" and view["stream"]["lagging"] is False)

    bad = shop.apply(build_package(tmp_path / "bad", {"a": 0, "b": 1}), **canary)
    shop.until(lambda view: view["weight"] == 1)
    view = shop.order_until(lambda view: view["phase"] == "RolledBack")
    assert (view["stable"], view["rejected"]) == (first, [bad])
    assert view["history"][-1]["cause"].startswith(("Gate errors", "Gate slo"))

    killed = shop.find_process()
    assert killed is not None
    os.kill(killed, signal.SIGKILL)
    eventually(lambda: shop.find_process() not in {None, killed}, WITHIN)

    package = build_package(tmp_path / "better", TRUTH)
    better = shop.apply(package, **build_default_policy(package))
    shop.until(lambda view: view["phase"] == "Shadowing")
    mirrored_from = len(shop.regions)
    view = shop.order_until(lambda view: find_gate(view, "rejections").get("samples", 0) >= 3000)
    assert (view["phase"], find_gate(view, "quality")["samples"]) == ("Shadowing", 0)
    shop.label(mirrored_from)
    view = shop.order_until(lambda view: view["phase"] in {"Healthy", "RolledBack"})
    assert (view["stable"], view["history"][-1]["outcome"]) == (better, "Promoted")
    assert find_gate(view, "quality")["verdict"] == "Safe"

    def read_results() -> list[str]:
        found = [one["request_id"] for one in shop.broker.read_json(shop.stream["output"])]
        return found if len(found) >= len(shop.regions) else []

    assert sorted(eventually(read_results, WITHIN, every=1)) == sorted(
        f"o{number}" for number in range(len(shop.regions))
    )
    shop.laptop.sluice("rollout", "replay", shop.name)
    assert "stream: " in shop.laptop.sluice("rollout", "get", shop.name)
    shown = json.loads(shop.laptop.sluice("rollout", "get", shop.name, "-o", "json"))["stream"]
    assert {"scorer", "recorder", "labels"} <= {one["name"] for one in shown["workers"]}


def test_records_wait_while_the_model_fails_its_self_check(
    broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def restart_with(source: str) -> None:
        laptop.sluice("down")
        library.write_text(source)
        broker.produce(stream["input"], [{"a": 1.0, "b": 10.0}])
        laptop.up()

    package, stream = import_package(tmp_path), create_stream(broker)
    monkeypatch.setenv("SLUICE_ENVIRONMENTS", str(tmp_path / "environments"))
    name_interpreter(ModelPackage.open(package), tmp_path / "origin")
    (library,) = tmp_path.glob("origin/lib/*/*/scalekit.py")
    original = library.read_text()
    with laptop_in(tmp_path, in_process=True) as laptop:
        shop = Shop(laptop, broker, stream)
        shop.apply(package, strategy={"type": "Immediate"})
        shop.until(lambda view: view["phase"] == "Healthy" and view["stream"]["lagging"] is False)
        restart_with(original.replace("+ 1 *", "+ 20 *"))
        shop.until(lambda view: view["phase"] != "Healthy" and "rows differently" in str(view))
        restart_with(original)
        eventually(lambda: len(broker.read_json(stream["output"])) >= 2, WITHIN, every=1)
    assert [one["prediction"] for one in broker.read_json(stream["output"])] == [11, 11]
    assert not broker.read_json(stream["rejected"])


def test_a_stream_lags_while_its_broker_password_or_topic_is_wrong(
    broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    password, namespace = tmp_path / "password", f"test-{uuid4().hex[:8]}"
    password.write_text("wrong")
    monkeypatch.setenv("SLUICE_KAFKA_USERNAME", USERNAME)
    monkeypatch.setenv("SLUICE_KAFKA_PASSWORD_FILE", str(password))
    stream = create_stream(broker) | {
        "brokers": f"kafka://{broker.find_listener('SASL_PLAINTEXT')}"
    }
    metadata = {"namespace": namespace, "name": "loans", "resourceVersion": "1"}
    body, store = {"metadata": metadata, "spec": {"stream": stream}}, ObjectCache()
    store.put(MODEL_DEPLOYMENT, body)

    def await_condition(reason: str, **changes: str) -> None:
        def has_reason() -> bool:
            watch.poll_due()
            (found,), _ = watch.describe(body)
            assert (found.status, found.reason) == (reason != "UpToDate", reason), found.message
            return True

        home.apply(stream | changes)
        eventually(has_reason, WITHIN, every=0.2)

    with (
        closing(StreamHome(tmp_path, namespace)) as home,
        closing(LocalStreams(tmp_path, "")) as runner,
    ):
        watch = StreamWatch(
            runner, store, StreamIntervals(active=0, idle=0, status=0), lambda _: None
        )
        await_condition("KafkaAuthentication")
        password.write_text(PASSWORD)
        await_condition("UnknownTopic", input="no-such-topic")
        await_condition("BrokerUnavailable", brokers=f"kafka://127.0.0.1:{free_ports(1)[0]}")
        await_condition("UpToDate")
