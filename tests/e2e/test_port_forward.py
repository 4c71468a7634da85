"""The port-forward contract on the node, in its own namespace. It needs no installation.

Run `make node-up parts`, then `.venv/bin/pytest tests/e2e/test_port_forward.py`.
"""

import json
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.kube import port_forward_contract as contract
from support.stack.image_pod import kubectl
from support.stack.installation import kubeconfig_in

NAMESPACE = "port-forward-contract"
SERVERS = (
    f"nc -ll -p {contract.NAME} -e hostname &"
    f" nc -ll -p {contract.NUMBERS} -e seq {contract.COUNT} &"
    f" nc -ll -p {contract.SLOW} -e sh -c 'sleep {contract.SLOW_SECONDS}; cat' &"
    f" nc -ll -p {contract.ECHO} -e cat"
)


class NodeSite:
    """A Service, a busybox Pod and two ServiceAccounts."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._numbers = folder, count()
        self._admin = kubeconfig_in(folder).read_text()
        spec = {"selector": contract.LABELS, "ports": contract.SERVICE_PORTS}
        self.service = self._create("Service", {"name": "forwarded"}, spec)
        for user, more in ((contract.MEMBER, ",pods/portforward"), (contract.VIEWER, "")):
            _run("create", "serviceaccount", user)
            _run("create", "role", user, "--verb=get,list,create", f"--resource=pods{more}")
            account = f"--serviceaccount={NAMESPACE}:{user}"
            _run("create", "rolebinding", user, f"--role={user}", account)
        self.start_pod()

    def kubeconfig(self, user: str, *, impersonated: bool = False) -> Path:
        """See `Site`."""
        file = self._folder / f"{user}-{impersonated}.kubeconfig"
        if not file.exists():
            document = yaml.safe_load(self._admin)
            (entry,) = document["users"]
            if impersonated:
                entry["user"]["as"] = f"system:serviceaccount:{NAMESPACE}:{user}"
            else:
                entry["user"] = {"token": _run("create", "token", user).strip()}
            file.write_text(json.dumps(document))
        return file

    def remove_pod(self) -> None:
        """See `Site`."""
        _run("delete", "pod", self.pod)

    def start_pod(self) -> None:
        """See `Site`."""
        self.pod = f"forwarded-{next(self._numbers)}"
        container = {
            "name": "servers",
            "image": "busybox:1.35",
            "imagePullPolicy": "Never",
            "command": ["sh", "-c", SERVERS],
            "ports": contract.CONTAINER_PORTS,
            "readinessProbe": {"tcpSocket": {"port": contract.NAME}, "initialDelaySeconds": 1},
        }
        spec = {
            "containers": [container],
            "serviceAccountName": contract.VIEWER,
            "terminationGracePeriodSeconds": 1,
        }
        self._create("Pod", {"name": self.pod, "labels": contract.LABELS}, spec)
        _run("wait", "--for=condition=Ready", f"pod/{self.pod}", "--timeout=100s")

    def _create(self, kind: str, metadata: dict[str, Any], spec: dict[str, Any]) -> Any:
        file = self._folder / "object.json"
        body = {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}
        file.write_text(json.dumps(body))
        return json.loads(_run("create", "-f", str(file), "-o", "json"))


def _run(*words: str) -> str:
    return kubectl(*words, "-n", NAMESPACE)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeSite]:
    kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found")
    kubectl("create", "namespace", NAMESPACE)
    try:
        yield NodeSite(tmp_path_factory.mktemp("node"))
    finally:
        kubectl("delete", "namespace", NAMESPACE, "--wait=false")


class TestNode(contract.PortForwardContract):
    """The contract on a real kubelet."""
