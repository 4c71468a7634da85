"""Deployments in every state that the overview distinguishes, made by the real controller."""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Self

from sluice_core.api.incident import IncidentStatus
from sluice_core.types import ActionVerb
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    GOVERNANCE_POLICY,
    INCIDENT,
    MODEL_DEPLOYMENT,
    Kind,
    Object,
)
from sluice_operator.local_mode.home import NAMESPACE, Home
from sluice_operator.simulation.behaviour import Behaviour

from support.local.simulated import FAILING, HEALTHY, SimulatedLaptop, wanted
from support.rollout.clearance import digest_of, policy_body

STRICT = [{"name": "errors", "metric": "ErrorRate", "margin": "1.1"}]
MANUAL = {"type": "Canary", "steps": [{"setWeight": 10}, {"approval": {}}, {"setWeight": 100}]}


class Simulation:
    """One deployment in its own simulated world, whose first model is stable."""

    def __init__(self, folder: Path, name: str, team: str, risk: str, **spec: Any) -> None:
        self.name, self.laptop = name, SimulatedLaptop.at(folder / name)
        self.laptop.world.now = datetime.now(UTC) - timedelta(minutes=12)
        owner = {"owner": f"{team}@example.com", "purpose": f"Predicts {name}", "riskClass": risk}
        self._spec = {"governance": owner, **spec}
        self.deploy(1).until(phase="Healthy")

    @property
    def body(self) -> Object:
        return self.laptop.home.rollouts.find(self.name)

    def deploy(self, version: int, behaviour: Behaviour = HEALTHY, **spec: Any) -> Self:
        uri = f"models:/{self.name}/{version}"
        self.laptop.world.behaviours[uri] = behaviour
        model = {"uri": uri, "digest": digest_of(uri)}
        self.laptop.home.apply(wanted("1", self.name, model=model, **self._spec | spec))
        self.laptop.run(0.5)
        return self

    def until(self, **status: str) -> Self:
        for _ in range(600):
            if status.items() <= self.body["status"].items():
                return self
            self.laptop.run(0.5)
        raise AssertionError(self.body["status"]["message"])

    def count(self) -> Self:
        """Run until the status shows the first requests."""
        while not self.body["status"]["gates"][0]["samples"]:
            self.laptop.run(0.5)
        return self

    def act(self, verb: ActionVerb) -> Self:
        home = self.laptop.home
        home.ask(self.name, verb, home.rollouts.revision_for(self.name, verb), "checking the data")
        return self


def simulate_fleet(folder: Path) -> Iterator[Object]:
    """Yield eight deployments, each in another state."""
    yield Simulation(folder, "demand", "supply", "Low").body
    one = Simulation(folder, "fraud", "payments", "High")
    yield one.deploy(2, FAILING).until(phase="RolledBack").body
    one = Simulation(folder, "ranking", "search", "Low").deploy(2, gates=STRICT)
    yield one.until(code="WaitingForGates").count().body
    one = Simulation(folder, "pricing", "revenue", "Medium").deploy(2, strategy=MANUAL)
    yield one.until(code="WaitingForApproval").count().body
    one = Simulation(folder, "churn", "growth", "Low").deploy(2).until(phase="Progressing")
    yield one.act(ActionVerb.PAUSE).until(phase="Paused").body
    one = Simulation(folder, "delays", "operations", "Low").deploy(2).until(phase="Progressing")
    one.laptop.world.metrics_down = True
    yield one.until(code="WaitingForMetrics").body
    one = Simulation(folder, "routing", "support", "Medium")
    one.laptop.world.behaviours["models:/routing/1"] = Behaviour(broken="out of memory")
    yield one.until(phase="Degraded").body
    one = Simulation(folder, "credit", "risk", "Medium")
    one.laptop.home.objects.put(GOVERNANCE_POLICY, policy_body())
    yield one.deploy(2).until(code="WaitingForClearance").body


def build_incident(deployment: str, number: int = 1, **changes: Any) -> Object:
    """An incident as the monitor writes it."""
    opened = datetime.now(UTC) - timedelta(hours=3)
    summary = "The input region has drifted, and the estimated accuracy fell from 0.91 to 0.85."
    status = {"severity": "warning", "summary": summary, "openedAt": opened} | changes
    return {
        "metadata": {"name": f"{deployment}-{number}", "labels": {DEPLOYMENT_LABEL: deployment}},
        "spec": {"deployment": deployment, "number": number, "revision": f"{deployment}-0a1b2c3d"},
        "status": IncidentStatus.model_validate(status).to_dict(),
    }


def store_copy(
    api: KubernetesApi, kind: Kind, body: Object, namespace: str = NAMESPACE, name: str = ""
) -> Object:
    """Create a copy of an object, whose status is about its current spec."""
    metadata = {"namespace": namespace, "name": name or body["metadata"]["name"]}
    metadata["labels"] = body["metadata"].get("labels", {})
    created = api.create(kind, {"metadata": metadata, "spec": body["spec"]})
    observed = {"observedGeneration": 1} if kind == MODEL_DEPLOYMENT else {}
    return api.replace_status(kind, {**created, "status": body["status"] | observed})


def store_fleet(root: Path, bodies: Iterable[Object], incidents: Iterable[Object] = ()) -> Home:
    """Return a new state directory with these deployments and incidents."""
    home = Home(root=root)
    home.create()
    for kind, objects in ((MODEL_DEPLOYMENT, bodies), (INCIDENT, incidents)):
        for body in objects:
            store_copy(home.objects, kind, body)
    return home
