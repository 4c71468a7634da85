"""ModelDeployments of the stack: what a user applies, and the progress of their rollouts."""

from dataclasses import dataclass
from typing import Any

from support.eventually import eventually
from support.stack.installation import Stack

SHADOW_THEN_CANARY = (
    {"mirror": {"percent": 100}},
    {"analysis": {"gates": ["better"], "maxDuration": "10m"}},
    {"mirror": {"percent": 0}},
    {"setWeight": 20},
    {"analysis": {"gates": ["slo"], "maxDuration": "10m"}},
    {"setWeight": 50},
    {"analysis": {"gates": ["slo"], "maxDuration": "10m"}},
)
ERRORS = {
    "name": "errors",
    "metric": "ErrorRate",
    "comparison": "Relative",
    "margin": "2",
    "maxBurst": 1,
}
SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "maxBurst": 1}
BETTER = {
    "name": "better",
    "metric": "Accuracy",
    "comparison": "Paired",
    "role": "Objective",
    "margin": "0",
}


def canary(trial: str) -> tuple[dict[str, Any], ...]:
    """Steps that give a candidate half of the traffic for at least the given time."""
    analysis = {"gates": ["slo"], "minDuration": trial, "maxDuration": "10m"}
    return ({"setWeight": 50}, {"analysis": analysis})


@dataclass(frozen=True, slots=True, kw_only=True)
class Deployment:
    """One ModelDeployment."""

    stack: Stack
    name: str
    slo: str = "0.05"
    """Share of requests that may fail. Above a bad candidate's failure rate, it would be safe."""
    replicas: int = 1
    least_shadow: str = ""
    """How long a shadow is analysed even if it is proven earlier."""
    v1_secret: str = ""
    """For serving with Seldon Core 1: the Secret with rclone's variables."""
    is_shared: bool = False
    """Whether its models run on the chart's Server instead of their own."""

    def apply(self, uri: str, **options: Any) -> None:
        """Start the rollout of a model. The options are those of `build_policy`."""
        spec = self.build_policy(**options)
        spec["model"]["uri"] = uri
        head = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
        self.stack.apply(head | {"metadata": {"name": self.name}, "spec": spec})

    def build_policy(
        self, *, shadow: bool = False, bake: str = "0s", trial: str = "20s"
    ) -> dict[str, Any]:
        """Return the spec without the URI of its model."""
        gates = (ERRORS, SLO | {"margin": self.slo})
        steps, gates = (SHADOW_THEN_CANARY, (*gates, BETTER)) if shadow else (canary(trial), gates)
        if shadow and self.least_shadow:
            mirror, proof, *rest = steps
            longer = proof["analysis"] | {"minDuration": self.least_shadow}
            steps = (mirror, {"analysis": longer}, *rest)
        spec = {
            "model": {"requirements": ["sluice"], "replicas": self.replicas},
            "strategy": {"type": "Canary", "steps": list(steps)},
            "gates": list(gates),
            "compatibility": {"accept": ["input/*"]},  # the users send every column
            "rollback": {"bake": bake},
        }
        if self.is_shared:
            spec["backend"] = {"isolation": "Shared"}
        if self.v1_secret:
            spec["backend"] = {"type": "SeldonV1", "ingress": "Istio"}
            spec["model"] = {"replicas": self.replicas, "secretName": self.v1_secret}
        return spec

    def status(self) -> dict[str, Any]:
        """The status that the operator reports."""
        found: dict[str, Any] = self.stack.get("modeldeployment", self.name).get("status", {})
        return found

    def await_phase(self, phase: str, uri: str, within: float = 300.0) -> dict[str, Any]:
        """Its status, once the attempt with a model is in a phase."""

        def reached() -> dict[str, Any]:
            status = self.status()
            tried = {(status.get(who) or {}).get("uri") for who in ("stable", "candidate")}
            last = (status.get("history") or [{}])[-1].get("revision", {}).get("uri")
            assert status.get("phase") == phase, _told(status)
            assert uri in {*tried, last}, _told(status)
            return status

        return eventually(reached, within=within, every=0.5)


def _told(status: dict[str, Any]) -> str:
    conditions = status.get("conditions", ())
    words = [f"{c['type']}={c['status']}: {c.get('message', '')}" for c in conditions]
    last = (status.get("history") or [{}])[-1]
    where = f"{status.get('phase')} at {status.get('step')}"
    return "; ".join((where, f"last {last.get('outcome')}: {last.get('cause')}", *words))
