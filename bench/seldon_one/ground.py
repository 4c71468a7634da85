"""Seldon Core 1 and all around it on this machine: real traffic, real counts, the real operator.

An API server, an operator of Seldon, model servers behind executors (as processes), an Envoy
in the place of Istio, Prometheus, and Sluice's own operator. What the environment names is real,
the rest stands in (docs/seldon-contract.md).
"""

import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import AlreadyExistsError, ClusterError
from sluice_kube.login import login
from sluice_kube.resources import CRD, MODEL_DEPLOYMENT, Kind

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT / "tests"))

from envoy import get_envoy_path  # type: ignore[import-untyped]  # noqa: E402
from support.eventually import eventually  # type: ignore[import-not-found]  # noqa: E402
from support.kube.control_plane import ControlPlane, programs  # type: ignore[import-not-found]  # noqa: E402
from support.prometheus.server import PrometheusServer  # type: ignore[import-not-found]  # noqa: E402
from support.seldon_one.ingress import Ingress  # type: ignore[import-not-found]  # noqa: E402
from support.seldon_one.kubelet import Kubelet  # type: ignore[import-not-found]  # noqa: E402
from support.seldon_one.launch import METRICS_PATH  # type: ignore[import-not-found]  # noqa: E402
from support.seldon_one.world import double  # type: ignore[import-not-found]  # noqa: E402
from support.serving.process import free_ports  # type: ignore[import-not-found]  # noqa: E402

NAMESPACE = Kind(group="", version="v1", kind="Namespace", plural="namespaces", namespaced=False)
OURS = ROOT / "manifests" / "crd"
THEIRS = ROOT / "tests" / "support" / "crds"
START_SECONDS = 300.0
TURN_SECONDS = 0.1


class Scraper(PrometheusServer):  # type: ignore[misc]
    """A Prometheus that finds Pods in a file."""

    found: Path

    def is_scraping(self) -> bool:
        """There may be nobody yet."""
        return True

    def _config(self) -> dict[str, object]:
        files = [{"files": [str(self.found)], "refresh_interval": "1s"}]
        job = {"job_name": "executors", "metrics_path": METRICS_PATH, "file_sd_configs": files}
        pace = {"scrape_interval": "1s", "scrape_timeout": "1s"}
        return {"global": pace, "scrape_configs": [job]}


@dataclass(frozen=True, kw_only=True)
class Ground:
    """Everything runs."""

    cluster: KubernetesClient
    namespace: str
    pods: Kubelet
    url: str
    """Where users send their requests, without the name of the SeldonDeployment."""
    ledger: str
    kubeconfig: Path

    def apply(self, body: dict[str, Any]) -> None:
        """As a user does."""
        command = [programs() / "kubectl", "--kubeconfig", self.kubeconfig, "apply", "-f", "-"]
        text = json.dumps(body)
        subprocess.run(command, input=text, text=True, check=True, stdout=subprocess.DEVNULL)

    def status(self, name: str) -> dict[str, Any]:
        """What the operator says of a ModelDeployment."""
        body = self.cluster.get(MODEL_DEPLOYMENT, self.namespace, name)
        return dict((body or {}).get("status") or {})


@contextmanager
def ground(folder: Path, namespace: str) -> Iterator[Ground]:
    """Start everything, and end it."""
    with ExitStack() as stack:
        kubeconfig = Path(os.environ.get("SELDON_V1_KUBECONFIG") or _plane(stack, folder))
        cluster = KubernetesClient(login(kubeconfig))
        _install(cluster, OURS)
        metadata = {"name": namespace}
        cluster.create(NAMESPACE, {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        if "SELDON_V1_KUBECONFIG" not in os.environ:
            stack.enter_context(double(cluster, every=0.2))
        ledger = f"sqlite:///{folder / 'ledger.db'}"
        (folder / "pods").mkdir()
        pods = Kubelet(cluster, namespace, folder / "pods", {"SLUICE_LEDGER": ledger})
        pods.start()
        stack.callback(pods.stop)
        url = _ingress(stack, folder, cluster, pods)
        settings = {
            "KUBECONFIG": str(kubeconfig),
            "NAMESPACES": namespace,
            "LEASE_NAMESPACE": namespace,
            "PROMETHEUS_URL": _prometheus(stack, folder / "prometheus", pods.targets),
            "LEDGER": ledger,
        }
        _operate(stack, folder, settings)
        yield Ground(
            cluster=cluster,
            namespace=namespace,
            pods=pods,
            url=url,
            ledger=ledger,
            kubeconfig=kubeconfig,
        )


def _prometheus(stack: ExitStack, folder: Path, targets: Path) -> str:
    folder.mkdir()
    server = Scraper(folder=folder, interval="1s")
    server.found = targets
    server.start()
    stack.callback(server.stop)
    return str(server.url)


def _plane(stack: ExitStack, folder: Path) -> Path:
    (folder / "plane").mkdir()
    plane = ControlPlane.start(folder / "plane")
    stack.callback(plane.stop)
    _install(KubernetesClient(login(plane.kubeconfig)), THEIRS)
    return Path(plane.kubeconfig)


def _install(cluster: KubernetesClient, folder: Path) -> None:
    """Kinds that are there already stay."""
    for file in sorted(folder.glob("*.yaml")):
        body = yaml.safe_load(file.read_text())
        with suppress(AlreadyExistsError):
            cluster.create(CRD, body)
        eventually(lambda body=body: _is_served(cluster, body), START_SECONDS)


def _is_served(cluster: KubernetesClient, body: dict[str, Any]) -> bool:
    spec = body["spec"]
    kind = Kind(
        group=spec["group"],
        version=spec["versions"][0]["name"],
        kind=spec["names"]["kind"],
        plural=spec["names"]["plural"],
    )
    with suppress(ClusterError):
        cluster.list(kind)
        return True
    return False


def _ingress(stack: ExitStack, folder: Path, cluster: KubernetesClient, pods: Kubelet) -> str:
    data, admin = free_ports(2)
    ingress = Ingress(
        folder / "ingress", str(get_envoy_path()), ("127.0.0.1", data), ("127.0.0.1", admin)
    )
    over = threading.Event()

    def follow() -> None:
        while not over.wait(TURN_SECONDS):
            with suppress(ClusterError):
                ingress.turn(cluster, pods.endpoints)

    thread = threading.Thread(target=follow, daemon=True)
    thread.start()
    stack.callback(ingress.process.close, grace_seconds=0)
    stack.callback(thread.join)
    stack.callback(over.set)
    return f"http://127.0.0.1:{data}"


def _operate(stack: ExitStack, folder: Path, settings: dict[str, str]) -> None:
    """Sluice's own operator, quick to look and heard by nobody."""
    quick = {"POLL_SECONDS": "1", "LOG_FORMAT": "text"}
    hidden = {"BIND": "127.0.0.1", "HEALTH_PORT": "0", "METRICS_PORT": "0"}
    command = [sys.executable, "-m", "sluice_operator.controller"]
    environment = os.environ | {
        f"SLUICE_{name}": value for name, value in {**settings, **quick, **hidden}.items()
    }
    with (folder / "operator.log").open("wb") as log:
        process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)

    def end() -> None:
        process.terminate()
        process.wait(60)

    stack.callback(end)
