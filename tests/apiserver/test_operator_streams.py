"""The operator manages a stream's Deployment with the chart's PodTemplate and permissions.

No kubelet runs, so the tests create the Pod and serve its metrics. They run in this order.
"""

from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import DEPLOYMENT, MODEL_DEPLOYMENT, POD, SECRET
from sluice_operator.kube.rbac import build_stream_rules
from sluice_streams.settings import load_settings
from support.charts.helm import alone, named, rendered
from support.eventually import eventually
from support.kube.shared_plane import borrow_control_plane
from support.operator.stage import BETTER, GOOD, HOME, NAMESPACE, Stage, stage_on
from support.operator.statuses import condition, in_phase, on_trial
from support.operator.stream_process import StreamProcess

NAME, WORKLOAD = "fraud", "fraud-stream"
STREAM = {
    "brokers": "kafka://broker.invalid:9092",
    "secretName": "kafka-login",
    "input": "orders",
    "output": "scores",
    "rejected": "orders-rejected",
}
STEPS = [{"setWeight": 10}, {"pause": {}}, {"setWeight": 100}]
HELD: dict[str, Any] = {
    "strategy": {"type": "Canary", "ungated": True, "steps": STEPS},
    "gates": [],
}
VALUES = alone(
    "operator",
    f'settings.namespaces=["{NAMESPACE}"]',
    'settings.ledger="http://ledger.{namespace}.invalid:8080"',
    'ledgerToken.existingSecret="ledger-tokens"',
    "streams.egressPorts=[9092]",
)


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    with (
        borrow_control_plane() as plane,
        stage_on(plane, tmp_path_factory.mktemp("stage"), has_metrics=False) as stage,
    ):
        stage.start_operator()
        yield stage


@pytest.fixture(scope="module")
def process(stage: Stage) -> Iterator[StreamProcess]:
    """The process in a Pod that is created from the Deployment, under restricted Pod security."""
    label = "pod-security.kubernetes.io/enforce=restricted"
    assert stage.plane.kubectl("label", "namespace", NAMESPACE, label).returncode == 0
    pod, process = stage.get(DEPLOYMENT, WORKLOAD)["spec"]["template"], StreamProcess(epoch=0)
    pod["metadata"] |= {"name": "fraud-stream-0", "namespace": NAMESPACE}
    with process.serve() as port:
        pod["spec"]["containers"][0]["ports"][0]["containerPort"] = port
        created = stage.cluster.post(POD, {"apiVersion": "v1", "kind": "Pod", **pod})
        ready = [{"type": "Ready", "status": "True"}]
        status = {"phase": "Running", "podIP": "127.0.0.1", "conditions": ready}
        stage.cluster.replace_status(POD, {**created, "status": status})
        yield process
    stage.cluster.force_delete(POD, NAMESPACE, "fraud-stream-0")


def await_reason(stage: Stage, reason: str, text: str = "") -> dict[str, Any]:
    def has_reason(status: dict[str, Any]) -> bool:
        found = condition(status, "StreamLagging")
        return found.get("reason") == reason and text in found["message"]

    return stage.until(NAME, has_reason)


def test_a_namespace_without_streams_is_reported_and_still_serves_requests(stage: Stage) -> None:
    stage.apply(NAME, GOOD, **HELD, stream=STREAM)
    await_reason(stage, "NotRunning", "add it to `streams.namespaces`")
    stage.until(NAME, in_phase("Healthy"))


def test_the_deployment_is_built_from_the_template_of_the_chart(stage: Stage) -> None:
    objects = [one for one in rendered(VALUES, HOME) if one["metadata"]["name"].endswith("streams")]
    assert named(objects, "Role", "sluice-operator-streams")["rules"] == build_stream_rules()
    applied = stage.plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))
    assert applied.returncode == 0, applied.stderr
    workload = eventually(lambda: stage.get(DEPLOYMENT, WORKLOAD), within=60, every=0.1)
    (owner,) = workload["metadata"]["ownerReferences"]
    assert owner["uid"] == stage.get(MODEL_DEPLOYMENT, NAME)["metadata"]["uid"]
    pod = workload["spec"]["template"]
    selected = named(objects, "NetworkPolicy", "sluice-streams")["spec"]["podSelector"]
    assert selected["matchLabels"].items() <= pod["metadata"]["labels"].items()
    assert pod["metadata"]["annotations"] == {"sluice.dev/scrape": "metrics"}
    (container,) = pod["spec"]["containers"]
    assert container["image"].startswith("sluice-components:")
    assert container["envFrom"] == [{"secretRef": {"name": "kafka-login"}}]
    settings = load_settings({one["name"]: one["value"] for one in container["env"]})
    assert (settings.stream_namespace, settings.stream_deployment) == (NAMESPACE, NAME)
    assert settings.ledger == f"http://ledger.{NAMESPACE}.invalid:8080"


def test_neither_account_can_read_the_kafka_secret(stage: Stage) -> None:
    kubeconfig = stage.plane.kubeconfig_for_service_account(NAMESPACE, "sluice-streams")
    pod, operator = (KubernetesClient(login(one)) for one in (kubeconfig, stage.login))
    eventually(lambda: pod.allowed("get", MODEL_DEPLOYMENT, NAMESPACE))
    assert not pod.allowed("patch", MODEL_DEPLOYMENT, NAMESPACE)
    assert not any(one.allowed("get", SECRET, NAMESPACE) for one in (pod, operator))
    assert not operator.allowed("create", DEPLOYMENT, HOME)


def test_the_status_shows_the_lag_of_the_pods(stage: Stage, process: StreamProcess) -> None:
    await_reason(stage, "UpToDate")
    process.lag_records, process.lag_seconds = 1200, 90
    (worker,) = await_reason(stage, "Behind")["stream"]["workers"]
    assert (worker["name"], worker["lagRecords"], worker["lagSeconds"]) == ("scorer", 1200, 90)


def test_a_rollback_ends_when_the_scorer_confirms_it(stage: Stage, process: StreamProcess) -> None:
    stage.apply(NAME, BETTER, **HELD, stream=STREAM)
    status = stage.until(NAME, on_trial)
    stage.ask(NAME, "Abort", status["candidate"]["name"])
    eventually(lambda: stage.weights(NAME) == {status["stable"]["name"]: 100}, within=60)
    waiting = stage.until(NAME, lambda found: "not confirmed" in found["traffic"].get("error", ""))
    assert waiting["phase"] == "RollingBack"
    process.epoch = waiting["traffic"]["epoch"]
    stage.until(NAME, in_phase("RolledBack"))


def test_the_deployment_follows_the_spec_and_is_removed_with_it(stage: Stage) -> None:
    stage.apply(NAME, GOOD, **HELD, stream=STREAM | {"replicas": 3})
    eventually(lambda: stage.get(DEPLOYMENT, WORKLOAD)["spec"]["replicas"] == 3, within=60)
    stage.apply(NAME, GOOD, **HELD)
    status = stage.until(NAME, lambda found: not condition(found, "StreamLagging"))
    assert ("stream" in status, stage.get(DEPLOYMENT, WORKLOAD)) == (False, {})


def test_the_deployment_of_another_application_is_left_alone(stage: Stage) -> None:
    create = ("create", "deployment", WORKLOAD, "--image=other:1", "--namespace", NAMESPACE)
    assert stage.plane.kubectl(*create).returncode == 0
    before = stage.get(DEPLOYMENT, WORKLOAD)
    stage.apply(NAME, GOOD, **HELD, stream=STREAM)
    await_reason(stage, "NotRunning", "belongs to another application")
    stage.apply(NAME, GOOD, **HELD)
    stage.until(NAME, lambda found: not condition(found, "StreamLagging"))
    assert stage.get(DEPLOYMENT, WORKLOAD) == before
