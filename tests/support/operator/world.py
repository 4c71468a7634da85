"""An operator on an in-memory API server and a simulated world, with a simulated clock."""

from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION, ROLLOUT_RUN
from sluice_operator.controller.event_handler import EventHandler
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.reconciler import Dependencies, Reconciler
from sluice_operator.controller.recorder import RunRecorder
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.controller.workqueue import WorkQueue
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.simulation.world import START, World

from support.kube.memory_api_server import MemoryApiServer

NAMESPACE, NAME = "ml", "churn"
KEY = (NAMESPACE, NAME)
TICK = timedelta(seconds=1)


@dataclass
class OperatorWorld:
    """One ModelDeployment, one operator."""

    world: World = field(default_factory=World)
    standing_out: list[str] = field(default_factory=list)
    """Revisions that the evidence reports as failing more than others."""
    cluster: Any = None
    """The operator's cluster: `memory` itself unless a test wraps it."""
    memory: MemoryApiServer = field(default_factory=MemoryApiServer)
    spec: Any = None
    """The spec with which the backend was last opened."""

    def __post_init__(self) -> None:
        self.cluster = self.cluster or self.memory
        self.start()

    def start(self) -> None:
        """Start a new process without any state."""
        store, pending_actions = ObjectCache(), PendingActions()
        self.queue = WorkQueue(self.seconds)
        self.event_handler = EventHandler(
            store=store, pending_actions=pending_actions, queue=self.queue
        )
        dependencies = Dependencies(
            cluster=self.cluster,
            store=store,
            pending_actions=pending_actions,
            clients=self._connect,
            clock=lambda: self.world.now,
            failing_revisions=lambda: tuple(self.standing_out),
        )
        self.reconciler = Reconciler(dependencies, PollIntervals())
        self.recorder = RunRecorder(self.cluster, store, self.reconciler.state)
        self.watch()

    def _connect(self, body, spec):
        self.spec = spec
        return self.world.clients

    def seconds(self) -> float:
        """The queue's clock."""
        return (self.world.now - START).total_seconds()

    def watch(self) -> None:
        """Deliver all pending events to the operator."""
        for kind in (MODEL_DEPLOYMENT, ROLLOUT_ACTION):
            for body in self.memory.list(kind):
                self.event_handler(kind, "MODIFIED", body)
            for held in self.event_handler.store.all(kind):
                metadata = held["metadata"]
                if self.memory.get(kind, metadata["namespace"], metadata["name"]) is None:
                    self.event_handler(kind, "DELETED", held)

    def run(self, seconds: float) -> None:
        """Advance time."""
        for _ in range(int(seconds)):
            self.watch()
            self.work()
            self.world.advance(TICK)

    def work(self) -> None:
        """Run everything that is due now."""
        while (key := self.queue.take(0)) is not None:
            wait = self.reconciler.reconcile(key)
            self.queue.done(key)
            if wait is not None:
                self.queue.add(key, wait)
            self.recorder.write(key)

    def apply(self, uri: str, **spec: Any) -> None:
        """A user applies the deployment with another model."""
        body = {
            "apiVersion": MODEL_DEPLOYMENT.api_version,
            "kind": MODEL_DEPLOYMENT.kind,
            "metadata": {"name": NAME, "namespace": NAMESPACE},
            "spec": {"model": {"uri": uri}} | (spec or CANARY),
        }
        if self.memory.get(MODEL_DEPLOYMENT, *KEY) is None:
            self.memory.create(MODEL_DEPLOYMENT, body | {"spec": {}})
        # a manual edit, so that the user owns the spec instead of our field manager
        self.memory.edit(MODEL_DEPLOYMENT, *KEY, lambda found: found.update(spec=body["spec"]))

    def ask(self, verb: str, revision: str, name: str) -> None:
        """Request an action as a user."""
        spec = {"target": NAME, "revision": revision, "verb": verb, "by": "jo", "reason": "why"}
        self.memory.create(
            ROLLOUT_ACTION,
            {
                "apiVersion": ROLLOUT_ACTION.api_version,
                "kind": ROLLOUT_ACTION.kind,
                "metadata": {"name": name, "namespace": NAMESPACE},
                "spec": spec,
            },
        )

    @property
    def body(self) -> dict[str, Any]:
        """The current object."""
        found = self.memory.get(MODEL_DEPLOYMENT, *KEY)
        assert found is not None
        return dict(found)

    @property
    def status(self) -> dict[str, Any]:
        """Its status."""
        return dict(self.body["status"])

    def run_of(self, attempt: int) -> dict[str, Any]:
        """The status of a RolloutRun."""
        found = self.memory.get(ROLLOUT_RUN, NAMESPACE, f"{NAME}-{attempt}")
        assert found is not None
        return dict(found["status"])


CANARY: dict[str, Any] = {
    "strategy": {
        "type": "Canary",
        "steps": [
            {"setWeight": 10},
            {"analysis": {"gates": ["slo"], "minDuration": "30s", "maxDuration": "30m"}},
            {"setWeight": 50},
            {"analysis": {"gates": ["slo"], "minDuration": "30s", "maxDuration": "30m"}},
        ],
    },
    "gates": [
        {"name": "errors", "metric": "ErrorRate", "comparison": "Relative", "margin": "1.5"},
        {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.02"},
    ],
    "rollback": {"bake": "2m"},
}
