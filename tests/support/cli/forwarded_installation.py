"""An installation on the forwarding API server, with loopback servers behind its Services.

tests/charts/test_discovery.py checks that these objects match the rendered chart.
"""

import subprocess
import threading
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from sluice_kube.resources import DEPLOYMENT, POD, SERVICE, STATEFUL_SET, Object, name_of
from werkzeug.serving import WSGIRequestHandler, make_server

from support.cli.command_line import sluice
from support.kube.forwarding_api import ADMIN, ForwardingApi, build_pod
from support.ledger.service import token_of
from support.servers.object_store import KEY, SECRET

NAMESPACE = "shop"
SERVICES = {
    "sluice-ledger": ("ledger", 8080),
    "sluice-mlflow": ("mlflow", 5000),
    "sluice-object-store": ("object-store", 8333),
    "sluice-prometheus": ("prometheus", 9090),
    "sluice-gateway": ("seldon", 80),
    "ml-pipeline": ("kfp", 8888),
    "ml-pipeline-ui": ("kfp", 80),
}
"""The component and the port of each Service."""
ADDRESSES = {
    "MLFLOW_TRACKING_URI": "http://sluice-mlflow:5000",
    "AWS_ENDPOINT_URL": "http://sluice-object-store:8333",
    "SLUICE_LEDGER_URL": f"http://sluice-ledger.{NAMESPACE}:8080",
    "AWS_DEFAULT_REGION": "us-east-1",
}
HOLDERS = {
    "audit": "auditor",
    "erase": "privacy",
    "label": "business",
    "monitor": "monitor",
    "review": "reviewer",
    "serving": "serving",
    "training": "training",
}
"""The holders in `support.ledger.service` that have the scopes of the chart's tokens."""


def build_objects() -> Iterator[Object]:
    """Yield the objects of a standard installation that the commands read."""
    for name, (part, port) in SERVICES.items():
        ports = [{"port": port, "targetPort": "http"}]
        yield _build("Service", name, part, spec={"selector": {"app": name}, "ports": ports})
        yield _build_deployment(name, part, ports=[{"name": "http", "containerPort": 8000}])
    yield _build_deployment("sluice-operator", "operator", env=[])
    yield _build("ConfigMap", "sluice-pipeline", data=ADDRESSES)
    expected = {"expected": f"{NAMESPACE}/sluice-operator"}
    yield _build("ConfigMap", "sluice-gateway-config", data=expected)
    keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    yield _build("Secret", "sluice-pipeline", data=_encode(keys))
    tokens = {f"{role}-token": token_of(holder) for role, holder in HOLDERS.items()}
    yield _build("Secret", "sluice-ledger", data=_encode(tokens))


def build_gateway(*, replicas: int) -> Object:
    """Return the gateway's Deployment, with the labels of the chart."""
    template = {"metadata": {"labels": {"app.kubernetes.io/component": "gateway"}}}
    spec = {"replicas": replicas, "template": template}
    return _build("Deployment", "sluice-gateway", "seldon", spec=spec)


@dataclass(frozen=True, slots=True, kw_only=True)
class ForwardedInstallation:
    """The API server, and a user's terminal in a folder."""

    api: ForwardingApi
    folder: Path

    def install(self, objects: Any) -> None:
        """Store the objects, and give each workload a ready Pod with the same name."""
        self.api.add(objects, NAMESPACE)
        for kind in (DEPLOYMENT, STATEFUL_SET):
            for one in self.api.objects.list(kind, NAMESPACE):
                template = one["spec"]["template"]
                labels, containers = template["metadata"]["labels"], template["spec"]["containers"]
                self.api.add([build_pod(name_of(one), labels, containers)], NAMESPACE)

    def connect(self, service: str, url: str) -> None:
        """Put a loopback server behind a Service."""
        spec = self.api.objects.get(SERVICE, NAMESPACE, service)["spec"]
        selector = ",".join(f"{key}={value}" for key, value in spec["selector"].items())
        (pod,) = self.api.objects.list(POD, NAMESPACE, selector=selector)
        target = next(p["targetPort"] for p in spec["ports"] if p["port"] == SERVICES[service][1])
        ports = (port for one in pod["spec"]["containers"] for port in one.get("ports", ()))
        number = next(port["containerPort"] for port in ports if port["name"] == target)
        self.api.ports[name_of(pod), number] = urlsplit(url).port

    def run(
        self, line: str, user: str = ADMIN, **variables: str
    ) -> "subprocess.CompletedProcess[str]":
        """Run a command line whose words contain no spaces."""
        login = {"KUBECONFIG": str(self.api.write_kubeconfig(user))}
        return sluice(self.folder, *line.split(), **login | variables)


@contextmanager
def serve_wsgi(application: Any) -> Iterator[str]:
    """Run a WSGI application in a thread, and yield its URL."""
    server = make_server("127.0.0.1", 0, application, threaded=True, request_handler=_QuietHandler)
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()


class _QuietHandler(WSGIRequestHandler):
    def log(self, *_: Any) -> None:
        """Suppress logging."""


def _build(kind: str, name: str, part: str = "sluice", **fields: Any) -> Object:
    labels = {"app.kubernetes.io/part-of": "sluice", "app.kubernetes.io/name": part}
    version = "apps/v1" if kind == "Deployment" else "v1"
    metadata = {"name": name, "labels": labels}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def _build_deployment(name: str, part: str, **container: Any) -> Object:
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    return _build("Deployment", name, part, spec={"template": template})


def _encode(values: Mapping[str, str]) -> dict[str, str]:
    return {key: b64encode(text.encode()).decode() for key, text in values.items()}
