"""Writes a rollout as the JSON of `sluice rollout get`. No screen reads this form."""

from typing import Any

from sluice_core.model_name import EXTERNAL_PREFIX
from sluice_core.phase import show_log_outcome
from sluice_kube.resources import Object

from sluice.services.installation.target import Target
from sluice.services.rollouts.gate_line import NOT_EVALUATED
from sluice.services.rollouts.snapshot import ROLES, STOPPED, Snapshot

_COPIED = ("accepted", "followUp", "backtest", "holds", "forecast", "waivers")
_COPIED_FROM_GATE = ("segments", "unjudgedColumns", "concern", "tradeOff", "warningCode", "review")


def build_view(target: Target, snapshot: Snapshot) -> dict[str, Any]:
    """Return the JSON. Its phase and message are the last saved ones, also for an earlier spec."""
    if "status" not in snapshot.body:
        unknown = {"stable": None, "candidate": None, "step": None, "weight": 0, "outage": ""}
        return {"name": snapshot.name, "phase": "Pending", "modelNames": {}, **unknown}
    status, stored, revisions = snapshot.status, snapshot.body["status"], snapshot.revisions
    step, weights = snapshot.step, snapshot.weights
    optional = {
        "why": snapshot.summarize_loss(status.attempt),
        "stream": snapshot.stream,
        "governance": status.governance and _describe_governance(target, snapshot),
        **{name: stored.get(name) for name in _COPIED},
        "logOnly": snapshot.is_log_only,
        "unattended": snapshot.is_unattended,
        "baseUrl": snapshot.base_url,
        "routes": [one.to_dict(target) for one in snapshot.routes],
    }
    return {
        "name": snapshot.name,
        "at": snapshot.now.isoformat(),
        "phase": status.phase if snapshot.is_running else STOPPED,
        "message": snapshot.mark_stopped(status.message),
        "attempt": status.attempt,
        **dict.fromkeys(ROLES[:-1]),
        **{role: one.name for role, one in revisions.items()},
        "models": {one.name: one.uri for one in revisions.values()},
        "step": step and {"index": step.index, "total": step.total, "title": step.title},
        "weight": status.traffic.desired_weight,
        "mirror": status.traffic.mirror_percent,
        "peakWeight": status.traffic.peak_weight,
        "observed": None if weights is None else {"weights": weights, "mirror": snapshot.mirrors},
        "ready": snapshot.ready,
        "failed": {one.name: one.message for one in status.serving if one.failed},
        "gates": [
            *map(_gate_to_dict, stored.get("gates") or snapshot.body["spec"].get("gates") or ())
        ],
        "conditions": [
            {"type": one.type, "reason": one.reason, "message": one.message, "status": one.is_true}
            for one in status.conditions
        ],
        "history": [*map(_attempt_to_dict, stored.get("history", ()))],
        "rejected": list(status.rejected),
        "error": snapshot.error,
        "outage": snapshot.outage,
        "modelNames": snapshot.model_names,
        **{name: value for name, value in optional.items() if value},
    }


def _describe_governance(target: Target, snapshot: Snapshot) -> Object:
    """Return how the desired model stands. `waiting` is the model that the policy holds, if any."""
    governance, stored = snapshot.governance, snapshot.body["status"]["governance"]
    unmet = (one for one in governance.requirements if not one.met)
    return {
        **{name: stored[name] for name in ("policy", "riskClass", "digest", "policyDigest")},
        "unmet": [{"name": one.name, "message": one.message} for one in unmet],
        "waiting": snapshot.held and snapshot.held.uri,
        "rejected": snapshot.is_rejected,
        **({"changes": list(snapshot.held_fields)} if snapshot.held_fields else {}),
        **({"tradeOff": governance.trade_off.state} if governance.trade_off else {}),
        "command": target.format_command("approvals", snapshot.name),
    }


def _gate_to_dict(gate: Object) -> Object:
    """Convert a gate from the status, or from the spec if no rollout has run yet."""
    shown = {name: gate.get(name) for name in ("name", "role", "metric")}
    if "verdict" not in gate or "message" not in gate:
        return shown | {"verdict": "Inconclusive", "explanation": NOT_EVALUATED}
    effect = {"estimate": "estimate", "low": "lower", "high": "upper"}
    return shown | {
        "verdict": gate["verdict"],
        "explanation": gate["message"],
        "samples": gate["samples"],
        "eHarm": gate.get("eHarm"),
        "eSafe": gate.get("eSafe"),
        "effect": {name: gate.get(field) for name, field in effect.items()},
        "error": gate.get("error", ""),
        **{name: gate[name] for name in _COPIED_FROM_GATE if name in gate},
    }


def _attempt_to_dict(past: Object) -> Object:
    is_logged = past["revision"]["uri"].startswith(EXTERNAL_PREFIX)
    shown = {"recommendation": show_log_outcome(past["outcome"], past.get("code", ""))}
    return (shown if is_logged else {}) | {
        "attempt": past["number"],
        "revision": past["revision"]["name"],
        "uri": past["revision"]["uri"],
        "outcome": past["outcome"],
        "cause": past["cause"],
        "peakWeight": past["peakWeight"],
        "endedAt": past["endedAt"],
    }
