"""The operator on an in-memory API server, with policies and approvals."""

from dataclasses import dataclass, field
from typing import Any

from sluice_core.api.gate_templates import resolve_spec
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance import compute_policy_digest
from sluice_core.types import DesiredTraffic
from sluice_kube.resources import (
    GATE_TEMPLATE,
    GOVERNANCE_POLICY,
    MODEL_APPROVAL,
    MODEL_DEPLOYMENT,
    Kind,
)
from sluice_operator.controller.governance_objects import GOVERNANCE_KINDS
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.rollout.revision import build_revision
from sluice_operator.simulation.world import World
from typing_extensions import override

from support.kube.memory_api_server import MemoryApiServer
from support.operator.world import NAME, NAMESPACE, OperatorWorld
from support.rollout.clearance import (
    GOVERNANCE,
    OWNER,
    VALIDATOR,
    approval_body,
    digest_of,
    policy_body,
)

PLAN: dict[str, Any] = {
    "strategy": {
        "type": "Canary",
        "ungated": True,
        "steps": [
            {"mirror": {"percent": 50}},
            {"pause": {"duration": "5s"}},
            {"setWeight": 10},
            {"pause": {"duration": "5s"}},
        ],
    },
    "rollback": {"bake": "0s"},
    "progressDeadline": "30s",
    "governance": GOVERNANCE,
}


def model_of(version: str) -> dict[str, str]:
    return {"uri": f"s3://models/{version}", "digest": digest_of(version)}


def revision_of(version: str) -> str:
    return build_revision(NAME, Spec.model_validate(PLAN | {"model": model_of(version)})).name


@dataclass(kw_only=True)
class RecordingWorld(World):
    loaded: set[str] = field(default_factory=set)

    @override
    def route(self, name: str, routing: DesiredTraffic) -> None:
        self.loaded |= {one.uri.rpartition("/")[2] for one in routing.revisions}
        super().route(name, routing)


@dataclass
class GovernedWorld(OperatorWorld):
    world: RecordingWorld = field(default_factory=RecordingWorld)
    asked: int = 0

    @override
    def __post_init__(self) -> None:
        self.memory = MemoryApiServer(lambda: self.world.now)
        super().__post_init__()

    @override
    def watch(self) -> None:
        for kind in (*GOVERNANCE_KINDS, GATE_TEMPLATE):
            self.event_handler.read(self.memory, kind, "")
        super().watch()

    @property
    def loaded(self) -> set[str]:
        """The versions for which the operator has ever requested a model server."""
        return self.world.loaded

    @property
    def running(self) -> set[str]:
        return {uri.rpartition("/")[2] for uri, _ in self.world.running.values()}

    def put(self, kind: Kind, body: dict[str, Any]) -> str:
        """Create or replace an object, and return its name."""
        name, namespace = body["metadata"]["name"], NAMESPACE if kind.namespaced else ""
        self.memory.delete(kind, namespace, name)
        metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
        self.memory.create(kind, body | {"metadata": metadata})
        return name

    def govern(self, name: str = "production", **spec: Any) -> None:
        self.put(GOVERNANCE_POLICY, policy_body(name, **spec))

    def deploy(self, version: str, **changes: Any) -> None:
        self.apply("", **PLAN | {"model": model_of(version)} | changes)

    def decide(self, version: str, by: str, role: str | None, *more: str, **spec: Any) -> str:
        """Record a decision under the rollout policy that the deployment has now."""
        self.watch()
        own = self.body["spec"]
        if own.get("gateTemplates"):
            self.work()
            policy_digest = self.governance["policyDigest"]
        else:
            policy_digest = compute_policy_digest(resolve_spec(Spec.model_validate(own)))
        body = approval_body((digest_of(version), policy_digest), by, role, *more, **spec)
        return self.put(MODEL_APPROVAL, body)

    def approve(self, version: str, **spec: Any) -> None:
        self.decide(version, OWNER, "Owner")
        self.decide(version, VALIDATOR, "Validator", **spec)

    def release(self, version: str, **changes: Any) -> None:
        """Deploy and approve a model, and wait until it is stable."""
        self.deploy(version, **changes)
        self.approve(version)
        self.until(lambda: self.stable == version)

    def act(self, verb: str, version: str) -> str:
        """Request an action, and return its name."""
        self.asked += 1
        self.ask(verb, revision_of(version), f"action-{self.asked}")
        return f"action-{self.asked}"

    def until(self, holds: Any, within: int = 120) -> None:
        for _ in range(within):
            self.run(1)
            if holds():
                return
        raise AssertionError(self.status)

    def delete(self) -> None:
        """Delete the deployment, and wait until it is gone."""
        self.memory.delete(MODEL_DEPLOYMENT, NAMESPACE, NAME)
        self.until(lambda: not self.memory.list(MODEL_DEPLOYMENT))

    def share_of(self, version: str) -> int:
        return self.world.routes.weights.get(revision_of(version), 0)

    def condition(self, name: str = "Approved") -> dict[str, str]:
        return next(one for one in self.status["conditions"] if one["type"] == name)

    def replays(self) -> list[bool]:
        """Whether each recorded decision replays."""
        rollouts = Rollouts(cluster=self.memory, namespace=NAMESPACE)
        attempts = range(1, self.status["attempt"] + 1)
        return [one.equal for number in attempts for one in rollouts.replay(NAME, number)]

    @property
    def governance(self) -> dict[str, Any]:
        return self.status["governance"]

    @property
    def stable(self) -> str:
        return self.status.get("stable", {}).get("uri", "").rpartition("/")[2]
