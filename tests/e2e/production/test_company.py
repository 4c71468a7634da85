"""The Kubernetes backend among a company's own systems, under steady traffic.

All Pods run with an assigned user ID, and the packages come from the company's MLflow or the store.
"""

import json
import os
import pickle
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import numpy as np
import pandas as pd
import pytest
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.neural_network import MLPClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice_components.compile.stage import compile_model
from support.eventually import eventually
from support.gateway.users import describe_failures
from support.local.packages import COMMON, CONTRACT, REGION, UNHEARD
from support.models.packages import TARGET, write_model
from support.nodes.load import Load
from support.stack.backends import Served, install_cluster
from support.stack.company import (
    ASSIGNED_ID,
    assigning_ids,
    hosting_mlflow,
    lose_primary,
    start_standby,
)
from support.stack.flights import start_webhook
from support.stack.image_pod import kubectl
from support.stack.installation import NAMESPACE, SLUICE, Stack
from support.stack.metrics_adapter import serve_metrics
from support.stack.objects import list_objects
from support.stack.packages import TRUTH

pytestmark = pytest.mark.timeout(2400)
TOKEN, SPOOL_MIB, DRAINS = "first-token", 4, 20
VALUES = (
    "global.backend=Kubernetes,global.omitUserIds=true,global.ipv6=true",
    "seldon.gateway.replicas=2,ledger.replicas=2",
    f"seldon.server.spoolSize={SPOOL_MIB}Mi",
    *(f"{part}.resources.requests.cpu=50m" for part in ("ledger", "mlflow", "seldon.server")),
    "operator.secretUrls.existingSecret=mlflow-login",
    "operator.secretUrls.mlflowTokenKey=MLFLOW_TRACKING_TOKEN",
    "seldon.packages.mlflowSecret=mlflow-login",
)
ROWS = pd.DataFrame({REGION: [*TRUTH] * 40, TARGET: [*TRUTH.values()] * 40})
AT_ONCE = {"strategy": {"type": "Immediate", "ungated": True}, "gates": []}
SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.2"}
BURST, BATCH_ROWS = 60, 5_000
INLINE_ROWS = 128
"""The largest request that a compiled model computes in its event loop."""
OVERLOAD_SECONDS = 120
"""Longer than six timeouts of the liveness probe."""
CONNECT = "import socket, sys; socket.create_connection(('::1', int(sys.argv[1])))"


@pytest.fixture(scope="module")
def mlflow(kubeconfig, tmp_path_factory):
    stack, folder = Stack(kubeconfig=kubeconfig), tmp_path_factory.mktemp("company")
    with assigning_ids(stack, folder), hosting_mlflow(stack, folder, TOKEN) as server:
        yield server


@pytest.fixture(scope="module")
def cluster(mlflow, tmp_path_factory):
    urls = (f"{one}.mlflowUrl={mlflow.url}" for one in ("operator.settings", "seldon.packages"))
    secrets = {"mlflow-login": {"MLFLOW_TRACKING_TOKEN": TOKEN}}
    with install_cluster(tmp_path_factory.mktemp("site"), *VALUES, *urls, secrets=secrets) as one:
        yield one


@contextmanager
def serve(cluster, name, uri="", policy=AT_ONCE, **model) -> Iterator[Served]:
    with cluster.deployment(name, "Kubernetes") as served:
        served.apply(uri or cluster.shelf.lay(name), policy, **model)
        served.until_phase("Healthy")
        yield served


@contextmanager
def losing_nothing(served, record, region=COMMON) -> Iterator[Load]:
    cluster, users = served.cluster, served.create_users(region=region)
    load = Load(stack=cluster.stack, users=users, ledger=cluster.ledger, label=str(TRUTH[region]))
    with load.running():
        yield load
    record("load", figures := load.summarize())
    assert (figures["failures"], figures["lost labels"], figures["lost predictions"]) == ({}, 0, 0)


def await_cause(served, words, record):
    status = served.until(lambda s: words in json.dumps(s["conditions"]))
    assert TOKEN not in json.dumps(status)
    record(words, [one for one in status["conditions"] if words in one["message"]])


def build_canary(gate, **analysis):
    steps = [{"setWeight": 50}, {"analysis": {"gates": [gate["name"]], **analysis}}]
    strategy = {"type": "Canary", "steps": steps}
    return {"strategy": strategy, "gates": [gate], "rollback": {"bake": "0s"}}


def list_pods(**labels):
    pods = (one for one in list_objects("pods", NAMESPACE) if one["status"]["phase"] == "Running")
    return [
        one
        for one in pods
        if labels.items() <= one["metadata"]["labels"].items()
        and "deletionTimestamp" not in one["metadata"]
    ]


def list_servers(served):
    return [one["metadata"]["name"] for one in list_pods(**{"sluice.dev/deployment": served.name})]


def run_in(pod, *command):
    return kubectl("exec", "-n", NAMESPACE, pod, "--", *command)


def fit(estimator):
    encoder = make_column_transformer((OneHotEncoder(sparse_output=False), [REGION]))
    return make_pipeline(encoder, estimator).fit(ROWS[[REGION]], ROWS[TARGET])


def publish_compiled(cluster, name, *, is_heavy):
    """A heavy model takes a few milliseconds per call, and holds the event loop meanwhile."""
    model = fit(MLPClassifier([8], solver="lbfgs", random_state=0))
    if is_heavy:  # layers that pass their inputs on unchanged
        network, width, depth = model[-1], 1000, 4
        network.coefs_[1:1] = [np.eye(8, width), *[np.eye(width)] * depth, np.eye(width, 8)]
        network.intercepts_[1:1] = [*[np.zeros(width)] * (depth + 1), np.zeros(8)]
        network.n_layers_ += depth + 2
    folder = cluster.shelf.trainer.folder / name
    write_model(folder, model)
    assert compile_model(model, CONTRACT, ROWS[[REGION]], folder).reason is None
    return cluster.shelf.publish(folder, ROWS, name)


def test_every_pod_runs_with_its_assigned_id_and_listens_on_ipv6(cluster, record_property):
    with serve(cluster, "anywhere") as served, losing_nothing(served, record_property):
        for pod in list_pods():
            name, container = pod["metadata"]["name"], pod["spec"]["containers"][0]
            assert pod["spec"]["securityContext"]["runAsUser"] == ASSIGNED_ID
            assert not any(one["restartCount"] for one in pod["status"]["containerStatuses"]), name
            # MLflow follows the Pod's first address, which is IPv4 on the node
            is_ours = "sluice-" in container["image"] and container["name"] != "mlflow"
            for port in container.get("ports", ()) if is_ours else ():
                run_in(name, "python", "-c", CONNECT, str(port["containerPort"]))


def test_a_rollout_from_mlflow_behind_a_token(cluster, mlflow, tmp_path, record_property):
    def register(strength):
        (tmp_path / "model.pkl").write_bytes(pickle.dumps(fit(LogisticRegression(C=strength))))
        ROWS.to_csv(tmp_path / "rows.csv", index=False)
        options = f"--from model.pkl --data rows.csv --target {TARGET} --register regions"
        command = [SLUICE, "package", *options.split(), "--register-in", mlflow.url]
        environment = os.environ | {"MLFLOW_TRACKING_TOKEN": TOKEN}
        subprocess.run(command, cwd=tmp_path, env=environment, check=True)

    register(10)
    policy = build_canary(SLO)
    with (
        serve(cluster, "regions", "models:/regions@challenger", policy) as served,
        losing_nothing(served, record_property),
    ):
        mlflow.token = "next-token"
        await_cause(served, "401", record_property)
        mlflow.token, mlflow.cuts_downloads = TOKEN, True
        register(100)
        await_cause(served, "cannot download", record_property)
        served.until_phase("RolledBack")
        mlflow.cuts_downloads = False
        served.act("retry")
        served.until(lambda s: s["stable"]["uri"].endswith("/2"), within=480)


def test_a_failing_stable_reaches_the_receiver_each_time(cluster, record_property):
    def count_alerts(status):
        messages = map(json.loads, kubectl("logs", "-n", NAMESPACE, "webhook").splitlines())
        wanted = {"alertname": "SluiceRequestsFailing", "deployment": served.name}
        alerts = (one for message in messages for one in message["alerts"])
        return sum(wanted.items() <= a["labels"].items() and a["status"] == status for a in alerts)

    start_webhook(cluster.stack)
    with serve(cluster, "failing") as served, (users := served.create_users(2)).running():
        for region, status, count in (
            (UNHEARD, "firing", 1),
            (COMMON, "resolved", 1),
            (UNHEARD, "firing", 2),
        ):
            users.region, began = region, time.monotonic()
            eventually(lambda: count_alerts(status) == count, within=600, every=5.0)  # noqa: B023
            record_property(f"seconds until {status} {count}", round(time.monotonic() - began))


def test_a_compiled_model_scales_up_and_down(cluster, record_property):
    policy = AT_ONCE | {"autoscaling": {"maxReplicas": 2, "scaleDownDelay": "15s"}}
    uri = publish_compiled(cluster, "wide", is_heavy=True)
    with (
        serve(cluster, "scaling", uri, policy) as served,
        losing_nothing(served, record_property) as load,
    ):
        status = served.until(lambda s: s["ScalingLimited"]["reason"] == "MetricUnavailable")
        assert "prometheus-adapter" in status["ScalingLimited"]["message"]
        with serve_metrics(cluster.stack):
            load.users.rate = load.users.burst = BURST
            eventually(lambda: len(list_servers(served)) == 2, within=300, every=2.0)
            load.users.rate, load.users.burst = 5, 1
            eventually(lambda: len(list_servers(served)) == 1, within=300, every=2.0)


def test_a_candidate_that_is_slow_only_through_its_queue_is_rolled_back(cluster, record_property):
    gate = {"name": "latency", "metric": "LatencyExceedance", "threshold": "100ms"}
    policy = build_canary(gate, minDuration="20m")
    quick = publish_compiled(cluster, "quick", is_heavy=False)
    with (
        serve(cluster, "queued", quick, policy) as served,
        losing_nothing(served, record_property) as load,
    ):
        served.apply(publish_compiled(cluster, "heavy", is_heavy=True), policy)
        candidate = served.until_weight(50)["candidate"]["name"]
        load.await_successes()
        alone = [one.seconds for one in load.answers if one.revision == candidate]
        record_property("median seconds without a queue", float(np.median(alone)))
        assert np.median(alone) < 0.1
        assert served.read_status()["phase"] == "Progressing"
        load.users.rate, load.users.burst = BURST, 2 * BURST
        status = served.until_phase("RolledBack")
        assert "latency" in status["message"]
        record_property("message", status["message"])


def test_an_overloaded_compiled_model_sheds_requests_and_is_not_restarted(cluster, record_property):
    def send(rate, seconds):
        users.rate = rate
        with users.running():
            time.sleep(seconds)
        return users.take_answers()

    with serve(cluster, "overload", publish_compiled(cluster, "busy", is_heavy=True)) as served:
        (server,), users = list_servers(served), served.create_users()
        users.rows = INLINE_ROWS
        capacity = 1 / min(one.seconds for one in send(2, 5))
        answers = send(3 * capacity, OVERLOAD_SECONDS)
        failed = ("--field-selector", f"reason=Unhealthy,involvedObject.name={server}")
        events = kubectl("get", "events", "-n", NAMESPACE, *failed).splitlines()
        record_property("capacity per second", round(capacity))
        record_property("statuses", Counter(one.status for one in answers))
        record_property("failed probes", [one for one in events if "Startup" not in one][1:])
        (container,) = cluster.stack.get("pod", server)["status"]["containerStatuses"]
        assert (container["restartCount"], container["ready"]) == (0, True)
        assert any("still busy" in one.text for one in answers)
        eventually(lambda: not describe_failures(send(2, 5)))


def test_drains_lose_nothing(cluster, record_property):
    """One node cannot be drained, so each round evicts what one of two nodes would hold."""
    with serve(cluster, "drained", replicas=2) as served, losing_nothing(served, record_property):
        names = (
            "sluice-gateway",
            "sluice-ledger",
            f"model-{served.read_status()['stable']['name']}",
        )
        for _ in range(DRAINS):
            pods = sorted(list_pods(), key=lambda one: one["metadata"]["creationTimestamp"])
            oldest = [one["metadata"]["name"] for one in pods]
            for name in names:
                cluster.stack.evict(next(one for one in oldest if one.startswith(f"{name}-")))
            for name in names:
                cluster.stack.await_rolled_out(f"deployment/{name}")
        leaving = ("get", "pods", "-n", NAMESPACE, "-o", "jsonpath={..deletionTimestamp}")
        eventually(lambda: not kubectl(*leaving), within=300, every=2.0)


def test_a_full_spool_costs_no_request_and_counts_what_it_drops(cluster, record_property):
    def read_metric(name):
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/{server}:8082/proxy/metrics"
        lines = kubectl("get", "--raw", path).splitlines()
        return sum(float(one.split()[-1]) for one in lines if one.startswith(f"{name}{{"))

    def scale_ledger(replicas):
        kubectl("scale", "deployment/sluice-ledger", f"--replicas={replicas}", "-n", NAMESPACE)

    def count_stored():
        query = f"SELECT count(*) FROM prediction WHERE deployment LIKE '%{served.name}'"
        return int(cluster.stack.query_ledger(query)[0])

    with serve(cluster, "outage") as served, (users := served.create_users()).running():
        (server,), sent = list_servers(served), 0
        scale_ledger(0)
        try:
            while not read_metric("sluice_ledger_dropped_total"):
                path, body = f"/v2/models/{served.name}/infer", [{REGION: COMMON}] * BATCH_ROWS
                cluster.gateway.post(path, json={"instances": body}).raise_for_status()
                sent += BATCH_ROWS
            time.sleep(90)  # the kubelet measures volumes once a minute
            assert list_servers(served) == [server]
        finally:
            scale_ledger(2)
        cluster.stack.await_rolled_out("deployment/sluice-ledger")
        eventually(lambda: not read_metric("sluice_ledger_waiting"), within=180, every=2.0)
    answers, dropped = users.take_answers(), read_metric("sluice_ledger_dropped_total")
    record_property("requests, rows, dropped", (len(answers), sent + len(answers), dropped))
    assert not describe_failures(answers)
    eventually(lambda: count_stored() == sent + len(answers) - dropped, within=120, every=2.0)


def test_a_standby_is_promoted_during_a_rollout(cluster, record_property):
    """This test removes the bundled database, so it is the last."""
    gate = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "minSamples": 1500}
    steps = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}]
    steps += [{"mirror": {"percent": 0}}, {"setWeight": 50}]
    policy = build_canary(gate) | {"strategy": {"type": "Canary", "steps": steps}}
    stack, candidate = cluster.stack, cluster.shelf.lay("successor")
    start_standby(stack)
    with (
        serve(cluster, "failover", policy=policy) as served,
        losing_nothing(served, record_property),
        losing_nothing(served, record_property, "b"),
    ):
        served.apply(candidate, policy)
        served.until(lambda s: any(one.get("samples") for one in s.get("gates", ())))
        lose_primary(stack)
        await_cause(served, "read-only", record_property)
        stack.query_ledger("SELECT pg_promote()")
        served.until(lambda s: s["stable"]["uri"] == candidate, within=480)
