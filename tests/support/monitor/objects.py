"""A ModelMonitor and Incidents as the monitor writes them, for the commands that show them."""

from datetime import UTC, datetime, timedelta
from typing import Any

from sluice_core.api.incident import IncidentStatus
from sluice_core.api.modelmonitor import MonitorStatus
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import DEPLOYMENT_LABEL, INCIDENT, MODEL_MONITOR, Kind

PLAN = {
    "name": "plan",
    "alarm": True,
    "rows": 5000,
    "change": 0.2,
    "importance": 0.1,
    "message": "20 % are new, none in training",
    "bins": ["(missing)", "(new)", "basic", "plus"],
    "expected": [0, 0, 0.6, 0.4],
    "observed": [0, 0.2, 0.5, 0.3],
}


def hours_ago(hours: float) -> datetime:
    return datetime.now(UTC) - timedelta(hours=hours)


def measure(value: float, hours: float) -> dict[str, Any]:
    interval = {"lower": value - 0.01, "upper": value + 0.01}
    return {"at": hours_ago(hours), "rows": 1200, "value": value, **interval}


def write_monitor(api: KubernetesApi, namespace: str = "default", **changes: Any) -> None:
    """Write the ModelMonitor of `churn`, whose input `plan` has drifted for ten hours."""
    status = {
        "state": "Alarm",
        "message": "plan has drifted",
        "uri": "models:/churn/1",
        "since": hours_ago(48),
        "checkedAt": hours_ago(0),
        "rows": 24000,
        "incident": "churn-1",
        "retraining": "waits for minInterval",
        "inputs": [
            {"name": "zip", "rows": 5000, "change": 0.3, "importance": 0.01},
            {"name": "tenure", "rows": 5000, "change": 0.05, "importance": 0.8},
            PLAN,
        ],
        "inputCount": 40,
        "performance": {
            "name": "accuracy",
            "expected": 0.9,
            "measured": [measure(0.9, 30), measure(0.89, 20), measure(0.81, 6)],
            "estimated": [measure(0.9 if h > 10 else 0.85, h) for h in range(44, -1, -4)],
        },
        "kpis": [{"name": "revenue", "expected": 12345.6, "message": "no event has come"}],
        "history": [
            {
                "at": hours_ago(h),
                "rows": 50 * (h % 24),
                "impact": 0.04 + (h < 10) / 50,
                "alarm": h < 10,
            }
            for h in range(47, -1, -1)
        ],
        "conditions": [
            {"type": "Silence", "status": "False", "message": "rows are coming"},
            {"type": "LabelShift", "status": "Unknown", "message": "labels of one class only"},
            {"type": "InputDrift", "status": "True", "message": "plan has drifted"},
        ],
    }
    whole = MonitorStatus.model_validate(status | changes)
    _write(api, MODEL_MONITOR, (namespace, "churn"), {}, whole.to_dict())


def write_incident(
    api: KubernetesApi, namespace: str = "default", number: int = 1, **changes: Any
) -> None:
    """The incident of that drift."""
    status = {
        "severity": "warning",
        "owner": "growth",
        "summary": "plan has drifted",
        "signals": ["InputDrift"],
        "openedAt": hours_ago(10),
        "evidence": [PLAN],
        "timeline": [{"at": hours_ago(10), "reason": "InputDrift", "message": "plan has drifted"}],
    }
    spec = {"number": number, "revision": "churn-0a1b2c3d"}
    whole = IncidentStatus.model_validate(status | changes)
    _write(api, INCIDENT, (namespace, f"churn-{number}"), spec, whole.to_dict())


def _write(api: KubernetesApi, kind: Kind, key: tuple[str, str], spec: Any, status: Any) -> None:
    metadata = {"namespace": key[0], "name": key[1], "labels": {DEPLOYMENT_LABEL: "churn"}}
    body = {"metadata": metadata, "spec": {"deployment": "churn", **spec}}
    api.replace_status(kind, {**(api.get(kind, *key) or api.create(kind, body)), "status": status})
