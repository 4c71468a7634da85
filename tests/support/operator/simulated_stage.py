"""The reconciler, recorder and Seldon engine on the in-memory API server, with a clock that jumps.

It has the methods of `Stage` that tests use to drive a rollout, and the same model URIs.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import count
from typing import Any

from sluice_core.api.backends import BackendType
from sluice_core.api.rolloutrun import RunStatus
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import GateQuery, Routes
from sluice_kube.resources import (
    MODEL_DEPLOYMENT,
    ROLLOUT_ACTION,
    ROLLOUT_RUN,
    Kind,
    Object,
    name_of,
)
from sluice_operator.backend.model_uri import ModelUriResolver
from sluice_operator.backend.seldon.istio import VirtualServiceRoutes
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.controller.event_handler import EventHandler
from sluice_operator.controller.factory import SharedClients
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.reconciler import Dependencies, Reconciler
from sluice_operator.controller.recorder import RunRecorder
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.controller.watch import WATCHED_KINDS
from sluice_operator.controller.workqueue import WorkQueue
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.interfaces import Clients
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.world import START, World
from typing_extensions import override

from support.kube.memory_api_server import MemoryApiServer
from support.kube.watch import Watch
from support.operator.seldon import CORE_1, CORE_2
from support.operator.stage import BAD, BETTER, CANARY, FAILING, GOOD, NAMESPACE, WRONG
from support.seldon.painter import SeldonPainter
from support.seldon.states import Manner

Plain = dict[str, Any]
TICK = timedelta(seconds=1)
PASS = timedelta(microseconds=1)
"""The duration of a reconciliation, so that no two decisions have the same time."""
BEHAVIOURS = {
    GOOD: Behaviour(error_rate=0),
    BETTER: Behaviour(error_rate=0, better=0.15, worse=0.02),
    BAD: Behaviour(error_rate=0.3),
    WRONG: Behaviour(error_rate=0, better=0.02, worse=0.3),
}


class _Evidence(World):
    """The simulated users of one deployment."""

    @override
    def format_query(self, question: GateQuery) -> str:
        return f"simulated_counts({question.gate})"


class SimulatedStage:
    """Deployments in one namespace. Time passes only in `until` and `wait`."""

    def __init__(self, intervals: PollIntervals | None = None) -> None:
        self.now = START
        self.cluster = MemoryApiServer(clock=self._clock)
        manner = Manner(load_seconds=1, route_seconds=1, failing=FAILING)
        self.painter = SeldonPainter(self.cluster, self._seconds, manner)
        self._worlds: dict[str, World] = defaultdict(
            lambda: _Evidence(behaviours=BEHAVIOURS, now=self.now)
        )
        self._numbers = count(1)
        self._watches = {kind: Watch(self.cluster, kind) for kind in WATCHED_KINDS}
        self._queue = WorkQueue(self._seconds)
        store, actions = ObjectCache(), PendingActions()
        self._handle = EventHandler(store=store, pending_actions=actions, queue=self._queue)
        self._shared = SharedClients(
            cluster=self.cluster,
            store=store,
            reports={
                BackendType.SELDON_V2: self.painter,
                BackendType.SELDON_V1: VirtualServiceRoutes(store),
            },
            resolve=ModelUriResolver().resolve,
            prometheus=None,
            namespace_label="-",
            series="Seldon",
            ledger=None,
            ledger_url="",
            clock=self._clock,
        )
        dependencies = Dependencies(
            cluster=self.cluster,
            store=store,
            pending_actions=actions,
            clients=self._build_clients,
            clock=self._clock,
        )
        self._reconciler = Reconciler(dependencies, intervals or PollIntervals())
        self._recorder = RunRecorder(self.cluster, store, self._reconciler.state)

    def create(self, kind: Kind, name: str, **fields: Any) -> None:
        """Create an object in the namespace."""
        self.cluster.create(kind, {"metadata": {"name": name, "namespace": NAMESPACE}, **fields})

    def apply(self, name: str, uri: str, **changes: Any) -> None:
        """Apply a ModelDeployment that is a canary unless the changes say otherwise."""
        self.apply_spec(name, {"model": {"uri": uri}} | CANARY | changes)

    def apply_spec(self, name: str, spec: Mapping[str, Any]) -> None:
        """Write the spec as a user, so that the operator's field manager does not own it."""
        if not self.get(MODEL_DEPLOYMENT, name):
            self.create(MODEL_DEPLOYMENT, name, spec={})
        self.cluster.edit(MODEL_DEPLOYMENT, NAMESPACE, name, lambda body: body.update(spec=spec))

    def serving(self, name: str) -> None:
        """Deploy a first model, and wait until it has all traffic."""
        self.apply(name, GOOD)
        self.until(name, lambda status: status.get("phase") == "Healthy")

    def ask(self, name: str, verb: str, revision: str) -> str:
        """Create a RolloutAction and return its name."""
        action = f"{name}-{verb.lower()}-{next(self._numbers)}"
        spec = {"target": name, "revision": revision, "verb": verb, "by": "jo", "reason": "test"}
        self.create(ROLLOUT_ACTION, action, spec=spec)
        return action

    def until(self, name: str, holds: Callable[[Plain], object]) -> Plain:
        """Return the first status that meets a condition, checked against the API's type."""
        self.wait(lambda: holds(self.get(MODEL_DEPLOYMENT, name).get("status", {})))
        status = self.get(MODEL_DEPLOYMENT, name)["status"]
        ModelDeploymentStatus.model_validate(status)
        return dict(status)

    def wait(self, holds: Callable[[], object], seconds: int = 300) -> None:
        """Advance the clock until a condition holds."""
        for _ in range(seconds):
            self._tick()
            if holds():
                return
        statuses = [one.get("status") for one in self.cluster.list(MODEL_DEPLOYMENT)]
        raise AssertionError(f"not within {seconds} simulated seconds: {statuses}")

    def get(self, kind: Kind, name: str) -> Plain:
        """Return an object, or an empty dict if there is none."""
        return dict(self.cluster.get(kind, NAMESPACE, name) or {})

    def list_names(self, kind: Kind) -> set[str]:
        """Return the names of all objects of a kind."""
        return set(map(name_of, self.cluster.list(kind)))

    def run_of(self, name: str, attempt: int) -> Plain:
        """Return the status of a RolloutRun, checked against the API's type."""
        status = self.get(ROLLOUT_RUN, f"{name}-{attempt}")["status"]
        RunStatus.model_validate(status)
        return dict(status)

    def weights(self, name: str) -> dict[str, int]:
        """Return the weights that the router applies."""
        return dict(self._find_routes(name).weights)

    def _clock(self) -> datetime:
        return self.now

    def _seconds(self) -> float:
        return (self.now - START).total_seconds()

    def _build_clients(self, body: Object, spec: Spec) -> Clients:
        return replace(self._shared.clients(body, spec), evidence=self._worlds[name_of(body)])

    def _find_routes(self, name: str) -> Routes:
        target = DeploymentTarget(namespace=NAMESPACE, deployment=name)
        return self.painter.routes(target) or Routes()

    def _tick(self) -> None:
        self.painter.look()
        self.painter.advance()
        for kind, watch in self._watches.items():
            for event in watch.poll():
                self._handle(kind, event.what, event.body)
        while (key := self._queue.take(0)) is not None:
            self.now += PASS
            wait = self._reconciler.reconcile(key)
            self._queue.done(key)
            if wait is not None:
                self._queue.add(key, wait)
            self._recorder.write(key)
        self._send_requests()
        self.now += TICK

    def _send_requests(self) -> None:
        uris = CORE_2.uris(self.cluster) | CORE_1.uris(self.cluster)
        for name, world in self._worlds.items():
            world.running |= {revision: (uri, START) for revision, uri in uris.items()}
            world.routes = self._find_routes(name)
            world.advance(TICK)
