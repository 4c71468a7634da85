"""An edit for each field of the spec, and what the processes that serve clients then read."""

import json
from copy import deepcopy
from typing import Any

from sluice_core.governance.settings import read_serving_spec
from sluice_monitor.deployment import Deployment
from sluice_operator.controller.gateway.hosts import _build_answers, select_fields
from sluice_streams.deployment import DeploymentWatch
from sluice_streams.scoring.routes import find_routes

from support.operator.governed import GovernedWorld, model_of

STREAM = {
    "brokers": "kafka://broker:9092",
    "labels": "labels",
    "input": "in",
    "output": "out",
    "rejected": "bad",
}
SERVER = {
    "version": "own",
    "url": "http://own.invalid",
    "image": f"registry.invalid/own@sha256:{'0' * 64}",
    "port": 8000,
    "baseline": {"version": "0", "image": f"registry.invalid/own@sha256:{'1' * 64}"},
    "command": ["own"],
    "args": ["own"],
    "env": [{"name": "OWN", "value": "own"}],
    "request": {"rows": "rows"},
    "response": {"prediction": "p"},
    "identity": {"header": "x-version"},
    "objective": {"goal": "amount"},
    "sample": "s3://models/sample",
}
ALWAYS_ONE = {"classes": ["1"], "action": "Replace"}
_REQUIRED = {
    "stream": STREAM,
    "access": {"tokens": {}},
    "autoscaling": {"maxReplicas": 5},
    "retraining": {"cronJob": "train"},
}
"""What a section needs to be valid."""
_BY_SECTION: dict[str, dict[str, Any]] = {
    "": {
        "backend": {"server": "own"},
        "outputs": ALWAYS_ONE,
        "fallback": {
            "previous": False,
            "default": {"value": "1", "datatype": "INT64"},
            "timeout": "10ms",
        },
        "strategy": {"type": "Shadow"},
        "gates": [{"name": "lax", "metric": "ErrorRate", "margin": "9"}],
        "gateTemplates": [{"name": "house"}],
        "compatibility": {"accept": ["input/*"]},
        "rollback": {"bake": "1s"},
        "noDataLimit": "99h",
        "suspend": True,
        "progressDeadline": "1h",
        "revisionHistoryLimit": 1,
    },
    "model": model_of("v3")
    | {
        "requirements": ["own"],
        "memory": "1Gi",
        "replicas": 2,
        "secretName": "own",
        "setChampion": False,
        "allowMirroring": True,
    }
    | SERVER,
    "governance": {
        "owner": "own",
        "purpose": "own",
        "riskClass": "Low",
        "featureSources": [{"view": "own", "source": "own"}],
    },
    "stream": dict.fromkeys(
        ("secretName", "input", "output", "rejected", "labels", "events"), "own"
    )
    | dict.fromkeys(("log", "idField", "userField", "subjectField"), "own")
    | {"brokers": "kafka://own:9092", "replicas": 2, "maxLag": "1h"},
    "access": {
        "tokens": {"key": "own"},
        "oidc": {"issuer": "own", "audiences": ["own"], "jwksUri": "https://example.com/keys"},
        "allowedClients": ["own"],
        "anonymous": False,
        "limits": {"total": {"requests": 1}},
    },
    "autoscaling": {
        "minReplicas": 2,
        "maxReplicas": 9,
        "targetInFlight": "9",
        "targetLatency": "1s",
        "scaleDownDelay": "1m",
    },
    "monitor": dict.fromkeys(("falseAlarmsPerMonth", "minDrift", "minDecay"), "0.3")
    | dict.fromkeys(("warmUp", "interval", "maxAge", "maxSilence"), "1h")
    | {
        "enabled": False,
        "owner": "own",
        "runbook": "https://example.com",
        "ignoreColumns": ["own"],
        "kpis": [],
        "review": {},
    },
    "recording": {"sampleRate": "0.5", "maxSize": "2Gi", "retention": "24h"},
    "retraining": dict.fromkeys(("minInterval", "checkInterval", "timeout"), "1h")
    | dict.fromkeys(("minNewRecords", "maxRunsPerIncident", "historyLimit"), 10)
    | {
        "project": "own.yaml",
        "cronJob": "own",
        "triggers": ["NewData"],
        "schedule": "0 0 * * *",
        "suspend": True,
    },
    "notifications": {"receivers": ["own"]},
}
EDITS = {
    f"{section}.{name}".lstrip("."): value
    for section, own in _BY_SECTION.items()
    for name, value in own.items()
}


def edit(spec: dict[str, Any], path: str) -> dict[str, Any]:
    """Return a copy of a spec with another value in one field."""
    spec, (section, _, name) = deepcopy(spec), path.rpartition(".")
    place = spec.setdefault(section, dict(_REQUIRED.get(section, {}))) if section else spec
    place[name] = EDITS[path]
    if section == "model" and name in SERVER:
        of_url = {"url", "identity"}
        of_image = {"image", "port", "command", "args", "env", "baseline"}
        unused = of_image if name in of_url else of_url
        spec["model"] = {key: one for key, one in SERVER.items() if key not in unused}
        spec["model"]["allowMirroring"] = True
        spec["stream"] = {key: STREAM[key] for key in ("brokers", "labels", "rejected")}
    if section == "retraining":  # it needs an alias, and only one of its two runners
        spec["model"]["uri"] = "models:/churn@challenger"
        place["triggers"] = ["NewData"]
        place.pop("cronJob" if "project" in place else "", None)
    return spec


def read_outputs(world: GovernedWorld, revision: str) -> list[Any]:
    """Return the `outputs` that the gateway and the stream scorer send to a revision."""
    (watch := DeploymentWatch(lambda: world.body)).refresh()
    assert not watch.problem
    headers = (
        _read_gateway(world).get("outputs"),
        find_routes("churn", watch.latest, is_stale=False).outputs,
    )
    sent = (json.loads(one) if one else {} for one in headers)
    return [
        (one["revisions"].get(revision, one["default"]) if "revisions" in one else one) or None
        for one in sent
    ]


def read_shared(world: GovernedWorld) -> dict[str, Any]:
    """Return the settings that all revisions share, as each process reads them."""
    (watch := DeploymentWatch(lambda: world.body)).refresh()
    fallback, stream = _read_gateway(world).get("fallback", {}), watch.latest.stream
    return {
        "fallback": (fallback.get("default"), fallback.get("timeout_ms")),
        "stream": stream and stream.model_dump(exclude={"replicas", "max_lag"}),
        "monitor": Deployment.from_object(world.body).spec.enabled,
        "backend": world.spec.backend,
        "features": read_serving_spec(world.body).get("governance", {}).get("featureSources"),
    }


def _read_gateway(world: GovernedWorld) -> dict[str, Any]:
    route, error = _build_answers("churn", select_fields(world.body), (), "")
    assert not error
    return route["sluice.fallback"]["filter_context"] if route else {}
