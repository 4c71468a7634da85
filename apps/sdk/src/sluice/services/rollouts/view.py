"""Builds a rollout's view: desired and observed traffic, and each gate's evidence."""

from collections.abc import Collection, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from sluice_core.api.backends import BackendType
from sluice_core.api.holds import Hold, HoldKind, build_change_hold
from sluice_core.api.metric import select_metrics
from sluice_core.api.serving import STREAM_LAGGING
from sluice_core.model_name import EXTERNAL_PREFIX, format_model
from sluice_core.phase import TRIAL_PHASES, show_log_outcome
from sluice_core.text import format_count
from sluice_judge.pair_evidence import Concern
from sluice_kube.resources import Object, name_of
from sluice_operator.controller.model_names import add_model_names
from sluice_operator.registry.uri import parse_version

if TYPE_CHECKING:
    from sluice_judge.explain.result import Explanation

RolloutView = dict[str, Any]
"""What `sluice rollout get -o json` prints."""
SHARE_METRICS = select_metrics(lambda one: one.is_share)
"""The metrics whose segments show a percentage."""
_CONCERNS: Mapping[str, str] = {
    Concern.RECENT_LOSS: "Recent loss",
    Concern.NO_ANCHOR: "No anchor",
    Concern.CUMULATIVE_LOSS: "Cumulative loss",
    Concern.UNTRUSTED: "Untrusted finding",
    Concern.CONSTANT_STABLE: "Stable is constant",
    Concern.STABLE_AT_CHANCE: "Stable is at chance",
    Concern.UNRELATED_LABELS: "Labels do not fit",
    Concern.OTHER_UNIT: "Labels in another unit",
    Concern.PLACEHOLDER_LABEL: "Placeholder label",
    Concern.UNLABELLED_DAYS: "Days without labels",
    Concern.COMMON_CLASS: "Positive class is common",
    Concern.REPEATED_ROWS: "Repeated rows",
    Concern.UNWEIGHTED: "Weight not judged",
    Concern.LOSS_NOT_JUDGED: "Custom loss not judged",
    Concern.SHARED_FAILURES: "Both versions fail",
    Concern.WITHDRAWN: "No longer Safe",
    Concern.SUSPECTED: "Harm suspected",
}
"""The label of each concern that is not a trade-off."""
_NO_STABLE = "NoStableRevision"
_NOTES = {
    "QualityJudged": "quality",
    "Compatible": "compatibility",
    "ChecksLimited": "not checked",
    "ModelUnchanged": "identity",
    "FeaturesVerified": "features",
    "UsersCounted": "users",
    "FollowingAlias": "registry",
    "RegistryUpdated": "registry",
    "MonitorOk": "monitor",
    "AccessEnforced": "access",
    "NotificationsDelivered": "notifications",
}
"""The conditions that are shown on their own line, with that line's label."""
_TROUBLES = {
    "LabelsOnTime": "labels",
    "PredictionsRecorded": "ledger",
    "PredictionsArchived": "archive",
    "InputsRecorded": "recording",
    "GatewayReady": "gateway",
    "NameUnique": "name",
}
"""The conditions that are shown only while they are not True."""


def build_view(body: Object) -> RolloutView:
    """Build the rollout view from a ModelDeployment."""
    status, spec = body["status"], body["spec"]
    traffic = status["traffic"]
    serving = {one["name"]: one for one in status.get("serving", ())}
    conditions = [_condition_to_dict(one) for one in status["conditions"]]
    roles = (*ROLES, "standby") if status.get("standby") else ROLES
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
        "modelNames": _collect_model_names(status, roles),
        **({"why": why} if (why := summarize_loss(status, status["attempt"])) else {}),
        **({"stream": stream} if (stream := _describe_stream(status)) else {}),
        **({"governance": _describe_governance(status)} if "governance" in status else {}),
        **{
            name: status[name]
            for name in ("accepted", "followUp", "backtest", "holds", "forecast", "waivers")
            if status.get(name)
        },
        **(
            {"logOnly": True, "observed": None, "error": "", "outage": ""}
            if is_log_only(body)
            else {}
        ),
    }


ROLES = ("stable", "candidate", "previous")


def summarize_loss(status: Object, attempt: int) -> str:
    """Return one sentence on where the candidate of an attempt was worse, or ""."""
    found = (one for one in status.get("explanations", ()) if one["attempt"] == attempt)
    return str(next((one["summary"] for one in found), ""))


def find_explanation(body: Object, attempt: int) -> "Explanation | None":
    """Return where the candidate of an attempt was worse, if the status still has that."""
    for one in (body.get("status") or {}).get("explanations", ()):
        if one["attempt"] == attempt:
            from sluice_judge.explain.result import Explanation  # noqa: PLC0415 - slow to import

            return Explanation.from_json(one.get("details", ""))
    return None


def is_log_only(body: Object) -> bool:
    """Return whether Sluice knows a deployment only from logs."""
    return bool((body["spec"].get("backend") or {}).get("type") == BackendType.EXTERNAL)


def _describe_governance(status: Mapping[str, Any]) -> dict[str, Any]:
    """Return how the desired model stands. `waiting` is the model that the policy holds, if any."""
    governance = status["governance"]
    unmet = [one for one in governance.get("requirements", ()) if not one["met"]]
    held = (governance.get("waiting") or {}).get("revision")
    return {
        **{name: governance[name] for name in ("policy", "riskClass", "digest", "policyDigest")},
        "unmet": [{"name": one["name"], "message": one["message"]} for one in unmet],
        "waiting": held["uri"] if held else None,
        "rejected": bool(held) and any(one["name"] == "NoRejection" for one in unmet),
        **(
            {"changes": fields} if (fields := governance.get("settings", {}).get("waiting")) else {}
        ),
        **({"tradeOff": found["state"]} if (found := governance.get("tradeOff")) else {}),
    }


def describe_held_change(view: RolloutView) -> str:
    """Return which changes to the stable model's settings are not in effect, or ""."""
    if not (fields := view.get("governance", {}).get("changes")):
        return ""
    holds = map(Hold.model_validate, view.get("holds", ()))
    published = next((one for one in holds if one.kind == HoldKind.SETTINGS_CHANGE), None)
    # an operator before 0.4 published no holds
    hold = published or build_change_hold(fields, is_rejected=is_change_rejected(view))
    return f"{hold.message}."


def is_change_rejected(view: RolloutView) -> bool:
    """Return whether an approver has rejected a change to the stable model's settings."""
    governance = view.get("governance", {})
    unmet = (one["name"] for one in governance.get("unmet", ()))
    return bool(governance.get("changes")) and "NoRejection" in unmet


def _describe_stream(status: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the state of `spec.stream`. `lagging` is None while that is unknown."""
    found = next((one for one in status["conditions"] if one["type"] == STREAM_LAGGING), None)
    if found is None:
        return None
    stream = {
        "lagging": {"True": True, "False": False}.get(found["status"]),
        "reason": found["reason"],
        "message": found["message"],
        "replicas": 0,
        "workers": [],
        **status.get("stream", {}),
    }
    if found["reason"] != _NO_STABLE or not status.get("stable"):
        return stream
    # The scorer's report is a few seconds older than the first stable revision.
    starting = {"state": "Starting", "code": "", "message": ""}
    return stream | {
        "lagging": None,
        "reason": "Starting",
        "message": "the scorer is starting",
        "workers": [w | starting if w["code"] == _NO_STABLE else w for w in stream["workers"]],
    }


def _collect_model_names(status: Mapping[str, Any], roles: Sequence[str]) -> dict[str, str]:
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
        **{
            name: gate[name]
            for name in (
                "segments",
                "unjudgedColumns",
                "concern",
                "tradeOff",
                "warningCode",
                "review",
            )
            if name in gate
        },
    }


def _condition_to_dict(condition: Mapping[str, Any]) -> dict[str, Any]:
    fields = {name: condition[name] for name in ("type", "reason", "message")}
    return fields | {"status": condition["status"] == "True"}


def _attempt_to_dict(past: Mapping[str, Any]) -> dict[str, Any]:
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


def _find_outage(status: Mapping[str, Any], conditions: list[dict[str, Any]]) -> str:
    """Return why the stable model does not serve requests, or "" if it does."""
    failing = (one for one in conditions if one["type"] == "Ready" and not one["status"])
    return next((one["message"] for one in failing), "") if status.get("stable") else ""


def _find_error(traffic: Mapping[str, Any], conditions: list[dict[str, Any]]) -> str:
    """Return the error that blocks the rollout or prevents reading its traffic, if any."""
    stalled = next(one for one in conditions if one["type"] == "Stalled")
    blocking = {"TemplateUnmet", "EngineRefused"}
    return str(stalled["message"] if stalled["reason"] in blocking else traffic.get("error", ""))


def name_models(view: RolloutView, text: str) -> str:
    """Add the model's name and version to each revision in a text."""
    return add_model_names(text, view["modelNames"])


def describe_concern(gate: Mapping[str, Any], accepted: Collection[str]) -> str:
    """Return a short label for the concern of a gate, or "" if it has none."""
    if not (concern := gate.get("concern")):
        return ""
    label = _CONCERNS.get(concern, "Trade-off")
    return f"{label} (accepted)" if f"{gate['name']}/{concern}" in accepted else label


def is_undoing_harm(view: RolloutView) -> bool:
    """Return whether an automatic undo is in progress."""
    late = view.get("followUp", {})
    return bool(late.get("undoAttempt")) and not late.get("obstacle")


def describe_overturned(view: RolloutView) -> str:
    """Return how late labels contradict the last promotion, with both remedies, or ""."""
    late = view.get("followUp", {})
    if not (finding := f"{late.get('obstacle', '')} {late.get('overturned', '')}".strip()):
        return ""
    if is_undoing_harm(view):
        return f"{name_models(view, finding)}. Sluice is restoring the previous model"
    if view.get("candidate"):
        return f"{name_models(view, finding)}. Abort the current rollout first, or let it finish"
    keep = f"To keep the model, run `sluice rollout accept {view['name']}`"
    return f"{name_models(view, finding)}. {keep}"


def describe_model(view: RolloutView, revision: str) -> str:
    """Return the registry URI of a running revision, or else the name of its model."""
    uri = view["models"][revision]
    return str(uri if parse_version(uri) else view["modelNames"][revision])


class RevisionRow(NamedTuple):
    """A revision that should be running, with its traffic in percent."""

    role: str
    name: str
    model: str
    uri: str
    desired: int
    observed: int | None
    """None if the router cannot be read."""
    mirrored: int
    is_ready: bool


def list_revision_rows(view: RolloutView) -> list[RevisionRow]:
    """Return the revision in each role."""
    observed, desired = (
        view.get("observed"),
        {"candidate": view["weight"], "stable": 100 - view["weight"]},
    )
    return [
        RevisionRow(
            role=role,
            name=name,
            model=view["modelNames"][name],
            uri=view["models"][name],
            desired=desired.get(role, 0),
            observed=observed["weights"].get(name, 0) if observed else None,
            mirrored=observed["mirror"].get(name, 0) if observed else 0,
            is_ready=name in view["ready"],
        )
        for role in (*ROLES, "standby")
        if (name := view.get(role))
    ]


def find_condition(view: RolloutView, kind: str) -> dict[str, Any]:
    """Return the condition of a type, which is empty if the deployment has none."""
    return next((one for one in view.get("conditions", ()) if one["type"] == kind), {})


def list_awaited_gates(view: RolloutView) -> list[str]:
    """Return the gates that the current step waits for. A Safe one may need more samples."""
    steps = (one for one in view.get("holds", ()) if one["kind"] == HoldKind.ANALYSIS)
    return [name for one in steps for name in one.get("subjects", ())]


def _describe_scoring(view: RolloutView) -> list[tuple[str, dict[str, Any]]]:
    late = view.get("followUp", {})
    scoring = late.get("scoring", {})
    if not ((problem := scoring.get("problem")) or scoring.get("mirrorPercent")):
        return []
    labels = format_count(scoring["labels"], "label")
    text = (
        f"stable is compared with {late['baseline']} until {scoring['until'][:10]}; {labels} so far"
    )
    text = name_models(view, f"interrupted, because {problem}" if problem else text)
    note = {"type": "Scoring", "reason": "Scoring", "status": not problem, "message": text}
    return [("scoring", note)]


def list_notes(view: RolloutView) -> list[tuple[str, dict[str, Any]]]:
    """Return the conditions that add to the status message, each with a label.

    In a note, a false `status` marks a problem.
    """
    limit = find_condition(view, "ScalingLimited")
    notes = [("scaling", limit | {"status": False})] if limit.get("status") else []
    if exposure := find_condition(view, "ServerOpen"):
        notes.append(("open", exposure | {"status": False}))
    if (backend := find_condition(view, "BackendReady")).get("reason") == "ServerNotAllowed":
        notes.append(("not allowed", backend))
    if (past := view.get("backtest")) and past["message"] not in view["message"]:
        note = {"type": "Backtest", "reason": past["verdict"], "message": past["message"]}
        notes.append(("backtest", note | {"status": past["verdict"] == "Safe"}))
    notes += _describe_scoring(view)
    notes += (
        (_TROUBLES[one["type"]], one)
        for one in view["conditions"]
        if one["type"] in _TROUBLES and not one["status"] and one["reason"] != "Pending"
    )
    return notes + [
        (_NOTES[one["type"]], one)
        for one in view["conditions"]
        if one["type"] in _NOTES
        and one["message"] not in view["message"]
        and one["reason"]
        not in {"Compatible", "NothingPending", "SameIdentity", "Sending", "VerdictOverturned"}
        and not (one["reason"] == "Incompatible" and view["phase"] == "Paused")
    ]
