"""Pods of our images on the node, with the strictest settings that a cluster may require."""

import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from support.eventually import eventually
from support.house import ROOT
from support.kube.control_plane import GO_VARIABLES

NODE = ROOT / "tools" / "node" / "node"
STRICT = {
    "allowPrivilegeEscalation": False,
    "readOnlyRootFilesystem": True,
    "capabilities": {"drop": ["ALL"]},
}
Object = dict[str, Any]
POST = """
import sys, urllib.request
url, body = sys.argv[1:]
asked = urllib.request.Request(url, body.encode(), {"Content-Type": "application/json"})
print(urllib.request.urlopen(asked).read().decode())
"""
CONNECT = """
import socket, sys
for address in sys.argv[1:]:
    host, port = address.split(":")
    with socket.socket() as probe:
        probe.settimeout(2)
        if probe.connect_ex((host, int(port))) == 0:
            print(address)
"""


class KubectlError(Exception):
    """kubectl failed. The message is kubectl's own."""


def kubectl(*arguments: str, stdin: str = "") -> str:
    """What kubectl prints as the administrator of the node."""
    command, env = [NODE, "kubectl", *arguments], os.environ | GO_VARIABLES
    done = subprocess.run(
        command, input=stdin, env=env, capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        raise KubectlError(f"kubectl {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    """One container of a pod."""

    image: str
    command: Sequence[str] = ()
    args: Sequence[str] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    mounts: Mapping[str, str] = field(default_factory=dict)
    """Maps folders in the container to volumes. /tmp is always mounted."""

    def object(self, name: str) -> Object:
        """The container's entry in a pod spec."""
        mounts = {"/tmp": "tmp", **self.mounts}
        return {
            "name": name,
            "image": self.image,
            "imagePullPolicy": "Never",
            "securityContext": STRICT,
            "env": [{"name": key, "value": value} for key, value in self.env.items()],
            "volumeMounts": [{"mountPath": at, "name": of} for at, of in mounts.items()],
            **({"command": list(self.command)} if self.command else {}),
            **({"args": list(self.args)} if self.args else {}),
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """One pod; its `main` container runs once `before` has ended."""

    namespace: str
    name: str
    main: Container
    before: Container | None = None
    files: Mapping[str, str] = field(default_factory=dict)
    """Contents of the volume `files`, by path. The volumes `tmp` and `work` start empty."""
    labels: Mapping[str, str] = field(default_factory=dict)

    def start(self) -> None:
        """Create it, with a ConfigMap of its files."""
        metadata = {"name": self.name, "namespace": self.namespace, "labels": dict(self.labels)}
        head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
        data = {_to_key(path): text for path, text in self.files.items()}
        items = [head | {"data": data}, self._object(metadata)]
        kubectl("create", "-f", "-", stdin=json.dumps(listed(items)))

    def _object(self, metadata: Object) -> Object:
        volumes = [{"name": name, "emptyDir": {}} for name in ("tmp", "work")]
        before = [self.before.object("before")] if self.before else []
        paths = [{"key": _to_key(path), "path": path} for path in self.files]
        files = {"name": "files", "configMap": {"name": self.name, "items": paths}}
        spec = {
            "restartPolicy": "Never",
            "securityContext": {
                "runAsNonRoot": True,
                "fsGroup": 65532,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "terminationGracePeriodSeconds": 5,
            "initContainers": before,
            "containers": [self.main.object("main")],
            "volumes": [*volumes, files],
        }
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}

    def log(self, container: str = "main") -> str:
        """What a container has printed so far."""
        return kubectl("logs", "-n", self.namespace, self.name, "-c", container)

    def tail(self) -> str:
        """The end of its log, or why there is none."""
        try:
            return self.log()[-2000:]
        except KubectlError as error:
            return str(error)

    def phase(self) -> str:
        """Pending, Running, Succeeded or Failed."""
        got = ("get", "pod", "-n", self.namespace, self.name, "-o", "jsonpath={.status.phase}")
        return kubectl(*got)

    def seconds(self) -> float:
        """Whole seconds since the container started, or its run time, as Kubernetes reports."""
        got = kubectl("get", "pod", "-n", self.namespace, self.name, "-o", "json")
        (main,) = json.loads(got)["status"]["containerStatuses"]
        ((_, state),) = main["state"].items()
        until = datetime.fromisoformat(state["finishedAt"]) if "finishedAt" in state else None
        started = datetime.fromisoformat(state["startedAt"])
        return ((until or datetime.now(UTC)) - started).total_seconds()

    def run(self, *command: str) -> str:
        """What a program prints in the running container."""
        return kubectl("exec", "-n", self.namespace, self.name, "-c", "main", "--", *command)

    def list_reachable(self, *addresses: str) -> list[str]:
        """Those `HOST:PORT` to which the running container can connect."""
        return self.run("python", "-c", CONNECT, *addresses).split()

    def ask(self, port: int, path: str) -> str:
        """The body of a successful HTTP response, through the API server's proxy."""
        pod = f"{self.name}:{port}"
        return kubectl(
            "get", "--raw", f"/api/v1/namespaces/{self.namespace}/pods/{pod}/proxy{path}"
        )

    def post(self, port: int, path: str, body: Object) -> Object:
        """POST JSON from inside the pod, because the API server would drop its media type."""
        url = f"http://127.0.0.1:{port}{path}"
        answer: Object = json.loads(self.run("python", "-c", POST, url, json.dumps(body)))
        return answer

    def answers(self, port: int, path: str, within: float = 120.0) -> str:
        """Wait for the first successful response."""

        def asked() -> str:
            try:
                return self.ask(port, path) or "(empty)"
            except KubectlError as error:
                raise AssertionError(str(error)) from error

        try:
            return eventually(asked, within=within, every=0.7)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.tail()}") from error

    def succeeds(self, within: float = 180.0) -> str:
        """Wait until it succeeds, and return its output."""
        ended = eventually(
            lambda: (phase := self.phase()) in {"Succeeded", "Failed"} and phase, within, every=1.0
        )
        assert ended == "Succeeded", self.log()
        return self.log()


def listed(items: Sequence[Object]) -> Object:
    """Combine several objects into one list."""
    return {"apiVersion": "v1", "kind": "List", "items": list(items)}


def support(*names: str) -> dict[str, str]:
    """Return files of tests/support, under the paths from which a Pod can import them."""
    return {f"support/{name}": Path(ROOT, "tests", "support", name).read_text() for name in names}


def _to_key(path: str) -> str:
    """Return the ConfigMap key for a path. Keys cannot contain slashes."""
    return path.replace("/", ".")
