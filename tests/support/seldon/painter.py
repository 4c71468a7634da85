"""Simulate Seldon's control plane: statuses, finalizers, VirtualServices and the resulting routes.

`paint(cluster, ...)` is one pass over everything, for simulations with a manual clock. On a real
API server with many objects, pass each watch event to `see`, and call `advance` after the delay
that it returns. All decisions are made in `support.seldon.states`.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from sluice_core.types import Routes
from sluice_kube.errors import AlreadyExistsError, ConflictError, NotFoundError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    VIRTUAL_SERVICE,
    Kind,
    Object,
    name_of,
    namespace_of,
    resource_version,
)
from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon.istio import parse_routes
from sluice_operator.backend.target import DeploymentTarget

from support.seldon.states import (
    Manner,
    Plain,
    experiment_status,
    is_able,
    model_routes,
    model_status,
    refusal,
    refused_status,
    unavailable_status,
)
from support.seldon_double.secret import SECRET, unfit
from support.seldon_one.ground import Pods
from support.seldon_one.operator import attend

V2_KINDS = (SELDON_SERVER, SELDON_MODEL, SELDON_EXPERIMENT)
V1_KINDS = (SELDON_DEPLOYMENT, VIRTUAL_SERVICE)
FINALIZERS = {
    SELDON_MODEL: "seldon.model.finalizer",
    SELDON_EXPERIMENT: "seldon.experiment.finalizer",
}
SERVER_STATUS = {"conditions": [{"type": "Ready", "status": "True"}]}
"""Pods are not simulated. A test may write another status, which is kept."""
Key = tuple[Kind, str, str]


@dataclass
class Route:
    """The current and pending routes of one default Model."""

    now: Routes = field(default_factory=Routes)
    coming: list[tuple[float, Routes]] = field(default_factory=list)

    def at(self, moment: float) -> Routes:
        """The routes in effect at a given time."""
        while self.coming and self.coming[0][0] <= moment:
            self.now = self.coming.pop(0)[1]
        return self.now

    def follow(self, due: float, routes: Routes) -> None:
        """Schedule routes to take effect later."""
        if routes != (self.coming[-1][1] if self.coming else self.now):
            self.coming.append((due, routes))


class SeldonPainter:
    """One Seldon, of the generation whose objects it receives. It is also a `RouterReport`."""

    def __init__(
        self, cluster: KubernetesApi, clock: Callable[[], float], manner: Manner | None = None
    ):
        self.manner = manner or Manner()
        self.away = False
        """Whether Seldon's operator and scheduler are down, which freezes statuses and routes."""
        self.broken: set[str] = set()
        """Models whose servers have died. They stop serving, and their status reports it."""
        self.unreadable = ""
        """Why the router's report cannot be read; empty while it can."""
        self._cluster = cluster
        self._clock = clock
        self._bodies: dict[Key, Object] = {}
        self._since: dict[tuple[str, Any], float] = {}
        self._accepted: dict[tuple[str, str], tuple[int, Plain]] = {}
        self._able: defaultdict[str, set[str]] = defaultdict(set)
        self._servers: defaultdict[str, set[str]] = defaultdict(set)
        self._routes: dict[tuple[str, str], Route] = {}
        self._unfits: dict[tuple[str, Any], str] = {}
        self._pods: dict[str, Pods] = {}

    # inputs

    def see(self, kind: Kind, body: Object) -> None:
        """A new or changed object."""
        known = self._bodies.get(_key(kind, body))
        if known is not None and resource_version(body) <= resource_version(known):
            return
        self._bodies[_key(kind, body)] = body
        if kind == SELDON_MODEL:
            self._note_able(body)
        if kind == SELDON_SERVER:
            self._servers[namespace_of(body)].add(name_of(body))

    def forget(self, kind: Kind, body: Object) -> None:
        """An object that is gone."""
        self._bodies.pop(_key(kind, body), None)
        if kind == SELDON_EXPERIMENT:
            self._accepted.pop((namespace_of(body), name_of(body)), None)
        if kind == SELDON_MODEL:
            self._able[namespace_of(body)].discard(name_of(body))
        if kind == SELDON_SERVER:
            self._servers[namespace_of(body)].discard(name_of(body))
        if kind == SELDON_DEPLOYMENT:
            self._orphan(body)

    def _note_able(self, body: Object) -> None:
        """While a changed Model loads, or fails to, its last good version keeps serving."""
        names, name = self._able[namespace_of(body)], name_of(body)
        if body["metadata"].get("deletionTimestamp") or name in self.broken:
            names.discard(name)
        elif is_able(body):
            names.add(name)

    def look(self, namespace: str = "", kinds: tuple[Kind, ...] = (*V2_KINDS, *V1_KINDS)) -> None:
        """List everything again."""
        for kind in kinds:
            self.see_all(kind, self._cluster.list(kind, namespace), namespace)

    def see_all(self, kind: Kind, bodies: Iterable[Object], namespace: str = "") -> None:
        """All objects of a kind; others are gone."""
        listed = {_key(kind, body): body for body in bodies}
        gone = [
            key
            for key in self._bodies
            if key[0] == kind and namespace in {"", key[1]} and key not in listed
        ]
        for key in gone:
            self.forget(kind, self._bodies[key])
        for body in listed.values():
            self.see(kind, body)

    # actions

    def advance(self) -> float | None:
        """Write what is due. Return the seconds until more is, or None if that needs a change."""
        if self.away:
            return None
        for kind in (SELDON_SERVER, SELDON_MODEL, SELDON_EXPERIMENT, SELDON_DEPLOYMENT):
            for key in [key for key in self._bodies if key[0] == kind]:
                self._serve(key)
        self._route_everything()
        return self._next_due()

    def _serve(self, key: Key) -> None:
        kind, body = key[0], self._bodies.get(key)
        if body is None:
            return
        try:
            if body["metadata"].get("deletionTimestamp"):
                self._let_go(kind, body)
            elif _is_unclaimed(kind, body):
                self._claim(kind, body)
            elif kind == SELDON_SERVER:
                self._status(kind, body, body.get("status") or SERVER_STATUS)
            elif kind == SELDON_MODEL:
                self._paint_model(body)
            elif kind == SELDON_EXPERIMENT:
                self._take_experiment(body)
            else:
                self._paint_deployment(body)
        except (ConflictError, NotFoundError, AlreadyExistsError):
            return  # lost a race; the next pass sees the new state

    def _claim(self, kind: Kind, body: Object) -> None:
        metadata = body["metadata"]
        finalizers = [*(metadata.get("finalizers") or ()), FINALIZERS[kind]]
        self._replace(kind, {**body, "metadata": {**metadata, "finalizers": finalizers}})

    def _let_go(self, kind: Kind, body: Object) -> None:
        metadata = body["metadata"]
        kept = [one for one in metadata.get("finalizers") or () if one != FINALIZERS.get(kind)]
        if kept == (metadata.get("finalizers") or []):
            return
        self._accepted.pop((namespace_of(body), name_of(body)), None)
        self._cluster.replace(kind, {**body, "metadata": {**metadata, "finalizers": kept}})
        if not kept:
            self.forget(kind, body)

    def _paint_model(self, body: Object) -> None:
        servers = self._servers[namespace_of(body)]
        age = self._age(body["metadata"]["uid"], body["metadata"].get("generation"))
        status = model_status(body, age, self.manner, servers, self._unfit(body))
        if name_of(body) in self.broken:
            status = unavailable_status()
        self._status(SELDON_MODEL, body, status)
        self._note_able(self._bodies[_key(SELDON_MODEL, body)])

    def _take_experiment(self, body: Object) -> None:
        place = namespace_of(body), name_of(body)
        spec, generation = body["spec"], body["metadata"].get("generation", 1)
        taken, _ = self._accepted.get(place, (0, {}))
        if generation != taken:
            others = [
                one
                for key, (_, one) in self._accepted.items()
                if key != place and key[0] == place[0]
            ]
            if reason := refusal(spec, others):
                refused = refused_status(body.get("status") or {}, reason, self.manner)
                self._status(SELDON_EXPERIMENT, body, refused or body.get("status") or {})
                return
            self._accepted[place] = generation, dict(spec)
        status = experiment_status(spec, self._able[place[0]])
        stray = [
            one
            for one in (body.get("status") or {}).get("conditions") or ()
            if one["type"] == "ModelReady"
        ]
        status["conditions"] += stray  # 2.6.0 never removes it
        self._status(SELDON_EXPERIMENT, body, status)

    def _paint_deployment(self, body: Object) -> None:
        done = attend(body, self.pods(namespace_of(body)))
        self._status(SELDON_DEPLOYMENT, body, done.status)
        if done.service is not None:
            self._write_virtual_service(body, done.service)

    def pods(self, namespace: str) -> Pods:
        """The replicas of Seldon Core 1 in a namespace."""
        return self._pods.setdefault(
            namespace,
            Pods(
                clock=self._clock,
                seconds=lambda: self.manner.load_seconds,
                failure=lambda template: self._failure(namespace, template),
            ),
        )

    def _failure(self, namespace: str, predictor: Plain) -> str:
        """Kubernetes keeps retrying a container whose Secret is missing."""
        graph, name = predictor["graph"], predictor["name"]
        secret = graph.get("envSecretRefName", "")
        if secret and self._cluster.get(SECRET, namespace, secret) is None:
            return f"secret {secret} not found"
        return "crashes" if name in self.broken else self.manner.failure(graph["modelUri"])

    def _unfit(self, body: Object) -> str:
        """Seldon 2 checks a Model's Secret and package once, so a failed Model stays failed."""
        looked = body["metadata"]["uid"], body["metadata"].get("generation")
        if looked not in self._unfits:
            name, uri = body["spec"].get("secretName", ""), body["spec"]["storageUri"]
            wrong = unfit(self._cluster, namespace_of(body), name, uri)
            self._unfits[looked] = wrong or self.manner.failure(uri)
        return self._unfits[looked]

    def _write_virtual_service(self, body: Object, spec: Plain) -> None:
        namespace, name = namespace_of(body), name_of(body)
        held = self._bodies.get((VIRTUAL_SERVICE, namespace, name))
        if held is None:
            metadata = {"namespace": namespace, "name": name}
            made = {"apiVersion": VIRTUAL_SERVICE.api_version, "kind": "VirtualService"}
            whole = made | {"metadata": metadata, "spec": spec}
            self.see(VIRTUAL_SERVICE, self._cluster.create(VIRTUAL_SERVICE, whole))
        elif held["spec"] != spec:
            self._replace(VIRTUAL_SERVICE, {**held, "spec": spec})

    def _orphan(self, body: Object) -> None:
        """Delete the objects that a deleted SeldonDeployment owned."""
        place = namespace_of(body), name_of(body)
        for name in (body.get("status") or {}).get("deploymentStatus") or ():
            self.pods(place[0]).delete(name)
        if self._bodies.pop((VIRTUAL_SERVICE, *place), None) is not None:
            self._cluster.delete(VIRTUAL_SERVICE, *place)

    def _replace(self, kind: Kind, body: Object) -> None:
        self.see(kind, self._cluster.replace(kind, body))

    def _status(self, kind: Kind, body: Object, status: Plain) -> None:
        if (body.get("status") or {}) != status:
            self.see(kind, self._cluster.replace_status(kind, {**body, "status": status}))

    def _age(self, uid: str, of: Any) -> float:
        return self._clock() - self._since.setdefault((uid, of), self._clock())

    def _route_everything(self) -> None:
        by_default = {
            (place[0], spec.get("default")): spec for place, (_, spec) in self._accepted.items()
        }
        models = {key[1:] for key in self._bodies if key[0] == SELDON_MODEL}
        due = self._clock() + self.manner.route_seconds
        for place in {*models, *self._routes}:
            routes = model_routes(place[1], by_default.get(place), self._able[place[0]])
            self._routes.setdefault(place, Route()).follow(due, routes)

    def _next_due(self) -> float | None:
        now, load = self._clock(), self.manner.load_seconds
        loading = [since + load - now for since in self._since.values()]
        moving = [due - now for route in self._routes.values() for due, _ in route.coming]
        starting = [wait for pods in self._pods.values() for wait in pods.waits()]
        return min((wait for wait in (*loading, *moving, *starting) if wait > 0), default=None)

    # the router's report

    def routes(self, place: DeploymentTarget) -> Routes | None:
        """See `RouterReport.routes`."""
        if self.unreadable:
            raise RouterError(self.unreadable)
        held = self._bodies.get((VIRTUAL_SERVICE, place.namespace, place.deployment))
        if held is not None:
            return parse_routes(held, place.deployment)
        route = self._routes.get((place.namespace, place.deployment))
        return Routes() if route is None else route.at(self._clock())

    def expire(self, place: DeploymentTarget) -> None:
        """This report is never stale."""


def paint(
    cluster: KubernetesApi,
    clock: Callable[[], float],
    manner: Manner | None = None,
    rounds: int = 3,
) -> SeldonPainter:
    """Return a painter that has listed everything and written all due statuses."""
    painter = SeldonPainter(cluster, clock, manner)
    for _ in range(rounds):
        painter.look()
        painter.advance()
    return painter


def _is_unclaimed(kind: Kind, body: Object) -> bool:
    return kind in FINALIZERS and FINALIZERS[kind] not in (body["metadata"].get("finalizers") or ())


def _key(kind: Kind, body: Object) -> Key:
    return kind, namespace_of(body), name_of(body)
