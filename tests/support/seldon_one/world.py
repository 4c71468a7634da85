"""An API server with a Seldon Core 1 operator, where the test simulates Kubernetes.

No Kubernetes controller runs. The test reports replicas by writing the status of Deployments, and
removes deleted objects.
"""

import itertools
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from sluice_core.types import Routes
from sluice_kube.errors import ConflictError, NotFoundError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    SELDON_DEPLOYMENT,
    VIRTUAL_SERVICE,
    Kind,
    Object,
    name_of,
    namespace_of,
)
from sluice_operator.backend.seldon.istio import parse_routes
from sluice_operator.backend.seldon.v1_workloads import CONTAINER

from support.eventually import eventually
from support.seldon_one.ground import Found, Plain, Wanted
from support.seldon_one.operator import attend

DEPLOYMENT = Kind(group="apps", version="v1", kind="Deployment", plural="deployments")
NAME = "churn"
TEMPLATE = "seldon-double/template"
SECONDS = 20.0


@dataclass
class World:
    """One SeldonDeployment called `churn`, and the Deployments that Seldon creates for it."""

    cluster: KubernetesApi
    namespace: str
    _markers: Iterator[int] = field(default_factory=itertools.count)

    def ask(self, *predictors: Plain, name: str = NAME) -> None:
        """Write the SeldonDeployment with these predictors."""
        spec = {"protocol": "v2", "predictors": list(predictors)}
        held = self.cluster.get(SELDON_DEPLOYMENT, self.namespace, name)
        metadata = {"namespace": self.namespace, "name": name}
        typed = {"apiVersion": SELDON_DEPLOYMENT.api_version, "kind": SELDON_DEPLOYMENT.kind}
        if held is None:
            body = {**typed, "metadata": metadata, "spec": spec}
            self.cluster.create(SELDON_DEPLOYMENT, body)
            return
        again(
            lambda: self.cluster.replace(
                SELDON_DEPLOYMENT, {**self.body(SELDON_DEPLOYMENT, name), "spec": spec}
            )
        )

    def attended(self) -> None:
        """Wait until Seldon has reconciled all earlier writes, which it processes in order."""
        for _ in range(2):
            name = f"marker-{next(self._markers)}"
            self.ask(predictor("m"), name=name)
            eventually(lambda name=name: self.names(f"{name}-m"), SECONDS)
            self.cluster.delete(SELDON_DEPLOYMENT, self.namespace, name)

    def names(self, begin: str) -> list[str]:
        """Names of the Deployments with this prefix, excluding deleted ones."""
        self.sweep()
        bodies = self.cluster.list(DEPLOYMENT, self.namespace)
        return [name_of(one) for one in bodies if name_of(one).startswith(begin)]

    def deployment(self, name: str) -> Object:
        """One Deployment, once it is there."""
        return eventually(lambda: name in self.names(name) and self.body(DEPLOYMENT, name), SECONDS)

    def sweep(self) -> None:
        """Remove Deployments that are waiting for garbage collection."""
        for body in self.cluster.list(DEPLOYMENT, self.namespace):
            if body["metadata"].get("deletionTimestamp"):
                metadata = {**body["metadata"], "finalizers": []}
                with suppress(NotFoundError, ConflictError):
                    self.cluster.replace(DEPLOYMENT, {**body, "metadata": metadata})

    def report(self, name: str, available: int, missing: int = 0, *, gave_up: bool = False) -> None:
        """Report the replicas of a Deployment, as Kubernetes would."""
        counts = {
            "replicas": available + missing,
            "readyReplicas": available,
            "availableReplicas": available,
            "unavailableReplicas": missing,
        }
        states = {"Available": not missing, "Progressing": not gave_up}
        conditions = [
            {"type": kind, "status": str(true), "reason": "Test", "message": "as the test says"}
            for kind, true in states.items()
        ]
        status = {key: count for key, count in counts.items() if count}
        status["conditions"] = conditions
        self.deployment(name)

        def write() -> Object:
            body = self.body(DEPLOYMENT, name)
            generation = body["metadata"].get("generation", 1)
            told = {**status, "observedGeneration": generation}
            return self.cluster.replace_status(DEPLOYMENT, {**body, "status": told})

        again(write)

    def body(self, kind: Kind, name: str = NAME) -> Object:
        """One object that must exist."""
        found = self.cluster.get(kind, self.namespace, name)
        assert found is not None, f"no {kind.kind} {name}"
        return found

    def status(self) -> Plain:
        """The status that Seldon reports."""
        return dict(self.body(SELDON_DEPLOYMENT).get("status") or {})

    def routes(self) -> Routes | None:
        """The VirtualService as Sluice reads it; None before there is one."""
        found = self.cluster.get(VIRTUAL_SERVICE, self.namespace, NAME)
        return None if found is None else parse_routes(found, NAME)

    def becomes(self, check: Callable[[], Any], wanted: object) -> None:
        """Wait until a value is as expected."""

        def look() -> bool:
            found = check()
            assert found == wanted, found
            return True

        eventually(look, SECONDS)


def again(write: Callable[[], Object]) -> Object:
    """Retry a write until there is no conflict."""

    def attempt() -> Object | None:
        with suppress(ConflictError):
            return write()
        return None

    done = eventually(attempt, SECONDS)
    assert done is not None
    return done


def predictor(name: str, traffic: int = 100, replicas: int = 1, **more: Any) -> Plain:
    """A predictor with a prepackaged server."""
    graph = {
        "name": "model",
        "type": "MODEL",
        "implementation": "SLUICE_SERVER",
        "modelUri": f"s3://models/{name}",
    }
    shares = {"traffic": traffic} if traffic else {}
    base = {"name": name, "replicas": replicas, "labels": {"version": name}, "graph": graph}
    return {**base, **shares, **more}


@dataclass
class Deployments:
    """A `Ground` of Deployments in a cluster, whose status another client writes."""

    cluster: KubernetesApi
    namespace: str

    def get(self, name: str) -> Found | None:
        """See `Ground.get`."""
        body = self.cluster.get(DEPLOYMENT, self.namespace, name)
        if body is None:
            return None
        status = body.get("status") or {}
        conditions = {one["type"]: one["status"] for one in status.get("conditions") or ()}
        return Found(
            template=json.loads(body["metadata"]["annotations"][TEMPLATE]),
            replicas=status.get("replicas", 0),
            available=status.get("availableReplicas", 0),
            unavailable=status.get("unavailableReplicas", 0),
            gave_up=conditions == {"Available": "False", "Progressing": "False"},
        )

    def put(self, wanted: Wanted) -> None:
        """See `Ground.put`."""
        held = self.cluster.get(DEPLOYMENT, self.namespace, wanted.name)
        annotations = {TEMPLATE: json.dumps(wanted.template, sort_keys=True)}
        if held is None:
            self.cluster.create(DEPLOYMENT, self._body(wanted, annotations))
            return
        spec = {**held["spec"], "replicas": wanted.replicas}
        if held["spec"] != spec or held["metadata"]["annotations"] != annotations:
            metadata = {**held["metadata"], "annotations": annotations}
            self.cluster.replace(DEPLOYMENT, {**held, "metadata": metadata, "spec": spec})

    def _body(self, wanted: Wanted, annotations: Plain) -> Plain:
        labels = {"app": wanted.name}
        containers = [{"name": CONTAINER, "image": "model:1"}]
        return {
            "apiVersion": DEPLOYMENT.api_version,
            "kind": DEPLOYMENT.kind,
            "metadata": {
                "namespace": self.namespace,
                "name": wanted.name,
                "annotations": annotations,
            },
            "spec": {
                "replicas": wanted.replicas,
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": containers}},
            },
        }

    def delete(self, name: str) -> None:
        """See `Ground.delete`."""
        self.cluster.delete(DEPLOYMENT, self.namespace, name)


@contextmanager
def double(cluster: KubernetesApi, every: float = 0.01) -> Iterator[None]:
    """A Seldon Core 1 operator that reconciles a cluster in a loop."""
    over = threading.Event()

    def work() -> None:
        while not over.wait(every):
            for body in cluster.list(SELDON_DEPLOYMENT):
                with suppress(ConflictError, NotFoundError):
                    _attend(cluster, body)

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def _attend(cluster: KubernetesApi, body: Object) -> None:
    namespace, name = namespace_of(body), name_of(body)
    done = attend(body, Deployments(cluster, namespace))
    if done.service is not None:
        held = cluster.get(VIRTUAL_SERVICE, namespace, name)
        if held is None:
            metadata = {"namespace": namespace, "name": name}
            typed = {"apiVersion": VIRTUAL_SERVICE.api_version, "kind": VIRTUAL_SERVICE.kind}
            cluster.create(VIRTUAL_SERVICE, {**typed, "metadata": metadata, "spec": done.service})
        elif held["spec"] != done.service:
            cluster.replace(VIRTUAL_SERVICE, {**held, "spec": done.service})
    if (body.get("status") or {}) != done.status:
        cluster.replace_status(SELDON_DEPLOYMENT, {**body, "status": done.status})
