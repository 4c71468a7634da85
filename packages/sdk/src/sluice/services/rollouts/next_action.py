"""Chooses the one action that the state of a deployment calls for."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from sluice_core.phase import Phase
from sluice_kube.resources import Object, name_of
from sluice_operator.rollout.status import PauseReason

from sluice.services.rollouts.gate_line import GateLine, measure_wait, needs_labels, suspects_harm
from sluice.services.rollouts.log_only import advise_on_logs
from sluice.services.rollouts.preview import describe_sign_off
from sluice.services.rollouts.routes import BATCH
from sluice.services.rollouts.status import STOPPED, Snapshot, is_rejected, is_up_to_date
from sluice.services.rollouts.view import (
    find_condition,
    is_change_rejected,
    needs_trade_off_approval,
)


@dataclass(frozen=True, slots=True)
class NextAction:
    """An instruction, and the words of the `sluice` command that follows it, if any."""

    text: str
    words: Sequence[str] = ()


FIRST_REQUEST_SECONDS: Final = 10.0
"""How long a step may count no requests before that needs an action."""
WAIT: Final = NextAction("wait; Sluice continues automatically")
CONSENT_CODES: Final = frozenset({"WaitingForApproval", "WaitingForResume", "Unapproved"})
"""The status codes of steps that only a user ends."""
_RESUME: Final = ("when you are ready, continue the rollout", "rollout resume")
_APPROVE: Final = ("if the candidate may continue, approve this step", "rollout promote")
_ACTIONS: Final[dict[str, tuple[str, str]]] = {
    PauseReason.MANUAL: _RESUME,
    PauseReason.STEP: _RESUME,
    PauseReason.UNAPPROVED: _APPROVE,
    PauseReason.TRADE_OFF: (
        "compare both models, then run `rollout abort` or `rollout accept`",
        "rollout get --verbose",
    ),
    PauseReason.OVERTURNED: ("unless the new labels are wrong, roll back", "rollout abort"),
    PauseReason.INCOMPATIBLE: ("unless clients are ready for this, roll back", "rollout abort"),
    PauseReason.UNPROVEN: ("send more requests and labels, and the rollout resumes", ""),
    PauseReason.TRAFFIC_DRIFT: ("repair the router, and the rollout resumes automatically", ""),
    PauseReason.SHARED_OUTAGE: ("wait; the rollout resumes when both models have recovered", ""),
    "WaitingForApproval": _APPROVE,
    "WaitingForSignOff": ("test the candidate, then see how to sign off", "approvals"),
    "PreviewUnavailable": ("fix the cause, so that testers reach the candidate", ""),
    "Suspended": ("to continue, remove spec.suspend and apply the deployment again", ""),
    Phase.FAILED: ("fix the cause, then start the model again", "rollout retry"),
    Phase.ROLLED_BACK: (
        "apply a fixed model, or the stable one. For the evidence",
        "rollout explain",
    ),
}
"""The instruction and the command for a pause reason, a status code or a phase."""


def choose_action(
    snapshot: Snapshot, gates: Sequence[GateLine], incidents: Sequence[Object]
) -> NextAction | None:
    """Return the most urgent action, or None if a settled deployment needs none."""
    actions = (
        *_protect_clients(snapshot, incidents),
        *_weigh_trade_off(snapshot),
        *_decide(snapshot),
        *_supply_gates(snapshot, gates),
    )
    is_over = snapshot.is_settled or snapshot.view["phase"] == Phase.TERMINATING
    return next(iter(actions), None if is_over else WAIT)


def _protect_clients(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[NextAction]:
    view, name = snapshot.view, snapshot.view["name"]
    if view["phase"] == STOPPED:
        yield NextAction("start Sluice", ("up",))
    if view.get("logOnly") and is_up_to_date(snapshot.body) and (advice := advise_on_logs(view)):
        yield NextAction(advice)
    if view["outage"] and view["phase"] != Phase.TERMINATING:
        yield NextAction("unless stable is restarting, fix the cause or apply a working model")
    if view.get("followUp", {}).get("overturned"):
        if view["candidate"]:
            text = "let this rollout finish, or abort it and then undo the promotion"
            yield NextAction(text, ("rollout", "abort", name))
        text = "return to the previous model, unless you keep this one with `rollout accept`"
        yield NextAction(text, ("rollout", "undo", name))
    if not (view["candidate"] or view.get("governance", {}).get("waiting")):  # may be the remedy
        yield from _investigate(snapshot, incidents)


def _investigate(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[NextAction]:
    for one in incidents:
        yield NextAction("see the cause and the remedies", ("incidents", "get", name_of(one)))
    if find_condition(snapshot.view, "MonitorOk").get("reason") == "Alarm":
        yield NextAction("see what has changed", ("monitor", snapshot.view["name"]))
    if snapshot.view.get("stream", {}).get("lagging"):
        words = ("rollout", "get", snapshot.view["name"], "--verbose")
        yield NextAction("see which stream worker is behind", words)


def _weigh_trade_off(snapshot: Snapshot) -> Iterator[NextAction]:
    view = snapshot.view
    if (snapshot.body["status"].get("pause") or {}).get("reason") != PauseReason.TRADE_OFF:
        return
    if any(
        one.get("concern") == "Harm" and f"{one['name']}/Harm" not in view.get("accepted", ())
        for one in view["gates"]
    ):
        yield NextAction("a gate has proven harm, so roll back", ("rollout", "abort", view["name"]))
    if needs_trade_off_approval(view):
        yield NextAction(
            "abort the rollout or, if this is intended, have it approved",
            ("approvals", view["name"]),
        )
    concerned = [one for one in snapshot.body["status"].get("gates", ()) if one.get("concern")]
    if concerned and all("tradeOff" in one for one in concerned):  # their lines show the cost
        text = "if this change is not intended, run `rollout abort`. Otherwise, accept it"
        yield NextAction(text, ("rollout", "accept", view["name"]))


def _decide(snapshot: Snapshot) -> Iterator[NextAction]:
    view, status, name = snapshot.view, snapshot.body["status"], snapshot.view["name"]
    review = NextAction("see the evidence and how to approve", ("approvals", name))
    if not is_up_to_date(snapshot.body):
        yield NextAction("wait for the controller to process the change")
    if view.get("governance", {}).get("waiting"):
        rejected = NextAction("apply another model. For the approvers' reasons", review.words)
        yield rejected if is_rejected(view) else review
    if describe_sign_off(status):
        words = ("approve", name, "--role", "tester", "--reason", "TEXT")
        yield NextAction("try the candidate, and then sign off", words)
    yield from _question_consent(status, name)
    phase = view["phase"] if snapshot.is_settled else ""
    code = "" if status.get("retreat") else status.get("code")  # the cause of the rollback
    for key in ((status.get("pause") or {}).get("reason"), phase, code):
        if key in _ACTIONS:
            text, command = _ACTIONS[key]
            yield NextAction(text, (*command.split(), name) if command else ())
    if find_condition(view, "Stalled")["status"] or view["error"]:
        yield NextAction("fix the problem above")
    approved = find_condition(view, "Approved")
    is_unmet = not approved.get("status", True) or view.get("governance", {}).get("unmet")
    if is_unmet and not view["candidate"] and approved.get("reason") != "Frozen":
        withdraw = NextAction("apply the earlier spec. For the approvers' reasons", review.words)
        yield withdraw if is_change_rejected(view) else review


def _question_consent(status: Object, name: str) -> Iterator[NextAction]:
    is_suspected = suspects_harm(status.get("gates", ()), status.get("accepted", ()))
    if is_suspected and status.get("code") in CONSENT_CODES:
        text = "a gate suspects harm, so check its evidence before you continue"
        yield NextAction(text, ("rollout", "get", name, "--verbose"))


def _supply_gates(snapshot: Snapshot, lines: Sequence[GateLine]) -> Iterator[NextAction]:
    status = snapshot.body["status"]
    if not status.get("candidate") or status.get("retreat"):
        return
    yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.kind == BATCH)
    if status.get("code") in {"WaitingForMetrics", "WaitingForMetricsSource", "NoMetrics"}:
        yield NextAction("restore the data of the gates, and the rollout continues automatically")
    yield from (NextAction(line.remedy) for line in lines if line.remedy)
    yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.is_started)
    waiting = (one for one in status.get("gates", ()) if "wait" in one)
    empty = [one for one in waiting if not (one["wait"]["samples"] or one.get("warningCode"))]
    spent = measure_wait(status, datetime.fromisoformat(snapshot.view["at"])) or 0
    sent = "send requests or score a batch" if all(map(needs_labels, empty)) else "send requests"
    sent = "log predictions" if snapshot.view.get("logOnly") else sent
    if any(one["wait"].get("code") == "LivePairs" for one in empty):
        yield NextAction(f"{sent}; no labels are needed")
    if any(map(needs_labels, empty)):
        yield NextAction(f"{sent}, and submit their labels", ("ledger", "label", "FILE"))
    if empty and (spent >= FIRST_REQUEST_SECONDS or status.get("pause")):
        yield NextAction("make sure that the deployment receives requests")
    yield from _extend_wait(status, snapshot.view["name"])


def _extend_wait(status: Object, name: str) -> Iterator[NextAction]:
    is_paused = status.get("code") == PauseReason.INCONCLUSIVE
    if suspects_harm(status.get("gates", ()), status.get("accepted", ())):
        choice = "run `rollout abort` or `rollout accept`, or " if is_paused else ""
        yield NextAction(f"{choice}submit more labels", ("ledger", "label", "FILE"))
    if is_paused:
        words = ("rollout", "resume", name)
        yield NextAction("abort the rollout, or give the gates more time", words)
