"""The example of docs/operations/replicas.md with CloudNativePG, under load and with faults.

A single node cannot be drained, because its Pods could not be rescheduled. Instead, one Pod of each
component is evicted at the same time, as a drain of their node would do.
"""

import json
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

import pytest
import yaml
from support.eventually import eventually
from support.gateway.users import HEAD, Users, describe_failures, install_stack, upload_model
from support.house import ROOT, version
from support.local.packages import COMMON, asking
from support.stack.add_ons import BASE, build_image, find_source
from support.stack.image_pod import Container, KubectlError, Pod, kubectl
from support.stack.installation import NAMESPACE, Stack, make_room
from support.stack.rollout import Deployment
from support.stack.training import Trainer, ask_registry

NAME = "drained"
RATE = 10.0
CALM_SECONDS = 5
EXAMPLES = ROOT / "examples" / "production" / "replicas"
VALUES = (EXAMPLES / "values.yaml", EXAMPLES / "cloudnative-pg.values.yaml")
PARTS = ("operator", "ledger", "mlflow")
DATABASES = ("ledger-database", "mlflow-database")
SHARE = "50m"
"""The CPU request of each Pod, so that all fit on two cores and none starves."""
SMALL = tuple(f"{part}.resources.requests.cpu={SHARE}" for part in PARTS)
CLUSTER = "clusters.postgresql.cnpg.io"
OPERATOR_IMAGE = "docker.io/library/cloudnative-pg:1"
CALL = """
import time, urllib.request
while True:
    for name, url in (
        ("ledger", "http://sluice-ledger:8080/readyz"),
        ("mlflow", "http://sluice-mlflow:5000/api/2.0/mlflow/registered-models/search"),
    ):
        try:
            print(name, urllib.request.urlopen(url, timeout=20).status, flush=True)
        except OSError as failed:
            print(name, failed, flush=True)
    time.sleep(0.25)
"""
"""Each call uses its own connection and is not retried."""
pytestmark = pytest.mark.timeout(1200)


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    stack: Stack
    users: Users
    caller: Pod


@pytest.fixture(scope="module")
def cloudnative_pg(kubeconfig, tmp_path_factory) -> Iterator[None]:
    """Install CloudNativePG from its own manifest, with locally built images."""
    folder = tmp_path_factory.mktemp("images")
    copy = "COPY cloudnative-pg /operator/manager_amd64\nRUN ln -s operator/manager_amd64 /manager"
    build_image(OPERATOR_IMAGE, folder / "operator", f"FROM {BASE}\n{copy}", "cloudnative-pg")
    user = "USER 0\nRUN /usr/sbin/usermod --uid 26 postgres\nUSER 26"
    clusters = yaml.safe_load_all((EXAMPLES / "cloudnative-pg.yaml").read_text())
    (image,) = {one["spec"]["imageName"] for one in clusters}
    build_image(image, folder / "database", f"FROM postgres:15.14-bookworm\n{user}")
    source = find_source("github.com/cloudnative-pg/cloudnative-pg")
    release = source / "releases" / f"cnpg-{source.name.rpartition('@v')[2]}.yaml"
    objects = list(yaml.load_all(release.read_text(), yaml.CSafeLoader))
    (deployment,) = (one for one in objects if one["kind"] == "Deployment")
    (manager,) = deployment["spec"]["template"]["spec"]["containers"]
    resources = {"requests": {"cpu": SHARE}}
    manager |= {"image": OPERATOR_IMAGE, "imagePullPolicy": "Never", "resources": resources}
    (variable,) = (one for one in manager["env"] if one["name"] == "OPERATOR_IMAGE_NAME")
    variable["value"] = OPERATOR_IMAGE
    text = "\n".join(map(json.dumps, objects))
    kubectl("apply", "--server-side", "-f", "-", stdin=text)
    kubectl("rollout", "status", "deployment", "-n", "cnpg-system", "--timeout=3m")
    yield
    kubectl("delete", CLUSTER, "--all", "-n", NAMESPACE)
    Stack(kubeconfig=kubeconfig).kill("-l cnpg.io/cluster")  # they would wait for their clients
    kubectl("delete", "-f", "-", stdin=text)


@pytest.fixture(scope="module")
def site(kubeconfig, cloudnative_pg, tmp_path_factory) -> Iterator[Site]:
    stack = Stack(kubeconfig=kubeconfig)
    make_room()
    eventually(create_databases, within=60, every=1.0)
    await_databases(stack)
    with install_stack(stack, *SMALL, files=VALUES) as client:
        await_parts(stack)
        trainer = Trainer(stack=stack, folder=tmp_path_factory.mktemp("models"))
        uri = upload_model(trainer, NAME)
        model = {"uri": uri, "requirements": ["sluice"], "replicas": 2}
        spec = {"model": model, "strategy": {"type": "Immediate"}}
        spec["backend"] = {"isolation": "Shared"}  # these tests restart the chart's Server
        stack.apply(HEAD | {"metadata": {"name": NAME}, "spec": spec})
        Deployment(stack=stack, name=NAME).await_phase("Healthy", uri)
        path = f"/v2/models/{NAME}/infer"
        eventually(lambda: client.post(path, json=asking(COMMON)).is_success, 60, 0.5)
        program = Container(image=f"sluice-operator:{version()}", command=("python", "-c", CALL))
        caller = Pod(namespace=NAMESPACE, name="caller", main=program)
        caller.start()
        eventually(lambda: "mlflow 200" in caller.tail(), within=120, every=1.0)
        users = Users(client=client, deployment=NAME, rate=RATE)
        yield Site(stack=stack, users=users, caller=caller)
    kubectl("delete", "pod,configmap", caller.name, "-n", NAMESPACE, "--wait=false")
    kubectl("delete", "modeldeployment", NAME, "-n", NAMESPACE)


def create_databases() -> str:
    """Create the databases, which fails until the operator's webhook is reachable."""
    clusters = list(yaml.safe_load_all((EXAMPLES / "cloudnative-pg.yaml").read_text()))
    for one in clusters:
        one["spec"]["resources"]["requests"]["cpu"] = SHARE
    with suppress(KubectlError):
        return kubectl("apply", "-n", NAMESPACE, "-f", "-", stdin=yaml.safe_dump_all(clusters))
    return ""


def await_databases(stack: Stack) -> None:
    def is_whole(name: str) -> bool:
        status = stack.get(CLUSTER, name).get("status", {})
        assert status.get("readyInstances") == 3, f"{status.get('phase')}\n{stack.pods()}"
        return status["phase"] == "Cluster in healthy state"

    eventually(lambda: all(map(is_whole, DATABASES)), within=420, every=2.0)


def await_parts(stack: Stack) -> None:
    """Wait until all replicas are back and the old Pods are gone."""
    for part in (*PARTS, "gateway"):
        stack.await_rolled_out(f"deployment/sluice-{part}")
    leaving = ("get", "pods", "-n", NAMESPACE, "-o", "jsonpath={..deletionTimestamp}")
    eventually(lambda: not kubectl(*leaving), within=300, every=2.0)
    stack.await_rolled_out("statefulset/sluice")
    await_databases(stack)


def find_primary(stack: Stack, database: str) -> str:
    return stack.get(CLUSTER, database)["status"]["currentPrimary"]


def find_standby(stack: Stack, database: str) -> str:
    status = stack.get(CLUSTER, database)["status"]
    return min(set(status["instanceNames"]) - {status["currentPrimary"]})


def find_loaded_server() -> str:
    """Find a Pod that has served requests."""
    for name in ("sluice-0", "sluice-1", "sluice-2"):
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/{name}:8082/proxy/metrics"
        lines = kubectl("get", "--raw", path).splitlines()
        counts = (line for line in lines if line.startswith("sluice_requests_total"))
        if sum(float(line.split()[-1]) for line in counts) > RATE:
            return name
    raise AssertionError("no model server has answered")


def evict_one_of_each(stack: Stack) -> None:
    pods = kubectl("get", "pods", "-n", NAMESPACE, "-o", "jsonpath={.items[*].metadata.name}")
    ours = [
        next(pod for pod in pods.split() if pod.startswith(f"sluice-{part}-"))
        for part in (*PARTS, "gateway")
    ]
    for name in (*ours, find_loaded_server(), *(find_standby(stack, one) for one in DATABASES)):
        stack.evict(name)


@contextmanager
def losing_nothing(site: Site, record, *staying: str) -> Iterator[None]:
    """Assert that requests are served and recorded meanwhile, and the given services stay up."""
    before = Counter(site.caller.log().splitlines())
    with site.users.running():
        time.sleep(CALM_SECONDS)
        yield
        await_parts(site.stack)
        time.sleep(CALM_SECONDS)
    answers, calls = site.users.take_answers(), Counter(site.caller.log().splitlines()) - before
    answered = {json.loads(one.text)["id"] for one in answers if one.status == 200}
    primary, query = find_primary(site.stack, DATABASES[0]), "SELECT request_id FROM prediction"
    find_lost = lambda: answered - set(site.stack.query_ledger(query, primary))  # noqa: E731
    with suppress(AssertionError):
        eventually(lambda: not find_lost(), within=90, every=2.0)
    record("requests", len(answers))
    record("failed", describe_failures(answers))
    record("slowest, seconds", round(max(one.seconds for one in answers), 1))
    record("lost predictions", lost := len(find_lost()))
    record("calls", dict(calls))
    assert (len(answered), lost) == (len(answers), 0), describe_failures(answers)
    assert "mlflow timed out" not in calls, "it waits for a database that is gone"
    for name in staying:
        assert {call for call in calls if call.startswith(name)} == {f"{name} 200"}


def test_a_drain_loses_no_request_and_no_prediction(site, record_property):
    with losing_nothing(site, record_property, "ledger", "mlflow"):
        evict_one_of_each(site.stack)


def test_draining_the_node_with_the_primaries_loses_nothing(site, record_property):
    """In a drain, CloudNativePG first promotes standbys through the field that is set here."""
    stack = site.stack
    with losing_nothing(site, record_property):
        successors = {name: find_standby(stack, name) for name in DATABASES}
        for name, successor in successors.items():
            patch = ("--subresource=status", "--type=merge", "--patch")
            status = {"targetPrimary": successor, "phase": "Switchover in progress"}
            kubectl("patch", CLUSTER, name, "-n", NAMESPACE, *patch, json.dumps({"status": status}))
        eventually(lambda: {n: find_primary(stack, n) for n in DATABASES} == successors, 180, 1.0)
        await_databases(stack)
        evict_one_of_each(stack)


def test_the_failure_of_both_primaries_loses_nothing(site, record_property):
    stack = site.stack
    ask_registry("registered-models/create", body={"name": "before"})
    with losing_nothing(site, record_property):
        lost = {find_primary(stack, name) for name in DATABASES}
        stack.kill(" ".join(lost))
        eventually(lambda: not lost & {find_primary(stack, n) for n in DATABASES}, 180, 1.0)
    ask_registry("registered-models/create", body={"name": "after"})
    found = ask_registry("registered-models/search")["registered_models"]
    assert {one["name"] for one in found} == {"before", "after"}


def test_an_upgrade_loses_nothing(site, record_property):
    """All MLflow Pods stop before the new ones start."""
    replaced = (f"{part}.pod.annotations.release=next" for part in PARTS)
    with losing_nothing(site, record_property, "ledger"):
        install_stack(site.stack, *SMALL, *replaced, files=VALUES).close()
