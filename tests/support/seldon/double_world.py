"""The interface for contract tests of a real or double Seldon: resources, clients and metrics.

A real Seldon is used when SELDON_MESH is set, see tests/contracts/seldon/README.md.
"""

import contextlib
import itertools
import json
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
from prometheus_client.metrics_core import Sample
from prometheus_client.parser import text_string_to_metric_families
from sluice_kube.errors import ConflictError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import SELDON_EXPERIMENT, SELDON_MODEL, Kind

from support.eventually import eventually
from support.seldon_double.backend import BEHAVIOUR, HEADERS
from support.seldon_double.double import SeldonDouble
from support.seldon_double.release import Release
from support.seldon_double.secret import SECRET

CAPABILITY = "sklearn"
PAIR_CAPABILITY = "pair"
"""Only the Server with two Pods offers it: where two fit, 2.6.0 moves a Model that changes."""
ROUTE_HEADER = "x-seldon-route"
INPUT = {"inputs": [{"name": "predict", "shape": [1, 1], "datatype": "FP64", "data": [0.0]}]}
SETTLE_SECONDS = 30.0
BACK_SECONDS = 300.0
"""A real 2.10.2 scheduler takes minutes after a kill to work and report again."""
GIVE_UP_SECONDS = 150.0
"""A real agent retries a failing load for a minute, and nothing is deleted meanwhile."""
NAMES = itertools.count(1)

Json = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The response that a user received."""

    status: int
    by: str
    """The Model that responded, without its version; empty if none did."""
    route: str
    """A client sends this back to reach the same Model again."""
    body: Json
    headers: httpx.Headers


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair:
    """A Server with two Pods, which can be stopped and started individually."""

    name: str
    stop: Callable[[int], None]
    """Stops one Pod abruptly, as when its node fails."""
    start: Callable[[int], None]


@dataclass(kw_only=True)
class SeldonWorld:
    """One Seldon in one namespace."""

    cluster: KubernetesApi
    namespace: str
    release: Release
    url: str
    admin_url: str
    scrape: Callable[[], str]
    """The metrics of all agents."""
    folder: Path
    """Where model servers find models."""
    stop_scheduler: Callable[[], None]
    start_scheduler: Callable[[], None]
    restart_operator: Callable[[], None]
    pair: Pair | None = None
    double: SeldonDouble | None = None
    prefix: str = ""
    """The prefix of every name, which isolates a test from the leftovers of others."""
    client: httpx.Client = field(default_factory=lambda: httpx.Client(timeout=90, trust_env=False))

    def fresh(self) -> None:
        """Begin another test."""
        self.prefix = f"t{next(NAMES)}-"

    # resources

    def package(self, name: str, **behaviour: Any) -> str:
        """Create a model with the given behaviour, and return the URI of its folder."""
        folder = self.folder / f"{self.prefix}{name}"
        folder.mkdir(parents=True, exist_ok=True)
        self.behave(str(folder), **behaviour)
        settings = {
            "name": name,
            "implementation": "support.seldon.double_standin.StandInModel",
            "parameters": {"extra": {"behaviour": str(folder / BEHAVIOUR)}},
        }
        (folder / "model-settings.json").write_text(json.dumps(settings))
        return str(folder)

    def behave(self, uri: str, **behaviour: Any) -> None:
        """From now on the model behaves like this."""
        fresh = Path(uri) / "behaviour.new"
        fresh.write_text(json.dumps(behaviour))
        fresh.rename(Path(uri) / BEHAVIOUR)

    def headers_seen(self, model: str) -> list[dict[str, str]]:
        """Headers of the requests that reached a model that records them. `model` has no prefix."""
        file = self.folder / f"{self.prefix}{model}" / HEADERS
        return [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []

    def ask_for_model(self, name: str, uri: str, **spec: Any) -> str:
        """Create a Model without waiting for it, and return its full name."""
        whole = f"{self.prefix}{name}"
        wanted = {"storageUri": uri, "requirements": [CAPABILITY], "memory": "10Ki", **spec}
        self._create(SELDON_MODEL, whole, wanted)
        return whole

    def model(self, name: str, **behaviour: Any) -> str:
        """Create a Model and return its full name once it serves, shortly after it is ready."""
        whole = self.ask_for_model(name, self.package(name, **behaviour))
        self.await_ready(SELDON_MODEL, whole)
        eventually(lambda: self.weights(whole), SETTLE_SECONDS)
        return whole

    def ask_for_model_of_pair(self, name: str, replicas: int = 2, **behaviour: Any) -> str:
        """Create a Model on the Server with two Pods without waiting, and return its full name."""
        assert self.pair is not None
        uri, needs = self.package(name, **behaviour), [PAIR_CAPABILITY]
        server = self.pair.name
        return self.ask_for_model(name, uri, server=server, requirements=needs, replicas=replicas)

    def model_of_pair(self, name: str, replicas: int = 2, **behaviour: Any) -> str:
        """Create a ready and routed Model on the Server with two Pods, and return its full name."""
        whole = self.ask_for_model_of_pair(name, replicas, **behaviour)
        self.await_ready(SELDON_MODEL, whole)
        eventually(lambda: self.weights(whole), SETTLE_SECONDS)
        return whole

    def ask_for_experiment(self, name: str, weights: Mapping[str, int], **spec: Any) -> str:
        """Create or update an Experiment, and return its full name."""
        whole = f"{self.prefix}{name}"
        candidates = [{"name": model, "weight": weight} for model, weight in weights.items()]
        wanted = {"candidates": candidates, **spec}
        if self.cluster.get(SELDON_EXPERIMENT, self.namespace, whole) is None:
            self._create(SELDON_EXPERIMENT, whole, wanted)
        else:
            self.edit(SELDON_EXPERIMENT, whole, lambda body: body.update(spec=wanted))
        return whole

    def experiment(self, name: str, weights: Mapping[str, int], **spec: Any) -> str:
        """Create an Experiment, and wait until Seldon reports it as active."""
        whole = self.ask_for_experiment(name, weights, **spec)
        self.await_ready(SELDON_EXPERIMENT, whole)
        return whole

    def split(self, stable: str, candidate: str, weight: int, **spec: Any) -> str:
        """Create an Experiment that splits its default's traffic, and wait until clients see it."""
        weights = {stable: 100 - weight, candidate: weight}
        whole = self.ask_for_experiment("split", weights, default=stable, **spec)
        eventually(lambda: self.weights(stable) == weights, SETTLE_SECONDS)
        return whole

    def secret(self, name: str, **keys: str) -> str:
        """Create a Secret with these keys, or for the local remote `shelf`. Return its name."""
        whole = f"{self.prefix}{name}"
        metadata = {"name": whole, "namespace": self.namespace}
        remote = {"shelf": '{"name": "shelf", "type": "local", "parameters": {}}'}
        self.cluster.create(SECRET, {"metadata": metadata, "stringData": keys or remote})
        return whole

    def edit(self, kind: Kind, name: str, change: Callable[[Json], None]) -> None:
        """Update an object despite concurrent writers."""
        eventually(lambda: self._edited(kind, name, change))

    def delete(self, kind: Kind, name: str) -> None:
        """Delete an object, and wait until it is gone."""
        self.cluster.delete(kind, self.namespace, name)
        gone = lambda: self.cluster.get(kind, self.namespace, name) is None  # noqa: E731
        eventually(gone, SETTLE_SECONDS)

    def clear(self) -> None:
        """Delete everything that has this test's prefix."""
        for kind in (SELDON_EXPERIMENT, SELDON_MODEL):
            named = [b["metadata"]["name"] for b in self.cluster.list(kind, self.namespace)]
            for name in named:
                if name.startswith(self.prefix):
                    self.cluster.delete(kind, self.namespace, name)
        eventually(self._cleared, GIVE_UP_SECONDS)
        for name in [b["metadata"]["name"] for b in self.cluster.list(SECRET, self.namespace)]:
            if name.startswith(self.prefix):
                self.cluster.delete(SECRET, self.namespace, name)

    # status

    def conditions(self, kind: Kind, name: str) -> dict[str, Json]:
        """Conditions by type; none while there is no status."""
        return {c["type"]: c for c in self.status(kind, name).get("conditions", ())}

    def is_true(self, kind: Kind, name: str, condition: str = "Ready") -> bool:
        return self.conditions(kind, name).get(condition, {}).get("status") == "True"

    def is_false(self, kind: Kind, name: str, condition: str = "Ready") -> bool:
        return self.conditions(kind, name).get(condition, {}).get("status") == "False"

    def status(self, kind: Kind, name: str) -> Json:
        """The whole status; empty while there is none."""
        body = self.cluster.get(kind, self.namespace, name) or {}
        return body.get("status") or {}

    def await_ready(self, kind: Kind, name: str) -> None:
        eventually(lambda: self.is_true(kind, name), SETTLE_SECONDS)

    # traffic

    def ask(self, model: str = "", *, path: str = "", sticky: str = "", host: str = "") -> Answer:
        """One request for a model by header, unless a name in the path is given instead."""
        asked = {"seldon-model": model, ROUTE_HEADER: sticky, "host": host}
        headers = {name: value for name, value in asked.items() if value}
        url = f"{self.url}/v2/models/{path or 'any'}/infer"
        return _answer(self.client.post(url, json=INPUT, headers=headers))

    def count(self, requests: int, model: str, sticky: str = "") -> Counter[str]:
        """Send requests, and count how many each Model served."""
        return Counter(self.ask(model, sticky=sticky).by for _ in range(requests))

    @contextlib.contextmanager
    def load(self, model: str) -> Iterator[list[Answer]]:
        """Send requests to a model continuously during the block."""
        answers: list[Answer] = []
        over = threading.Event()

        def run() -> None:
            while not over.is_set():
                answers.append(self.ask(model))

        user = threading.Thread(target=run)
        user.start()
        try:
            eventually(lambda: answers)
            yield answers
        finally:
            over.set()
            user.join()

    # what Envoy and the agents report

    def tables(self) -> dict[str, list[Json]]:
        """Routes by table name. An Envoy that has none yet returns 404."""
        query = {"resource": "dynamic_route_configs"}
        answer = self.client.get(f"{self.admin_url}/config_dump", params=query)
        dump = answer.json() if answer.is_success else {}
        tables = [config["route_config"] for config in dump.get("configs", ())]
        return {
            t["name"]: [r for h in t["virtual_hosts"] for r in h.get("routes", ())] for t in tables
        }

    def route(self, name: str, table: str = "listener_0") -> Json:
        """The route of that name; nothing if there is none."""
        return next((r for r in self.tables().get(table, ()) if r["name"] == name), {})

    def weights(self, model: str) -> dict[str, int]:
        """Weights by Model in the route of a Model."""
        action = self.route(f"{model}_http").get("route", {})
        shares = action.get("weighted_clusters", {}).get("clusters", ())
        return {_model(_internal(s)): s.get("weight", 0) for s in shares}

    def samples(self, name: str, **labels: str) -> list[Sample]:
        """All samples of a metric with these labels."""
        families = text_string_to_metric_families(self.scrape())
        found = [s for family in families for s in family.samples if s.name == name]
        return [sample for sample in found if labels.items() <= sample.labels.items()]

    def metric(self, name: str, **labels: str) -> float:
        """The sum of all samples with these labels."""
        return sum(sample.value for sample in self.samples(name, **labels))

    def labels(self, name: str) -> list[Mapping[str, str]]:
        """The labels of all samples of a metric."""
        return [sample.labels for sample in self.samples(name)]

    def _create(self, kind: Kind, name: str, spec: Json) -> None:
        body = {"metadata": {"name": name, "namespace": self.namespace}, "spec": spec}
        self.cluster.create(kind, body)

    def _edited(self, kind: Kind, name: str, change: Callable[[Json], None]) -> bool:
        body = dict(self.cluster.get(kind, self.namespace, name) or {})
        change(body)
        try:
            self.cluster.replace(kind, body)
        except ConflictError:
            return False
        return True

    def _cleared(self) -> bool:
        kinds = (SELDON_EXPERIMENT, SELDON_MODEL)
        found = [b for kind in kinds for b in self.cluster.list(kind, self.namespace)]
        return not [b for b in found if b["metadata"]["name"].startswith(self.prefix)]


def shell(command: str) -> None:
    """Run a command that was configured for a real Seldon."""
    subprocess.run(["/bin/sh", "-c", command], check=True)


def _answer(response: httpx.Response) -> Answer:
    route = response.headers.get(ROUTE_HEADER, "")
    try:
        body = response.json()
    except ValueError:
        body = {}
    return Answer(
        status=response.status_code,
        by=_model(route.strip(":")),
        route=route,
        body=body,
        headers=response.headers,
    )


def _model(internal: str) -> str:
    return internal.rpartition("_")[0]


def _internal(share: Json) -> str:
    added = share.get("request_headers_to_add", ())
    return next(
        h["header"]["value"] for h in added if h["header"]["key"] == "seldon-internal-model"
    )
