"""A project whose raw data is in the stack's object store, and that is trained in Pods."""

import json
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
import httpx
import sluice
import yaml

from support.data.training_projects import tumour_rows, write_tumour_project
from support.eventually import eventually
from support.house import ROOT
from support.stack.image_pod import NODE, kubectl
from support.stack.installation import NAMESPACE, RUNS, SLUICE, Stack

COMMON, RARE = ("left", "right"), "both"
"""Sides of the body; versions that were trained on a part of the rows do not know the rare one."""
STORE = "sluice-object-store"
LEDGER = "sluice-ledger"
WEAK = ["symmetry", "fractal_dimension"]
RUNNER_ROLE = ROOT / "manifests" / "rbac" / "pipeline-runner.yaml"
BUCKET = "mlflow"
"""The release creates this bucket. The raw data is stored next to MLflow's."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trainer:
    """Trains versions of one model."""

    stack: Stack
    folder: Path
    store_secret: str = STORE

    def prepare(self) -> None:
        """Copy the raw data to the store, and let steps reach store and registry."""
        with self.store() as store:
            for name, part in _raw_tables().items():
                content = part.to_csv(index=False).encode()
                store.put_object(Bucket=BUCKET, Key=f"raw/{name}/tumours.csv", Body=content)
        self._keep_settings()

    def train(
        self,
        version: str,
        *,
        raw: str = "all",
        deploy: dict[str, Any] | None = None,
        **changes: Any,
    ) -> Any:
        """Return the result of `sluice train --pods`, whose pipeline may also deploy the model."""
        home = self.folder / version
        file = _write_project(home, **changes)
        settings: dict[str, Any] = {
            "namespace": RUNS,
            "base": f"s3://{BUCKET}/raw/{raw}",
            "tracking_uri": f"http://sluice-mlflow.{NAMESPACE}:5000",
            "steps": {
                step: {"cpu": "100m", "memory": "256Mi"} for step in ("train", "tune", "evaluate")
            },
        }
        if deploy is not None:
            (home / "deployment.yaml").write_text(yaml.safe_dump(deploy))
            settings["deploy"] = {"manifest": "deployment.yaml", "wait": "5m"}
        (home / "cluster.yaml").write_text(yaml.safe_dump(settings))
        command = [SLUICE, "train", "--pods", "-f", file, "--kubeconfig", self.stack.kubeconfig]
        options = ["--workspace", self.folder / "workspace", "-o", "json"]
        done = subprocess.run(
            [*command, *options], capture_output=True, text=True, check=False, cwd=home
        )
        assert done.returncode == 0, f"{done.stderr[-4000:]}\n{self.stack.pods()}"
        return json.loads(done.stdout)

    def train_in_job(self, version: str, *, raw: str = "all") -> Any:
        """Return the result of `sluice train -n` on a local file, with no cluster.yaml."""
        file = _write_project(self.folder / version)
        _raw_tables()[raw].to_csv(file.parent / "tumours.csv", index=False)
        done = self.stack.sluice("train", "-f", str(file), "-n", NAMESPACE, "-o", "json")
        assert done.returncode == 0, f"{done.stderr[-4000:]}\n{self.stack.pods()}"
        return json.loads(done.stdout)

    def train_from_python(self, version: str, *, raw: str = "all") -> str:
        """Return the version that `Client.train` registers for a project with a local file."""
        file = _write_project(self.folder / version)
        _raw_tables()[raw].to_csv(file.parent / "tumours.csv", index=False)
        client = sluice.Client(namespace=NAMESPACE, kubeconfig=self.stack.kubeconfig)
        run = client.train(file)
        assert run.metrics["roc_auc"] > run.baseline["roc_auc"]
        assert client.runs(run.name)["model"].iloc[0] == run.model.uri
        return run.model.uri

    def copied(self, uri: str, name: str) -> str:
        """Copy a version's package and return its URI: the same model as another revision."""
        source = uri
        if uri.startswith("models:"):
            found = {one["version"]: one["source"] for one in versions(uri.split("/")[1])}
            source = found[uri.rpartition("/")[2]]
        folder = source.removeprefix(f"s3://{BUCKET}/")
        with self.store() as store:
            pages = store.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=folder)
            for key in [one["Key"] for page in pages for one in page.get("Contents", ())]:
                target = f"copies/{name}{key.removeprefix(folder)}"
                store.copy({"Bucket": BUCKET, "Key": key}, BUCKET, target)
        return f"s3://{BUCKET}/copies/{name}"

    def _keep_settings(self) -> None:
        keys = self.stack.secret(self.store_secret)
        endpoint = f"http://{STORE}.{NAMESPACE}:8333"
        head = {"apiVersion": "v1", "metadata": {"name": "sluice-pipeline"}}
        secret = {
            "AWS_ACCESS_KEY_ID": keys["accesskey"],
            "AWS_SECRET_ACCESS_KEY": keys["secretkey"],
        }
        addresses = {
            "AWS_ENDPOINT_URL": endpoint,
            "MLFLOW_S3_ENDPOINT_URL": endpoint,
            "AWS_DEFAULT_REGION": "us-east-1",
            "SLUICE_LEDGER_URL": f"http://{LEDGER}.{NAMESPACE}:8080",
        }
        token = {"serving-token": self.stack.secret(LEDGER)["serving-token"]}
        self.stack.apply(
            head | {"kind": "Secret", "metadata": {"name": LEDGER}, "data": token}, RUNS
        )
        self.stack.apply(head | {"kind": "Secret", "data": secret}, RUNS)
        self.stack.apply(head | {"kind": "ConfigMap", "data": addresses}, RUNS)
        account = {"kind": "ServiceAccount", "metadata": {"name": "pipeline-runner"}}
        self.stack.apply({"apiVersion": "v1", **account}, RUNS)
        self.let_steps_deploy()

    def let_steps_deploy(self) -> None:
        """Grant `deploy` the permissions of the generated Role in the models' namespace."""
        role, binding = yaml.safe_load_all(RUNNER_ROLE.read_text())
        binding["subjects"] = [one | {"namespace": RUNS} for one in binding["subjects"]]
        for body in (role, binding):
            body["metadata"].pop("namespace")
            self.stack.apply(body)

    @contextmanager
    def store(self) -> Iterator[Any]:
        keys = self.stack.secret(self.store_secret)
        with forwarded(f"service/{STORE}", 8333, self.stack.namespace) as port:
            yield boto3.client(
                "s3",
                endpoint_url=f"http://127.0.0.1:{port}",
                aws_access_key_id=b64decode(keys["accesskey"]).decode(),
                aws_secret_access_key=b64decode(keys["secretkey"]).decode(),
                region_name="us-east-1",
            )


def _raw_tables() -> dict[str, Any]:
    rows = tumour_rows()
    rows["side"] = [(*COMMON, RARE)[number % 3] for number in range(len(rows))]
    return {"all": rows, "some": rows[rows["side"] != RARE]}


def _write_project(folder: Path, **changes: Any) -> Path:
    features = {"unseen": "refuse", "categorical": ["side"], **changes.pop("features", {})}
    schema = [
        *({"name": name, "type": "float", "minimum": 0} for name in numeric_names()),
        {"name": "side", "type": "string"},
        {"name": "benign", "type": "integer"},
    ]
    features.setdefault("numeric", numeric_names())
    return write_tumour_project(folder, **{"schema": schema, "features": features, **changes})


def numeric_names() -> list[str]:
    """The names of the measurement columns."""
    return [name for name in tumour_rows().columns if name not in {"side", "benign"}]


@contextmanager
def forwarded(what: str, port: int, namespace: str = NAMESPACE) -> Iterator[int]:
    """Forward a local port to a port in the cluster during the block."""
    log = ROOT / "build" / "e2e" / "forward.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("w+") as output:
        command = [NODE, "kubectl", "port-forward", "-n", namespace, what, f":{port}"]
        child = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT)
        try:
            said = eventually(lambda: log.read_text().partition("127.0.0.1:")[2], within=30)
            yield int(said.split()[0])
        finally:
            child.terminate()
            child.wait()


def versions(name: str, namespace: str = NAMESPACE) -> list[dict[str, Any]]:
    """The registered versions of a model, newest first."""
    found = ask_registry("model-versions/search", namespace, filter=f"name='{name}'")
    return list(found.get("model_versions", ()))


def read_aliases(name: str, namespace: str = NAMESPACE) -> dict[str, str]:
    """The version of each alias of a model."""
    model = ask_registry("registered-models/get", namespace, name=name)["registered_model"]
    return {one["alias"]: one["version"] for one in model.get("aliases", ())}


def register(name: str, source: str, namespace: str = NAMESPACE) -> str:
    """The number of a new version, for a package in the store."""
    if not versions(name, namespace):
        ask_registry("registered-models/create", namespace, {"name": name})
    made = ask_registry("model-versions/create", namespace, {"name": name, "source": source})
    return str(made["model_version"]["version"])


def ask_registry(path: str, namespace: str = NAMESPACE, body: Any = None, **query: str) -> Any:
    """Return MLflow's response. With a body, the request is a POST."""
    service = "sluice-mlflow"
    with forwarded(f"service/{service}", 5000, namespace) as port:
        answer = httpx.request(
            "POST" if body else "GET",
            f"http://127.0.0.1:{port}/api/2.0/mlflow/{path}",
            params=query,
            json=body,
            headers={"Host": f"{service}:5000"},  # MLflow accepts only its own host names
            timeout=30,
        )
    answer.raise_for_status()
    return answer.json()


def claim_folder(stack: Stack, claim: str, folder: Path) -> None:
    """A claim on a folder of this machine, which outlives it."""
    folder.mkdir(parents=True, exist_ok=True)
    folder.chmod(0o777)
    volume, size = f"{stack.namespace}-{claim}", {"storage": "1Gi"}
    kubectl("delete", "pv", volume, "--ignore-not-found")
    both = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    for kind, name, spec in (
        ("PersistentVolume", volume, {"capacity": size, "hostPath": {"path": str(folder)}}),
        ("PersistentVolumeClaim", claim, {"resources": {"requests": size}, "volumeName": volume}),
    ):
        head = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}
        stack.apply(head | {"spec": both | spec})


def left_behind() -> list[str]:
    """Pods of steps that are still there."""
    return kubectl("get", "pods", "-n", RUNS, "-o", "name").split()
