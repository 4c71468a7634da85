"""A small installation for comparing the backends, and deployments on either of them."""

import os
import time
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx

from support.eventually import eventually
from support.gateway.users import HEAD, Users, install_stack, upload_model
from support.local.packages import COMMON, RARE
from support.nodes.site import Site
from support.stack.image_pod import kubectl
from support.stack.installation import (
    BACKEND,
    NAMESPACE,
    Stack,
    kubeconfig_in,
    make_room,
    take_away,
)
from support.stack.packages import Shelf
from support.stack.rollout import Deployment
from support.stack.training import Trainer

SETTINGS = (
    f"global.backend={BACKEND or 'Both'}",
    "operator.replicas=1,operator.settings.checkpointSeconds=1",
    f"operator.settings.verdictNamespaces={{{NAMESPACE}}}",
    "seldon.server.resources.requests.cpu=100m",
    *[
        "seldon.relay.allowedHosts={regions:8080,fastapi:8080,flask:8080,bentoml:8080}",
        "seldon.relay.allowedImages={docker.io/acme}",
    ]
    * (BACKEND != "SeldonV2"),
    "seldon.relay.images.resources.requests.cpu=50m",
)
HALF = {
    "strategy": {"type": "Canary", "ungated": True, "steps": [{"setWeight": 50}, {"pause": {}}]},
    "gates": [],
}


@dataclass(frozen=True, kw_only=True)
class Cluster:
    """The installation, with clients of its gateway and ledger."""

    stack: Stack
    shelf: Shelf
    gateway: httpx.Client
    ledger: httpx.Client

    @contextmanager
    def deployment(self, name: str, backend: str) -> Iterator["Served"]:
        """A deployment that is deleted after the block."""
        try:
            yield Served(cluster=self, name=name, backend={"type": backend})
        finally:
            kubectl(
                "delete",
                "modeldeployment",
                name,
                "-n",
                NAMESPACE,
                "--ignore-not-found",
                "--wait=false",
            )


@dataclass(kw_only=True)
class Served:
    """One ModelDeployment."""

    cluster: Cluster
    name: str
    backend: dict

    def apply(self, uri: str, policy: dict = HALF, **model: object) -> None:
        """Apply it, and wait until the status describes this spec."""
        self.apply_model({"uri": uri, "requirements": ["sluice"], **model}, policy)

    def apply_model(self, model: dict, policy: dict) -> None:
        spec = {"model": model, "backend": self.backend}
        self.cluster.stack.apply(HEAD | {"metadata": {"name": self.name}, "spec": spec | policy})
        generation = self.cluster.stack.get("modeldeployment", self.name)["metadata"]["generation"]
        self.until(lambda status: status["observedGeneration"] == generation)

    def read_status(self) -> dict:
        return Deployment(stack=self.cluster.stack, name=self.name).status()

    def until(self, check: Callable[[dict], object], within: float = 240) -> dict:
        """The first status that passes a check. Its conditions are also keys, by their type."""

        def read() -> dict:
            status = self.read_status()
            assert status
            status |= {one["type"]: one for one in status["conditions"]}
            assert check(status), [status["message"], *(c["message"] for c in status["conditions"])]
            return status

        return eventually(read, within=within, every=0.5)

    def until_phase(self, phase: str) -> dict:
        return self.until(lambda s: (s["phase"], s["Reconciling"]["status"]) == (phase, "False"))

    def until_weight(self, weight: int) -> dict:
        return self.until(lambda status: status["traffic"].get("observedWeight") == weight)

    def act(self, verb: str) -> None:
        done = self.cluster.stack.sluice("rollout", verb, self.name, "-n", NAMESPACE)
        assert done.returncode == 0, done.stderr

    def create_users(self, rate: float = 10, region: str = COMMON) -> Users:
        return Users(client=self.cluster.gateway, deployment=self.name, rate=rate, region=region)


@contextmanager
def install_cluster(folder: Path, *values: str, secrets: dict | None = None) -> Iterator[Cluster]:
    """Install on the node with both backends, unless `SLUICE_STACK_BACKEND` names one."""
    stack = Stack(kubeconfig=kubeconfig_in(folder))
    make_room()
    try:
        for name, data in (secrets or {}).items():
            head = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
            stack.apply(head | {"stringData": data})
        with (
            install_stack(stack, *SETTINGS, *values) as gateway,
            Site(stack=stack).connect("sluice-ledger") as ledger,
        ):
            stack.await_ready()
            token = b64decode(stack.secret("sluice-ledger")["label-token"]).decode().strip()
            ledger.headers["authorization"] = f"Bearer {token}"
            shelf = Shelf(trainer=Trainer(stack=stack, folder=folder))
            yield Cluster(stack=stack, shelf=shelf, gateway=gateway, ledger=ledger)
    finally:
        take_away()


def upload_faulty(shelf: Shelf, fault: str) -> str:
    """URI of a model that is `slow`, `hangs`, `crashes` or `fails` for the rare region."""

    def misbehave(rows):
        if len(rows) == 1 and rows.iloc[0, 0] == RARE:
            if fault == "crashes":
                os._exit(3)
            if fault == "fails":
                raise ValueError("unknown region")
            time.sleep({"slow": 0.1, "hangs": 3600}[fault])
        return rows

    return upload_model(shelf.trainer, f"{fault}-{time.time_ns()}", misbehave)
