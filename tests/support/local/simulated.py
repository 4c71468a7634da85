"""The local controller in a simulated world, with a real state directory and a simulated clock."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Self

from sluice_core.api.load import parse
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb, Event
from sluice_kube.resources import ROLLOUT_ACTION, Object
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.home import Home
from sluice_operator.registry.interface import ModelRegistry
from sluice_operator.rollout.findings import list_keys
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import World

NAME = "churn"
TICK = timedelta(milliseconds=500)
PLAN: dict[str, Any] = {
    "strategy": {
        "type": "Canary",
        "steps": [
            {"setWeight": 20},
            {"analysis": {"gates": ["errors"], "minDuration": "5s", "maxDuration": "10m"}},
            {"setWeight": 100},
        ],
    },
    "gates": [{"name": "errors", "metric": "ErrorRate", "margin": "2"}],
    "rollback": {"bake": "0s"},
}
HEALTHY = Behaviour(error_rate=0.1)
"""Errors are frequent, so that a few seconds prove something."""
FAILING = Behaviour(error_rate=0.5)


def uri(version: str) -> str:
    """The URI of a model version."""
    return f"models:/{NAME}/{version}"


def wanted(version: str, name: str = NAME, **changes: Any) -> ModelDeployment:
    """The deployment that specifies a version."""
    document = {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "ModelDeployment",
        "metadata": {"name": name},
        "spec": {"model": {"uri": uri(version)}, **PLAN, **changes},
    }
    return parse(document)


def revision_name(version: str) -> str:
    """Name of the revision of a version."""
    return build_revision(NAME, wanted(version).spec).name


@dataclass(kw_only=True)
class SimulatedLaptop:
    """A state directory, a simulated world and their controller."""

    home: Home
    world: World = field(default_factory=lambda: World(traffic=Traffic(per_second=100)))
    told: list[Event] = field(default_factory=list)
    asked: list[Object] = field(default_factory=list)
    registry: ModelRegistry | None = None
    controller: Controller = field(init=False)
    seconds: float = 0.0
    """Monotonic time, independent of the world's clock."""

    def __post_init__(self) -> None:
        self.home.create()
        self.restart()

    @classmethod
    def at(cls, folder: Path) -> Self:
        """Create an instance."""
        return cls(home=Home(root=folder))

    def restart(self) -> None:
        """Simulate a new process, which knows only what is in the state directory."""
        clients = self.world.clients
        self.controller = Controller(
            self.home, clients, self.hear, clock=lambda: self.seconds, registry=self.registry
        )

    def hear(self, status: Status, event: Event) -> None:
        """Record an event from the controller."""
        self.told.append(event)

    def wants(self, version: str, behaviour: Behaviour | None = None) -> Self:
        """Apply a version with the given behaviour."""
        self.world.behaviours[uri(version)] = behaviour or HEALTHY
        self.home.apply(wanted(version))
        return self

    def ask(self, verb: ActionVerb, version: str) -> None:
        """Request an action as a user."""
        spec = {"target": NAME, "revision": revision_name(version), "verb": verb, "by": "jo"}
        if verb is ActionVerb.ACCEPT:
            spec |= {"holds": list(list_keys(self.status, verb, revision_name(version)))}
        metadata = {"namespace": "default", "name": f"ask-{len(self.asked)}"}
        body = {"metadata": metadata, "spec": spec | {"reason": "because"}}
        self.asked.append(self.home.objects.create(ROLLOUT_ACTION, body))

    def run(self, seconds: float) -> Self:
        """Advance time, reconciling as often as the real loop does during a rollout."""
        end = self.world.now + timedelta(seconds=seconds)
        while self.world.now < end:
            self.look()
            self.pass_time(TICK)
        return self

    def look(self) -> None:
        """Run everything that is due now."""
        self.controller.registry.run_once()
        self.controller.reconcile_due()

    def pass_time(self, span: timedelta) -> None:
        """Advance time without reconciling."""
        self.world.advance(span)
        self.seconds += span.total_seconds()

    def until(self, phase: Phase, within: float = 300) -> Self:
        """Advance time until the saved status has a phase."""
        end = self.world.now + timedelta(seconds=within)
        while self.status.phase is not phase:
            assert self.world.now < end, f"not {phase} within {within} s: {self.status.message}"
            self.run(TICK.total_seconds())
        return self

    @property
    def status(self) -> Status:
        """The saved status."""
        return self.home.status(NAME)

    @property
    def now(self) -> datetime:
        """The current simulated time."""
        return self.world.now

    def heard(self, reason: str) -> int:
        """How often an event was reported."""
        return sum(event.reason == reason for event in self.told)
