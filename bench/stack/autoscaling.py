"""Replicas follow the load on Seldon Core 2, and users are answered meanwhile.

`SLUICE_STACK_SELDON=2.6.0 python bench/stack/autoscaling.py [--quick]`

Needs what `seldon.py` needs. Where the cluster has no external metrics API,
`tests/support/metrics_api.py` stands in for prometheus-adapter. The model sleeps instead of
computing, so that a small node can hold several busy replicas.

A deployment that is serving gets `spec.autoscaling`; the load rises; a candidate gets half of it
and is withdrawn (not with `--quick`); the load falls. Writes build/bench/autoscaling-RELEASE.json;
exit 1 if a request fails.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[2] / "tests" / "support"))

import cloudpickle  # type: ignore[import-untyped]
import pandas as pd
import yaml
from eventually import eventually  # type: ignore[import-not-found]
from house import ROOT, version  # type: ignore[import-not-found]
from image_pod import STRICT, kubectl  # type: ignore[import-not-found]
from laptop_packages import CONTRACT, REGION  # type: ignore[import-not-found]
from metrics_api import API, PORT  # type: ignore[import-not-found]
from packages import TARGET, write_model  # type: ignore[import-not-found]
from sklearn.dummy import DummyClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from sluice_package.profile import profile_frame
from sluice_package.seal import seal
from stack import (  # type: ignore[import-not-found]
    NAMESPACE,
    OF_SELDON_V2,
    REAL_SELDON,
    Stack,
    kubeconfig_in,
    make_room,
    take_away,
)
from stack_packages import TRUTH, Shelf  # type: ignore[import-not-found]
from stack_training import BUCKET, Trainer  # type: ignore[import-not-found]
from stack_users import Plan, Users  # type: ignore[import-not-found]

NAME = "scaled"
MODEL_SECONDS = 0.15
MAX_REPLICAS = 3
SCALING = {"maxReplicas": MAX_REPLICAS, "targetInFlight": "0.24", "scaleDownDelay": "15s"}
URL = f"http://sluice-gateway/v2/models/{NAME}/infer"
FEW = Plan(model="few", url=URL, rate=1.0, unknown=0.0, rare=0.0, light=True)
CROWD = replace(FEW, model="crowd", rate=4.0)
"""With the few, three quarters of what one replica can answer, and more than three should."""
GROUP, VERSION = API.split("/")
API_SERVICE = f"{VERSION}.{GROUP}"


@dataclass(kw_only=True)
class Run:
    """The deployment, its users, and what was measured."""

    stack: Stack
    users: list[Users] = field(default_factory=list)
    departed: Counter[tuple[str, int]] = field(default_factory=Counter)
    """Answers of users who have left."""
    counted: Counter[tuple[str, int]] = field(default_factory=Counter)
    rows: list[dict[str, Any]] = field(default_factory=list)

    def apply(self, uri: str, **more: Any) -> None:
        """A candidate stays at half of the traffic."""
        steps = [{"setWeight": 50}, {"pause": {}}]
        strategy = {"type": "Canary", "ungated": True, "steps": steps}
        spec = {
            "model": {"uri": uri, "requirements": ["sluice"]},
            "strategy": strategy,
            "gates": [],
        }
        head = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
        self.stack.apply(head | {"metadata": {"name": NAME}, "spec": spec | more})

    def add_users(self, plan: Plan) -> None:
        """More load."""
        self.users.append(Users(stack=self.stack, plan=plan))
        self.users[-1].start()

    def remove_users(self) -> None:
        """Those who came last."""
        self.departed += self.users[-1].totals()
        self.users.pop().stop()

    def read_status(self) -> Any:
        """Of the ModelDeployment."""
        return self.stack.get("modeldeployment", NAME).get("status", {})

    def read_limit(self) -> str:
        """The reason of its condition `ScalingLimited`."""
        conditions = self.read_status()["conditions"]
        return next(str(one["reason"]) for one in conditions if one["type"] == "ScalingLimited")

    def count_replicas(self, role: str = "stable") -> int:
        """Of a revision on its own Server, by Seldon's word; 0 while some are not loaded."""
        name = self.read_status()[role]["name"]
        model = self.stack.get("model", name)
        ready = all(one["status"] == "True" for one in model["status"]["conditions"])
        return (
            int(model["status"]["replicas"]) if ready and model["spec"].get("server") == name else 0
        )

    def measure(self, stage: str, is_over: Callable[[], object]) -> None:
        """Wait for the end of a stage, and note what users saw since the last one."""
        began = time.monotonic()
        eventually(is_over, within=420, every=3.0)
        seconds = round(time.monotonic() - began)
        time.sleep(10)  # the longest that a user waits
        totals = sum((one.totals() for one in self.users), self.departed)
        seen, self.counted = totals - self.counted, totals
        failed = {f"{who} {status}": n for (who, status), n in seen.items() if status != 200}
        self.rows.append(
            {"stage": stage, "seconds": seconds, "requests": seen.total(), "failed": failed}
        )
        print(self.rows[-1], flush=True)


def main() -> int:
    """Measure, print, write."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="without a candidate")
    quick, release = parser.parse_args().quick, os.environ.get(REAL_SELDON, "double")
    has_adapter = bool(kubectl("get", "apiservice", API_SERVICE, "--ignore-not-found"))
    with tempfile.TemporaryDirectory(prefix="sluice-autoscaling-") as folder:
        run = Run(stack=Stack(kubeconfig=kubeconfig_in(Path(folder))))
        make_room()
        try:
            play(
                run,
                Trainer(stack=run.stack, folder=Path(folder)),
                has_adapter=has_adapter,
                quick=quick,
            )
        finally:
            take_away()
    claims = [
        {
            "claim": f"{row['stage']}: all {row['requests']} requests are answered",
            "holds": row["requests"] > 0 and not row["failed"],
        }
        for row in run.rows
    ]
    result = {"seldon": release, "real_adapter": has_adapter, "rows": run.rows, "claims": claims}
    target = ROOT / "build" / "bench" / f"autoscaling-{release}.json"
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(json.dumps(result, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


def play(run: Run, trainer: Trainer, *, has_adapter: bool, quick: bool) -> None:
    """All stages."""
    run.stack.install(
        "--set",
        "seldon.server.resources.requests.cpu=10m,seldon.server.agent.requests.cpu=10m,seldon.server.rclone.requests.cpu=10m",
    )
    for part in ("deployment/sluice-operator", "statefulset/sluice-prometheus", *OF_SELDON_V2):
        run.stack.await_rolled_out(part)
    kubectl("wait", "jobs", "--all", "-n", NAMESPACE, "--for=condition=Complete", "--timeout=5m")
    uri = upload_model(trainer)
    run.apply(uri)
    eventually(lambda: run.read_status().get("phase") == "Healthy", within=300, every=2.0)
    run.add_users(FEW)
    run.apply(uri, autoscaling=SCALING)
    run.measure("autoscaling is turned on", lambda: run.count_replicas() == 1)
    if not has_adapter:
        run.measure("no metrics API", lambda: run.read_limit() == "MetricUnavailable")
    with nullcontext() if has_adapter else serve_metrics(run.stack):
        run.add_users(CROWD)
        run.measure("the load rises", lambda: run.count_replicas() == MAX_REPLICAS)
        run.measure("the bound is reported", lambda: run.read_limit() == "MaxReplicasReached")
        if not quick:
            try_candidate(run, uri, trainer.copied(uri, "candidate"))
        run.remove_users()
        run.measure("the load falls", lambda: run.count_replicas() == 1)


def try_candidate(run: Run, stable: str, candidate: str) -> None:
    """It has all replicas when it gets traffic, and so has stable when it takes that back."""
    run.apply(candidate, autoscaling=SCALING)
    run.measure(
        "a candidate gets half", lambda: run.read_status()["traffic"].get("observedWeight") == 50
    )
    assert run.count_replicas("candidate") == MAX_REPLICAS
    run.apply(stable, autoscaling=SCALING)
    run.measure("it is withdrawn", lambda: not run.read_status().get("candidate"))
    assert run.count_replicas() == MAX_REPLICAS


def upload_model(trainer: Trainer) -> str:
    """URI of a package whose every call takes `MODEL_SECONDS`."""

    def wait(rows: pd.DataFrame) -> pd.DataFrame:
        time.sleep(MODEL_SECONDS)
        return rows

    folder = trainer.folder / NAME
    frame = pd.DataFrame({REGION: [*TRUTH] * 20, TARGET: [*TRUTH.values()] * 20})
    model = make_pipeline(FunctionTransformer(wait), DummyClassifier())
    write_model(folder, None)
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model.fit(frame[[REGION]], frame[TARGET])))
    profile, lineage = profile_frame(frame, CONTRACT.profiled), {"data": "sha256:00", "code": NAME}
    seal(
        folder,
        contract=CONTRACT,
        profile=profile,
        lineage=lineage,
        metrics={"accepted": True},
        card="# Slow\n",
    )
    Shelf(trainer=trainer).copy(folder, NAME)
    return f"s3://{BUCKET}/{NAME}"


@contextmanager
def serve_metrics(stack: Stack) -> Iterator[None]:
    """The stand-in, known to the API server as the external metrics API."""
    name = "metrics-api"
    values = yaml.safe_load((ROOT / "helm" / "prometheus" / "adapter.values.yaml").read_text())
    command = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout -".split()
    files = {
        "values.json": json.dumps(values),
        "tls.pem": subprocess.run(command, capture_output=True, text=True, check=True).stdout,
        "main.py": (ROOT / "tests" / "support" / "metrics_api.py").read_text(encoding="utf-8"),
    }
    container = {
        "name": name,
        "image": f"sluice-operator:{version()}",
        "command": ["python", "/config/main.py"],
        "securityContext": STRICT,
        "volumeMounts": [{"name": name, "mountPath": "/config"}],
    }
    pod = {
        "containers": [container],
        "volumes": [{"name": name, "secret": {"secretName": name}}],
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "terminationGracePeriodSeconds": 1,
    }
    head = {"apiVersion": "v1", "metadata": {"name": name, "labels": {"app": name}}}
    stack.apply(head | {"kind": "Secret", "stringData": files})
    stack.apply(head | {"kind": "Pod", "spec": pod})
    stack.apply(
        head | {"kind": "Service", "spec": {"selector": {"app": name}, "ports": [{"port": PORT}]}}
    )
    spec = {
        "group": GROUP,
        "version": VERSION,
        "service": {"namespace": NAMESPACE, "name": name, "port": PORT},
        "insecureSkipTLSVerify": True,
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
    }
    kind = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService"}
    stack.apply(kind | {"metadata": {"name": API_SERVICE}, "spec": spec})
    try:
        kubectl("wait", "apiservice", API_SERVICE, "--for=condition=Available", "--timeout=2m")
        yield
    finally:
        kubectl("delete", "apiservice", API_SERVICE)
        kubectl("delete", "pod,service,secret", name, "-n", NAMESPACE)


if __name__ == "__main__":
    sys.exit(main())
