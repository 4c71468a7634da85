"""A rollout in plain words: its outcome, one line per gate, and the next action."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from sluice_core.api.server import get_model_uri
from sluice_core.model_name import format_model
from sluice_core.phase import DEGRADED, NOT_RECOMMENDED, RECOMMENDED, Outcome, Phase
from sluice_kube.resources import Object, name_of

from sluice.services.installation.base_url import describe_base_url
from sluice.services.rollouts.failed_undo import find_failed_undo
from sluice.services.rollouts.gate_line import (
    GateLine,
    describe_gate,
    find_maturity,
    needs_labels,
)
from sluice.services.rollouts.log_only import describe_logs
from sluice.services.rollouts.next_action import NextAction, choose_action
from sluice.services.rollouts.phrases import (
    CAUSES,
    HARMS,
    describe_exposure,
    describe_preview,
    describe_sign_off,
)
from sluice.services.rollouts.status import (
    PENDING_MESSAGE,
    STOPPED,
    Snapshot,
    describe_stop,
    is_up_to_date,
)
from sluice.services.rollouts.view import (
    describe_held_change,
    find_condition,
    list_notes,
    name_models,
    summarize_loss,
)

_REPLACED: Final = frozenset(
    {
        *("GateHarm", "Inconclusive", "TradeOff", "Overturned", "Accepted", "WaitingForGates"),
        *("WaitingForMetrics", "WaitingForMetricsSource", "NoMetrics", "WaitingForClearance"),
        *("StepStarted", "RolloutStarted", "Initializing", "WaitingForReady", "Promoting"),
        *("Promoted", "WaitingForApproval", "WaitingForResume", "Reverted", "Superseded"),
        *("WaitingForRouter", "NotCleared", "Unapproved", "Suspended", "Held"),
    }
)
"""The codes of messages whose content is in the outcome, the gates or the next action."""
_ABOUT_GATES: Final = frozenset({"GateHarm", "GateSafe", "MetricsTimeout", "WaitingForGates"})
"""The codes of the messages that log-only mode omits, because the gates have their own lines."""
_ACTIVITIES: Final[dict[str, str]] = {
    Phase.INITIALIZING: "is starting as the first model",
    "Paused": "is paused",
    Phase.PREPARING: "is starting",
    Phase.SHADOWING: "is being tested on copies of the requests",
    Phase.PROMOTING: "is being promoted",
    Phase.FAILED: "failed to start, so no requests are served",
}
"""What the candidate is doing, by phase."""
_TONES: Final = ("bad", "warn", "active", "good", "plain")
"""The order of the gates."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutSummary:
    """What a terminal shows by default."""

    state: str
    """The phase, with the step and anything that the phase would hide."""
    alerts: Sequence[str]
    """What harms clients now."""
    outcome: Sequence[str]
    gates: Sequence[GateLine]
    estimate: str
    """The time until the promotion."""
    timeout: str
    blockers: Sequence[str]
    """Errors, and the governance requirements that are neither met nor waived."""
    notes: Sequence[str]
    action: NextAction | None
    shortcuts: Sequence[NextAction] = ()
    """Faster routes to a verdict than the wait for labels."""


def summarize_rollout(snapshot: Snapshot, incidents: Sequence[Object] = ()) -> RolloutSummary:
    """Describe a deployment, given its open incidents."""
    view, status = snapshot.view, snapshot.body["status"]
    now, is_stopped = datetime.fromisoformat(view["at"]), view["phase"] == STOPPED
    gates = [
        describe_gate(one, status, now, find_maturity(snapshot.body["spec"], one["name"]))
        for one in list_current_gates(snapshot.body)
    ]
    gates.sort(key=lambda line: _TONES.index(line.tone))
    alerts = list(_list_alerts(snapshot, incidents))
    blockers = list(_list_blockers(snapshot))
    state = view["phase"]
    if (step := view["step"]) and status.get("goingBack") is None and state != Phase.PREPARING:
        state += f", step {step['index'] + 1} of {step['total']}"
    elif state in {Phase.HEALTHY, Phase.BAKING} and (alerts or blockers):
        state += ", but needs attention"
    outcome = list(filter(None, _describe_outcome(snapshot)))
    return RolloutSummary(
        state=state,
        alerts=alerts,
        outcome=[f"Last status: {outcome[0]}", *outcome[1:]] if is_stopped and outcome else outcome,
        gates=gates,
        estimate=snapshot.countdown.describe_estimate(),
        timeout=snapshot.countdown.describe_timeout(),
        blockers=blockers,
        notes=[*_describe_servers(snapshot), *_list_notes(snapshot)],
        action=_repeat_undo(snapshot) or choose_action(snapshot, gates, incidents),
        shortcuts=[NextAction(one.text, one.words) for one in snapshot.routes if one.is_shortcut],
    )


def list_current_gates(body: Object) -> Sequence[Object]:
    """Return the gates, unless the status has kept those of a model that is no longer desired."""
    status = body["status"]
    last = (status.get("history") or [{}])[-1]
    is_promoted = last.get("outcome") == Outcome.PROMOTED
    if status.get("candidate"):
        is_current = not status.get("goingBack")
    elif _find_held(status):
        is_current = False
    elif status["phase"] in {Phase.ROLLED_BACK, NOT_RECOMMENDED}:
        is_current = not is_promoted and last is _find_rejection(body)
    else:
        is_current = is_promoted
    return status.get("gates", ()) if is_current else ()


def _find_held(status: Object) -> Object:
    return ((status.get("governance") or {}).get("waiting") or {}).get("revision") or {}


def _find_rejection(body: Object) -> Object:
    """Return the last attempt of the desired model, which was rolled back. It may be unknown."""
    status = body["status"]
    version = (status.get("registry") or {}).get("version") or {}
    uris = {get_model_uri(body["spec"]["model"]), version.get("uri")}
    own = (one for one in reversed(status.get("history", ())) if one["revision"]["uri"] in uris)
    return next((one for one in own if one["revision"]["name"] in status.get("rejected", ())), {})


def _name(revision: Object | None) -> str:
    return str(revision.get("model") or format_model(revision["uri"])) if revision else "The model"


def _list_alerts(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[str]:
    view, stable = snapshot.view, _name(snapshot.body["status"].get("stable"))
    if view["phase"] == STOPPED:
        yield describe_stop(view)
    if view["outage"] and view["phase"] != Phase.TERMINATING:
        yield f"Outage: {name_models(view, view['outage'])}"
    if view.get("followUp", {}).get("overturned"):
        noun = "recommendation" if view.get("logOnly") else "promotion"
        yield f"Late labels contradict the {noun} of {stable}."
        yield summarize_loss(snapshot.body["status"], view["followUp"].get("attempt", 0))
    for one in incidents:
        yield f"Incident {name_of(one)}: {one['status'].get('summary', 'open')}"
    if not incidents and (monitor := find_condition(view, "MonitorOk")).get("reason") == "Alarm":
        yield f"Alarm for {stable}: {monitor['message']}"
    if view.get("stream", {}).get("lagging") and view["phase"] != STOPPED:
        yield f"stream: {view['stream']['message']}"


def _describe_outcome(snapshot: Snapshot) -> Iterator[str]:
    body, status = snapshot.body, snapshot.body["status"]
    if not is_up_to_date(body):
        yield f"{PENDING_MESSAGE}. This is the status before it."
    yield describe_held_change(snapshot.view)
    if held := _find_held(status):
        yield f"{_name(held)} {snapshot.wait.describe_clearance()}."
    elif snapshot.view.get("logOnly"):
        yield from _describe_evaluation(snapshot)
        yield snapshot.view.get("why", "") if status["phase"] != RECOMMENDED else ""
    elif retreat := status.get("retreat"):
        ending = {"revision": status["candidate"], "peakWeight": snapshot.view["peakWeight"]}
        yield from _describe_ending(snapshot, retreat | ending, "is being rolled back")
    elif status["phase"] == Phase.ROLLED_BACK:
        rejection = _find_rejection(body)
        yield from _describe_failed_undo(snapshot) or _describe_ending(snapshot, rejection)
    elif status["phase"] in {Phase.HEALTHY, DEGRADED}:
        yield from _describe_failed_undo(snapshot) or [_describe_idle(snapshot)]
    else:
        yield _describe_activity(snapshot)
        yield snapshot.view.get("why", "") if status.get("pause") else ""
        has_waits = any("wait" in one for one in status.get("gates", ()))
        is_from_older_operator = status.get("code") == "WaitingForGates" and not has_waits
        if status.get("code") not in _REPLACED or is_from_older_operator:
            message = describe_sign_off(status) or status.get("decided") or status["message"]
            yield name_models(snapshot.view, snapshot.wait.restate(message))
        yield describe_preview(body)
    yield from snapshot.wait.list_details()


def _describe_evaluation(snapshot: Snapshot) -> list[str]:
    view, status = snapshot.view, snapshot.body["status"]
    code = "" if view["phase"] == STOPPED else status.get("code", "")
    cause = status["history"][-1].get("code") if code == "CandidateRemoved" else code
    return describe_logs(view, snapshot.wait, code, has_details=cause not in _ABOUT_GATES)[1]


def _describe_failed_undo(snapshot: Snapshot) -> list[str]:
    """Return why the model that an undo has rejected is still stable, if it is."""
    undo = find_failed_undo(snapshot.body)
    return [undo.sentence, name_models(snapshot.view, undo.attempt["cause"])] if undo else []


def _repeat_undo(snapshot: Snapshot) -> NextAction | None:
    view, undo = snapshot.view, find_failed_undo(snapshot.body)
    is_idle = view["phase"] in {Phase.HEALTHY, Phase.ROLLED_BACK} and is_up_to_date(snapshot.body)
    if undo is None or not is_idle:
        return None
    return NextAction("fix the cause, then repeat the undo", undo.words)


def _describe_idle(snapshot: Snapshot) -> str:
    status = snapshot.body["status"]
    last, stable = (status.get("history") or [{}])[-1], _name(status.get("stable"))
    if status["phase"] == DEGRADED:
        return f"The stable model {stable} does not serve requests."
    if last.get("code") == "AllStepsDone":
        return f"{stable} was promoted, and serves all requests."
    if last.get("code") == "PromotedAsRefit":
        return f"{stable} was promoted as a refit, and serves all requests."
    if last.get("outcome") in {None, Outcome.PROMOTED}:
        return f"{stable} serves all requests."
    return (
        f"{stable} serves all requests. The last candidate, {_name(last['revision'])}, was removed."
    )


def _describe_activity(snapshot: Snapshot) -> str:
    status, wait = snapshot.body["status"], snapshot.wait
    phase, candidate = status["phase"], _name(status.get("candidate"))
    if phase == Phase.BAKING:
        return f"{_name(status['stable'])} was promoted, and its gates can still roll it back."
    if phase in {Phase.PENDING, Phase.TERMINATING}:
        return ""
    if status.get("goingBack") and wait.is_routine:
        return f"Traffic is returning to {candidate}."
    weight = status["traffic"]["desiredWeight"]
    testing = f"is being tested on {weight}% of the traffic" if weight else "has no traffic yet"
    activity = wait.describe() or _ACTIVITIES.get(phase, testing)
    is_withheld = "withheldWeight" in status["traffic"] and not status.get("stableAway")
    note = f" {_name(status['stable'])} serves all requests meanwhile." if is_withheld else ""
    return f"{candidate} {activity}.{note}"


def _describe_ending(
    snapshot: Snapshot, ending: Object, verb: str = "was rolled back"
) -> Iterator[str]:
    """Yield why a candidate lost its traffic, and whether clients were affected."""
    if not ending:
        yield "The model in the spec was rolled back earlier."
        return
    model, code = _name(ending["revision"]), ending.get("code", "")
    if ending["outcome"] == Outcome.PROMOTED:
        history = snapshot.body["status"]["history"]
        later = (one for one in history if one["number"] > ending["number"])
        undo: Object = next((one for one in later if one["outcome"] == Outcome.PROMOTED), {})
        if undo.get("code") == "LateHarm":
            yield name_models(snapshot.view, undo["cause"])
            yield summarize_loss(snapshot.body["status"], ending["number"])
        else:
            yield f"The promotion of {model} was undone by a user."
    else:
        cause = CAUSES.get(code, "")
        if code == "GateHarm":
            metric = find_deciding_gate(snapshot.body).get("metric", "")
            cause = f", because {HARMS.get(metric, 'a gate proved harm')}"
        yield f"{model} {verb}{cause}."
        yield summarize_loss(snapshot.body["status"], ending.get("number", 0))
        if code not in _REPLACED:
            yield name_models(snapshot.view, ending["cause"])
        elif failure := ending.get("params", {}).get("serverFailure"):
            yield failure
    yield describe_exposure(ending, snapshot.body["spec"])


def find_deciding_gate(body: Object) -> Object:
    """Return the gate that has rolled the desired model back, or an empty object."""
    harmed = (one for one in list_current_gates(body) if one["verdict"] == "Harm")
    return next((one for one in harmed if describe_gate(one).tone == "bad"), {})


def _list_blockers(snapshot: Snapshot) -> Iterator[str]:
    view, status = snapshot.view, snapshot.body["status"]
    stalled = find_condition(view, "Stalled")
    stall = stalled["message"] if stalled["status"] and status["phase"] != Phase.FAILED else ""
    stall = "" if view.get("logOnly") and stall in view["message"] else stall
    yield from (f"problem: {text}" for text in dict.fromkeys((stall, view["error"])) if text)
    reason = find_condition(view, "Approved").get("reason")
    if reason in {"StableLapsed", "StableUnapproved"}:
        yield f"{_name(status.get('stable'))} serves without a valid approval."
    is_idle_freeze = reason == "Frozen" and not (view["candidate"] or _find_held(status))
    if "governance" in view and not (status["governance"].get("override") or is_idle_freeze):
        yield from (
            f"unmet: {one['name']}: {one['message']}" for one in view["governance"]["unmet"]
        )


def _describe_servers(snapshot: Snapshot) -> Iterator[str]:
    """Yield the base URL of the user's own servers, and what their relays report."""
    view = snapshot.view
    if "baseUrl" not in view or view["phase"] == STOPPED:
        return
    yield describe_base_url(view["baseUrl"])
    for one in snapshot.body["status"].get("serving", ()):
        if one.get("message", "") not in view["message"]:
            state = "failed a recent request" if one["ready"] else "is not ready"
            yield f"{name_models(view, one['name'])} {state}: {one['message']}"


def _list_notes(snapshot: Snapshot) -> Iterator[str]:
    view, approved = snapshot.view, find_condition(snapshot.view, "Approved")
    if approved and (approved["status"] or not view.get("governance", {}).get("unmet")):
        yield f"governance: {approved['message']}"
    if "stream" in view and not view["stream"]["lagging"]:
        yield f"stream: {view['stream']['message']}"
    for label, one in list_notes(view | {"message": find_condition(view, "Stalled")["message"]}):
        if label == "backtest":
            yield from _describe_backtest(snapshot)
        elif one["reason"] == "SkewInconclusive":
            yield f"{label}: not verified, because some rows differ and the gate has no verdict"
        elif not _is_shown_elsewhere(snapshot, one):
            yield f"{label}: {one['message']}"


def _describe_backtest(snapshot: Snapshot) -> Iterator[str]:
    past = snapshot.view["backtest"]
    gates = list_current_gates(snapshot.body)
    if gates and past.get("refit"):
        yield f"refit: {past['refitMessage']}"
        if not past["labels"]:
            return
    if gates and past["verdict"] != "Inconclusive":
        yield f"backtest: {past['verdict']} on {past['labels']:,} labels from {past['source']}"
    elif any("wait" in one and needs_labels(one) for one in gates):  # its advice still applies
        yield past["message"]
    elif gates:
        yield "backtest: Inconclusive; `--verbose` shows why"


def _is_shown_elsewhere(snapshot: Snapshot, condition: Object) -> bool:
    """Return whether a condition adds nothing to the alerts, the outcome and the gates."""
    reason, phase = condition["reason"], snapshot.body["status"]["phase"]
    if condition["type"] != "QualityJudged":
        return condition["type"] == "MonitorOk" and reason in {"Alarm", "Ok"}
    if reason == "NoQualityGate":
        return phase in {Phase.ROLLING_BACK, Phase.ROLLED_BACK}
    is_promoted = phase in {Phase.HEALTHY, Phase.BAKING, RECOMMENDED}
    return not is_promoted or reason in {"QualityHarm", "QualityTradeOff"}
