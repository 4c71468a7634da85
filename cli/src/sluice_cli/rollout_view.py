"""Builds and renders a rollout's view: desired and observed traffic, and each gate's evidence."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from rich.console import RenderableType
from rich.table import Table
from rich.text import Text
from sluice_core.model_name import format_model
from sluice_core.phase import TRIAL_PHASES
from sluice_kube.resources import Object, name_of
from sluice_operator.controller.model_names import add_model_names
from sluice_operator.registry.uri import parse_version

from sluice_cli.output import TitledPanel

RolloutView = dict[str, Any]
"""What `sluice rollout get -o json` prints."""

MAX_SEGMENT_ROWS = 12
"""The maximum number of segments shown per gate."""
_PHASE_STYLES = {
    "Healthy": "bold green",
    "RolledBack": "bold red",
    "RollingBack": "bold red",
    "Failed": "bold red",
    "Degraded": "bold red",
    "Stopped": "bold yellow",
    "Paused": "bold yellow",
}
_NOTES = {
    "QualityJudged": "quality",
    "Compatible": "compatibility",
    "UsersCounted": "users",
    "FollowingAlias": "registry",
    "RegistryUpdated": "registry",
    "MonitorOk": "monitor",
    "AccessEnforced": "access",
}
"""The conditions that are shown on their own line, with that line's label."""
_VERDICT_STYLES = {"Harm": "bold red", "Safe": "bold green", "Inconclusive": "yellow"}


def build_view(body: Object) -> RolloutView:
    """Build the rollout view from a ModelDeployment."""
    status, spec = body["status"], body["spec"]
    traffic = status["traffic"]
    serving = {one["name"]: one for one in status.get("serving", ())}
    conditions = [_condition_to_dict(one) for one in status["conditions"]]
    roles = (*_ROLES, "standby") if status.get("standby") else _ROLES
    return {
        "name": name_of(body),
        "at": datetime.now(UTC).isoformat(),
        "phase": status["phase"],
        "message": status["message"],
        "attempt": status["attempt"],
        **{role: (status.get(role) or {}).get("name") for role in roles},
        "models": {r["name"]: r["uri"] for r in (status.get(role) for role in roles) if r},
        "step": _current_step(status),
        "weight": traffic["desiredWeight"],
        "mirror": traffic["mirrorPercent"],
        "peakWeight": traffic["peakWeight"],
        "observed": _observed_traffic(serving),
        "ready": sorted(name for name, one in serving.items() if one["ready"]),
        "failed": {name: one["message"] for name, one in serving.items() if one.get("failed")},
        "gates": [_gate_to_dict(gate) for gate in status.get("gates") or spec.get("gates") or ()],
        "conditions": conditions,
        "history": [_attempt_to_dict(past) for past in status.get("history", ())],
        "rejected": list(status.get("rejected", ())),
        "error": _find_error(traffic, conditions),
        "outage": _find_outage(status, conditions),
        "modelNames": _name_models(status, roles),
    }


_ROLES = ("stable", "candidate", "previous")


def _name_models(status: Mapping[str, Any], roles: Sequence[str]) -> dict[str, str]:
    """Return the name and version of each revision's model, including those in the history."""
    past = (attempt["revision"] for attempt in status.get("history", ()))
    revisions = *past, *filter(None, map(status.get, roles))
    return {one["name"]: one.get("model") or format_model(one["uri"]) for one in revisions}


def _current_step(status: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the step in progress, or None."""
    phase, step = (status.get("pause") or status)["phase"], status.get("step") or {}
    if phase not in TRIAL_PHASES or step["index"] >= step["total"]:
        return None
    return {name: step[name] for name in ("index", "total", "title")}


def _observed_traffic(serving: Mapping[str, dict[str, Any]]) -> dict[str, Any] | None:
    """Return the traffic that the router reports, or None if it cannot be read."""
    weights = {name: one.get("observedWeight") for name, one in serving.items()}
    if None in weights.values():
        return None
    mirror = {name: one.get("observedMirror") for name, one in serving.items()}
    return {
        "weights": {name: weight for name, weight in weights.items() if weight},
        "mirror": {name: part for name, part in mirror.items() if part},
    }


def _gate_to_dict(gate: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a gate from the status, or from the spec if no rollout has run yet."""
    shown = {name: gate.get(name) for name in ("name", "role", "metric")}
    if "verdict" not in gate or "message" not in gate:
        return shown | {"verdict": "Inconclusive", "explanation": "not evaluated yet"}
    effect = {"estimate": "estimate", "low": "lower", "high": "upper"}
    return shown | {
        "verdict": gate["verdict"],
        "explanation": gate["message"],
        "samples": gate["samples"],
        "eHarm": gate.get("eHarm"),
        "eSafe": gate.get("eSafe"),
        "effect": {name: gate.get(field) for name, field in effect.items()},
        "error": gate.get("error", ""),
        **{name: gate[name] for name in ("segments", "unjudgedColumns") if name in gate},
    }


def _condition_to_dict(condition: Mapping[str, Any]) -> dict[str, Any]:
    fields = {name: condition[name] for name in ("type", "reason", "message")}
    return fields | {"status": condition["status"] == "True"}


def _attempt_to_dict(past: Mapping[str, Any]) -> dict[str, Any]:
    return {
        "attempt": past["number"],
        "revision": past["revision"]["name"],
        "uri": past["revision"]["uri"],
        "outcome": past["outcome"],
        "cause": past["cause"],
        "peakWeight": past["peakWeight"],
        "endedAt": past["endedAt"],
    }


def _find_outage(status: Mapping[str, Any], conditions: list[dict[str, Any]]) -> str:
    """Return why the stable model does not serve requests, or "" if it does."""
    failing = (one for one in conditions if one["type"] == "Ready" and not one["status"])
    return next((one["message"] for one in failing), "") if status.get("stable") else ""


def _find_error(traffic: Mapping[str, Any], conditions: list[dict[str, Any]]) -> str:
    """Return the error that blocks the rollout or prevents reading its traffic, if any."""
    stalled = next(one for one in conditions if one["type"] == "Stalled")
    blocking = {"TemplateUnmet", "EngineRefused"}
    return str(stalled["message"] if stalled["reason"] in blocking else traffic.get("error", ""))


def render_rollout(view: RolloutView) -> RenderableType:
    """Render the full view of one deployment."""
    body: list[RenderableType] = [format_headline(view), _traffic_table(view)]
    if view["gates"]:
        body.append(_render_gates(view))
    if any("segments" in gate for gate in view["gates"]):
        body.append(_segments_table(view))
    if view["error"]:
        body.append(Text(f"engine: {view['error']}", style="red"))
    body += (
        Text(f"{_NOTES[one['type']]}: {one['message']}", style="" if one["status"] else "yellow")
        for one in view["conditions"]
        if one["type"] in _NOTES
        and one["message"] not in view["message"]
        and one["reason"] != "Compatible"
        and not (one["reason"] == "Incompatible" and view["phase"] == "Paused")
    )
    return TitledPanel(f"{view['name']} · attempt {view['attempt']}", *body)


def format_headline(view: RolloutView) -> Text:
    """Format the phase and step, with the status message below them."""
    step = view["step"]
    text = Text(view["phase"], style=_PHASE_STYLES.get(view["phase"], "bold cyan"))
    if step:
        text.append(f"  step {step['index'] + 1}/{step['total']} ({step['title']})", style="cyan")
    text.append(f"\n{add_model_names(view['message'], view['modelNames'])}", style="default")
    return text


def _traffic_table(view: RolloutView) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("revision", "model", "role", "desired", "observed", "mirror", "ready"):
        table.add_column(column, style="bold" if column == "revision" else "")
    observed = view["observed"] or {"weights": {}, "mirror": {}}
    for role in (*_ROLES, "standby"):
        name = view.get(role)
        if name is None:
            continue
        weight = "?" if view["observed"] is None else f"{observed['weights'].get(name, 0)}%"
        mirror, uri = observed["mirror"].get(name, 0), view["models"][name]
        table.add_row(
            name,
            Text(uri if parse_version(uri) else view["modelNames"][name], overflow="fold"),
            role,
            f"{_desired_weight(view, role)}%",
            weight,
            f"{mirror}%" if mirror else "",
            Text("yes", "green") if name in view["ready"] else Text("no", "red"),
        )
    return table


def _desired_weight(view: RolloutView, role: str) -> int:
    match role:
        case "candidate":
            return int(view["weight"])
        case "stable":
            return 100 - int(view["weight"])
        case _:
            return 0


def _render_gates(view: RolloutView) -> RenderableType:
    if not view["candidate"] and not any("samples" in gate for gate in view["gates"]):
        names = ", ".join(gate["name"] for gate in view["gates"])
        return Text(f"gates: {names}; not evaluated, because there is no candidate")
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("gate", "role", "verdict", "evidence"):
        table.add_column(column, style="bold" if column == "gate" else "")
    for gate in view["gates"]:
        verdict = Text(gate["verdict"], _VERDICT_STYLES[gate["verdict"]])
        table.add_row(gate["name"], gate["role"], verdict, Text(gate["explanation"]))
    return table


def _segments_table(view: RolloutView) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("gate", "segment", "share", "labels", "stable", "candidate", "verdict"):
        table.add_column(column, style="bold" if column == "gate" else "")
    for gate in view["gates"]:
        segments, digits = (
            gate.get("segments", ()),
            ".1%" if gate["metric"] == "Accuracy" else ".4g",
        )
        for one in segments[:MAX_SEGMENT_ROWS]:
            verdict = "unproven" if one["verdict"] == "Inconclusive" else one["verdict"]
            table.add_row(
                gate["name"],
                Text(f"{one['column']}={one['value']}"),
                f"{one['share']:.1%}",
                f"{one['labels']:,}",
                *(f"{one[who]:{digits}}" if who in one else "" for who in ("stable", "candidate")),
                Text(verdict + (" (thin)" if one["thin"] else ""), _VERDICT_STYLES[one["verdict"]]),
            )
        if segments[MAX_SEGMENT_ROWS:]:
            table.add_row(gate["name"], "more: see `sluice rollout explain`")
    return table
