"""State directories for the monitor, incidents and features screens."""

from pathlib import Path
from typing import Any

from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.local_mode.home import Home

from support.local.simulated import SimulatedLaptop, wanted

STREAM = {"brokers": "kafka://kafka.invalid:9092", "input": "in", "output": "out", "rejected": "no"}


def serve_churn(folder: Path) -> Home:
    """Return a state directory whose deployment `churn` is stable and can be retrained."""
    home = SimulatedLaptop.at(folder / ".sluice").wants("v1").until(Phase.HEALTHY).home
    body = home.objects.get(MODEL_DEPLOYMENT, "default", "churn")
    spec = body["spec"] | {"retraining": {"project": "sluice.yaml"}}
    home.objects.replace(MODEL_DEPLOYMENT, {**body, "spec": spec})
    return home


def write_stream(home: Home, name: str, lagging: str, summary: str, **worker: Any) -> None:
    """Add a deployment with one scorer, and otherwise the status of `churn`."""
    api = home.objects
    status = api.get(MODEL_DEPLOYMENT, "default", "churn")["status"]
    body = wanted("v1", name, stream=STREAM).to_dict()
    body = api.create(MODEL_DEPLOYMENT, body | {"metadata": {"name": name, "namespace": "default"}})
    condition = {"type": "StreamLagging", "status": lagging, "reason": "Lag", "message": summary}
    idle = {"name": "scorer", "state": "Running", "code": "", "message": ""}
    workers = [idle | {"lagRecords": 0, "lagSeconds": 0.0} | worker]
    status = status | {
        "conditions": [*status["conditions"], status["conditions"][0] | condition],
        "stream": {"replicas": 1, "workers": workers},
    }
    api.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})
