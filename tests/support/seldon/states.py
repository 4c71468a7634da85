"""The statuses that the Seldon Core 2 control plane would report. Pure, for 2.6.0 and 2.10.2.

This follows Seldon's source and observed behaviour: conditions, messages, scheduler rejections and
the quirks of each version. There is no data plane, and routes are plain values.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from sluice_core.types import Routes
from sluice_kube.resources import Object

Plain = dict[str, Any]
EPOCH_OF_TIME = "2025-12-31T00:00:00Z"


@dataclass(frozen=True, kw_only=True)
class Manner:
    """How one Seldon behaves."""

    version: str = "2.6.0"
    """2.6.0 or 2.10.2. They differ in how a rejected Experiment looks, and in noise."""
    load_seconds: float = 0.0
    """The time until a new Model (or predictor) is ready."""
    route_seconds: float = 0.0
    """The time until routes follow an accepted Experiment (or VirtualService)."""
    failing: Mapping[str, str] = field(default_factory=dict)
    """Maps part of a storage URI to the reason why such models never load."""

    def failure(self, uri: str) -> str:
        """Why a model cannot be loaded; empty if it can."""
        known = self.failing.items()
        return next((reason for part, reason in known if part in uri), "")


def condition(kind: str, happy: bool | None, message: str = "", reason: str = "") -> Plain:
    """One condition in Knative's shape; `message` and `reason` are as Seldon swaps them."""
    status = "Unknown" if happy is None else str(happy)
    body = {"type": kind, "status": status, "lastTransitionTime": EPOCH_OF_TIME}
    return body | {k: v for k, v in (("message", message), ("reason", reason)) if v}


def model_status(
    body: Object, age: float, manner: Manner, servers: Collection[str], unfit: str = ""
) -> Plain:
    """Status of a Model whose generation Seldon has known for `age` seconds.

    `unfit` is the reason why its Secret is unusable.
    """
    spec, generation = body["spec"], body["metadata"].get("generation", 1)
    wanted = spec.get("server")
    failure = unfit or manner.failure(spec["storageUri"])
    if wanted and wanted not in servers:
        happy, state, why = False, "ScheduleFailed", f"no server named {wanted} with capacity"
    elif age < manner.load_seconds:
        happy, state, why = False, "ModelProgressing", ""
    elif failure:
        happy, state, why = False, "ModelFailed", failure
    else:
        happy, state, why = True, "ModelAvailable", ""
    status = {
        "replicas": spec.get("replicas", 1) if happy else 0,
        "conditions": [
            condition("ModelReady", happy, state, why),
            condition("Ready", happy, state, why),
        ],
    }
    if manner.version == "2.10.2":
        status["modelgwReady"] = (
            f"ModelCreate(generation {generation}: No model gateway available) "
        )
    return status


def unavailable_status() -> Plain:
    """Status of a Model whose servers have died."""
    state = "ModelProgressing"
    conditions = [condition(kind, happy=False, message=state) for kind in ("ModelReady", "Ready")]
    return {"replicas": 0, "conditions": conditions}


def is_able(body: Object) -> bool:
    """Whether a simulated Model can receive traffic."""
    conditions = (body.get("status") or {}).get("conditions") or ()
    return any(one["type"] == "ModelReady" and one["status"] == "True" for one in conditions)


def refusal(spec: Mapping[str, Any], others: Collection[Mapping[str, Any]]) -> str:
    """Why Seldon's scheduler rejects an Experiment; empty if it accepts it."""
    names = [one["name"] for one in spec.get("candidates") or ()]
    mirror, default = spec.get("mirror"), spec.get("default")
    if default and any(other.get("default") == default for other in others):
        return f"resource {default} is the default of another experiment"
    if default and default not in names:
        return f"default {default} is not among the candidates"
    if not names and not mirror:
        return "neither candidates nor mirror"
    every = [*names, *([mirror["name"]] if mirror else [])]
    doubled = next((name for name in every if every.count(name) > 1), "")
    return f"{doubled} is there twice" if doubled else ""


def experiment_status(spec: Mapping[str, Any], able: Collection[str]) -> Plain:
    """Status of an Experiment that the scheduler has accepted."""
    candidates = all(one["name"] in able for one in spec.get("candidates") or ())
    mirror = not spec.get("mirror") or spec["mirror"]["name"] in able
    return {
        "conditions": [
            condition("CandidatesReady", candidates, reason=_ready("Candidates", candidates)),
            condition("ExperimentReady", candidates and mirror),
            condition("MirrorReady", mirror, reason=_ready("Mirror", mirror)),
            condition("Ready", candidates and mirror),
        ]
    }


def refused_status(status: Mapping[str, Any], reason: str, manner: Manner) -> Plain | None:
    """The status after the scheduler rejects an update; None if it does not change."""
    if manner.version == "2.10.2":
        return None
    kept = [one for one in status.get("conditions") or () if one["type"] != "ModelReady"]
    text = f"rpc error: code = FailedPrecondition desc = {reason}"
    return {**status, "conditions": [*kept, condition("ModelReady", happy=False, reason=text)]}


def model_routes(default: str, spec: Mapping[str, Any] | None, able: Collection[str]) -> Routes:
    """Routes of a Model that is the default of an accepted Experiment, or of none.

    If any listed model is unavailable, all traffic goes to the default. A listed model has a sticky
    route whatever its weight. The default itself is not reported while it has no weight.
    """
    if default not in able:
        return Routes()
    everybody = [*(spec or {}).get("candidates", ()), *_mirrors(spec)]
    if spec is None or any(one["name"] not in able for one in everybody):
        return Routes(weights={default: 100})
    total = sum(one["weight"] for one in spec["candidates"])
    weights = {one["name"]: one["weight"] * 100 // total for one in spec["candidates"]}
    if not weights[default]:
        del weights[default]
    return Routes(weights=weights, mirror={one["name"]: one["percent"] for one in _mirrors(spec)})


def _mirrors(spec: Mapping[str, Any] | None) -> list[Plain]:
    return [dict(spec["mirror"])] if spec and spec.get("mirror") else []


def _ready(what: str, happy: bool) -> str:
    return f"{what} ready" if happy else f"{what} not ready"
