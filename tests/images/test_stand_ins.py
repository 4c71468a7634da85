"""The charts run on the node with our images and with stand-ins for third-party images."""

import base64
import json
from datetime import datetime
from pathlib import Path

import pytest
from support.charts.helm import run
from support.eventually import eventually
from support.house import ROOT
from support.stack.image_pod import Container, KubectlError, Pod, kubectl

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def charts(namespace: str, version: str, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The namespace in which the charts are installed, until it is deleted."""
    kubeconfig = tmp_path_factory.mktemp("node") / "kubeconfig"
    kubeconfig.write_text(kubectl("config", "view", "--raw"))
    for chart, values in {
        "postgresql": "persistence.enabled=false",
        "object-store": f"persistence.enabled=false,buckets.image.tag={version}",
        "prometheus": "persistence.enabled=false",
        "ledger": "database.host=postgresql,database.existingSecret=postgresql-ledger",
        "mlflow": "database.host=postgresql,database.existingSecret=postgresql-mlflow,"
        "artifacts.endpoint=http://object-store:8333,artifacts.credentials.name=object-store",
    }.items():
        where = ("--namespace", namespace, "--kubeconfig", str(kubeconfig))
        wanted = ("--set", f"{values},fullnameOverride={chart}")
        run("install", chart, str(ROOT / "helm" / chart), *wanted, *where)
    return namespace


@pytest.mark.parametrize(
    "name",
    [
        *("statefulset/postgresql", "statefulset/object-store", "statefulset/prometheus"),
        *("deployment/ledger", "deployment/mlflow"),
    ],
)
def test_a_chart_becomes_ready(name: str, charts: str) -> None:
    kubectl("rollout", "status", name, "-n", charts, "--timeout=300s")


def test_the_ledger_is_ready_within_a_minute(charts: str, starts: dict[str, float]) -> None:
    kubectl("rollout", "status", "deployment/ledger", "-n", charts, "--timeout=300s")
    named = ("-l", "app.kubernetes.io/name=ledger", "-o", "json")
    pod = json.loads(kubectl("get", "pods", "-n", charts, *named))["items"][0]["status"]
    (ready,) = (one for one in pod["conditions"] if one["type"] == "Ready")
    since = datetime.fromisoformat(pod["containerStatuses"][0]["state"]["running"]["startedAt"])
    taken = datetime.fromisoformat(ready["lastTransitionTime"]) - since
    starts["ledger"] = taken.total_seconds()
    assert starts["ledger"] < 60


def test_databases_are_created(charts: str) -> None:
    kubectl("rollout", "status", "statefulset/postgresql", "-n", charts, "--timeout=240s")
    asked = "SELECT datname FROM pg_database ORDER BY 1"
    query = ("psql", "-U", "postgres", "-h", "/var/run/postgresql", "-Atc", asked)
    names = kubectl("exec", "-n", charts, "postgresql-0", "-c", "postgresql", "--", *query)
    assert {"ledger", "mlflow"} <= set(names.split())


def test_buckets_are_created_with_the_keys_and_hidden_without_them(charts: str) -> None:
    def made() -> bool:
        jobs = json.loads(kubectl("get", "jobs", "-n", charts, "-o", "json"))["items"]
        return [job["status"].get("succeeded") for job in jobs] == [1]

    eventually(made, within=240, every=1.0)
    pod = f"/api/v1/namespaces/{charts}/pods/object-store-0:8333/proxy"
    assert kubectl("get", "--raw", f"{pod}/status") == "{}"
    with pytest.raises(KubectlError, match="Forbidden"):
        kubectl("get", "--raw", f"{pod}/mlflow")


def test_prometheus_discovers_pods_through_the_api_server(charts: str) -> None:
    kubectl("rollout", "status", "statefulset/prometheus", "-n", charts, "--timeout=240s")
    pod = f"/api/v1/namespaces/{charts}/pods/prometheus-0:9090/proxy"

    def found() -> set[str]:
        told = json.loads(kubectl("get", "--raw", f"{pod}/api/v1/targets"))["data"]
        seen = [one["discoveredLabels"] for one in told["droppedTargets"] + told["activeTargets"]]
        return {labels["__meta_kubernetes_pod_name"] for labels in seen}

    assert eventually(lambda: "postgresql-0" in found(), within=120, every=1.0)


def test_the_components_image_trains_and_uses_s3_and_mlflow(charts: str, version: str) -> None:
    kubectl("rollout", "status", "deployment/mlflow", "-n", charts, "--timeout=300s")
    kubectl("wait", "--for=condition=Complete", "job", "--all", "-n", charts, "--timeout=240s")
    secret = json.loads(kubectl("get", "secret", "object-store", "-n", charts, "-o", "json"))
    keys = {name: base64.b64decode(value).decode() for name, value in secret["data"].items()}
    script = Path(__file__).with_name("scripts") / "use_libraries.py"
    main = Container(
        image=f"sluice-components:{version}",
        command=["python", "-c", script.read_text()],
        env={
            "AWS_ACCESS_KEY_ID": keys["accesskey"],
            "AWS_SECRET_ACCESS_KEY": keys["secretkey"],
            "AWS_ENDPOINT_URL": "http://object-store:8333",
            "AWS_REQUEST_CHECKSUM_CALCULATION": "when_required",
            "MLFLOW_DISABLE_TELEMETRY": "true",
            "MLFLOW_TRACKING_URI": "http://mlflow:5000",
        },
    )
    pod = Pod(namespace=charts, name="libraries", main=main)
    pod.start()
    (results,) = (line for line in pod.succeeds().splitlines() if line.startswith("{"))
    used = ("LGBMRegressor", "XGBRegressor", "parquet-snappy", "parquet-zstd", "avro", "excel")
    assert json.loads(results) == dict.fromkeys((*used, "mlflow"), True)
