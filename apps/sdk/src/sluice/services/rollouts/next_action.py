"""Chooses the one action that the state of a deployment calls for."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from sluice_core.phase import Phase
from sluice_kube.resources import Object, name_of

from sluice.services.rollouts.gate_line import (
    GateLine,
    lacks_labels,
    needs_events,
    needs_labels,
    suspects_harm,
)
from sluice.services.rollouts.log_only import advise_on_logs
from sluice.services.rollouts.phrases import TOO_SLOW, describe_sign_off
from sluice.services.rollouts.routes import BATCH
from sluice.services.rollouts.status import STOPPED, Snapshot, is_up_to_date
from sluice.services.rollouts.view import (
    RolloutView,
    find_condition,
    is_change_rejected,
    is_undoing_harm,
)


@dataclass(frozen=True, slots=True)
class NextAction:
    """An instruction, and the words of the `sluice` command that follows it, if any."""

    text: str
    words: Sequence[str] = ()


FIRST_REQUEST_SECONDS: Final = 10.0
"""How long a step may count no requests before that needs an action."""
WAIT: Final = NextAction("wait; Sluice continues automatically")
_ACTIONS: Final[dict[str, tuple[str, str]]] = {
    Phase.FAILED: ("fix the cause, then start the model again", "rollout retry"),
    Phase.ROLLED_BACK: (
        "apply a fixed model, or the stable one. For the evidence",
        "rollout explain",
    ),
}
"""The instruction and the command for a rollout that has ended, by phase."""


def choose_action(
    snapshot: Snapshot, gates: Sequence[GateLine], incidents: Sequence[Object]
) -> NextAction | None:
    """Return the most urgent action, or None if a settled deployment needs none."""
    actions = (
        *_protect_clients(snapshot, incidents),
        *_decide(snapshot),
        *_supply_gates(snapshot, gates),
    )
    is_over = snapshot.is_settled or snapshot.view["phase"] == Phase.TERMINATING
    return next(iter(actions), None if is_over else WAIT)


def _protect_clients(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[NextAction]:
    view, name = snapshot.view, snapshot.view["name"]
    if view["phase"] == STOPPED:
        yield NextAction("start Sluice", ("up",))
    is_logged = view.get("logOnly") and is_up_to_date(snapshot.body)
    if is_logged and (advice := advise_on_logs(view, snapshot.wait)):
        yield NextAction(advice)
    if view["outage"] and view["phase"] != Phase.TERMINATING:
        yield from filter(None, [trace_failures(view)])
        yield NextAction("unless stable is restarting, fix the cause or apply a working model")
    if view.get("followUp", {}).get("overturned") and not is_undoing_harm(view):
        if view["candidate"]:
            text = "let this rollout finish, or abort it and then undo the promotion"
            yield NextAction(text, ("rollout", "abort", name))
        text = "return to the previous model, unless you keep this one with `rollout accept`"
        yield NextAction(text, ("rollout", "undo", name))
    if not (view["candidate"] or view.get("governance", {}).get("waiting")):  # may be the remedy
        yield from _investigate(snapshot, incidents)


def trace_failures(view: RolloutView) -> NextAction | None:
    """Return how to find out why a ready model fails requests, which only its responses show."""
    if find_condition(view, "Ready").get("reason") != "RequestsFailing":
        return None
    text = "send a request, whose error names the cause, such as a stale feature view"
    return NextAction(text, ("ask", view["name"]))


def _investigate(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[NextAction]:
    for one in incidents:
        yield NextAction("see the cause and the remedies", ("incidents", "get", name_of(one)))
    if find_condition(snapshot.view, "MonitorOk").get("reason") == "Alarm":
        yield NextAction("see what has changed", ("monitor", snapshot.view["name"]))
    if snapshot.view.get("stream", {}).get("lagging"):
        words = ("rollout", "get", snapshot.view["name"], "--verbose")
        yield NextAction("see which stream worker is behind", words)


def _release_hold(snapshot: Snapshot) -> Iterator[NextAction]:
    name, remedy = snapshot.view["name"], snapshot.wait.choose_remedy()
    if remedy is None:
        return
    text, command = remedy
    concerned = [one for one in snapshot.body["status"].get("gates", ()) if one.get("concern")]
    has_figures = concerned and all("tradeOff" in one for one in concerned)
    if command == "accept" and not has_figures:
        text = "compare both models, then run `rollout abort` or `rollout accept`"
        yield NextAction(text, ("rollout", "get", "--verbose", name))
    if command == "diagnose":  # a batch has data for the gates when there are no requests
        yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.kind == BATCH)
    words: dict[str, Sequence[str]] = {
        "": (),
        "diagnose": (),
        "approvals": ("approvals", name),
        "backtest": ("rollout", "backtest", name, "TABLE"),
        "evidence": ("rollout", "get", name, "--verbose"),
        "sign-off": ("approve", name, "--role", "tester", "--reason", "TEXT")
        if describe_sign_off(snapshot.body["status"])
        else ("approvals", name),
    }
    yield NextAction(_lower_first(text), words.get(command, ("rollout", command, name)))


def _lower_first(text: str) -> str:
    return text[:1].lower() + text[1:]


def _decide(snapshot: Snapshot) -> Iterator[NextAction]:
    view, name = snapshot.view, snapshot.view["name"]
    review = NextAction("see the evidence and how to approve", ("approvals", name))
    if not is_up_to_date(snapshot.body):
        yield NextAction("wait for the controller to process the change")
    if snapshot.wait.unmet:
        rejected = NextAction("apply another model. For the approvers' reasons", review.words)
        yield rejected if snapshot.wait.is_rejected else review
    yield from _release_hold(snapshot)
    if snapshot.is_settled and view["phase"] in _ACTIONS:
        text, command = _ACTIONS[view["phase"]]
        yield NextAction(text, (*command.split(), name))
    stalled = find_condition(view, "Stalled")
    if stalled.get("reason") == "VersionRejected" and not view["stable"]:
        yield NextAction(
            "apply the last good model. There is no stable model to compare with, so `rollout"
            " retry` would give this one all traffic without any test"
        )
    if stalled["status"] or view["error"]:
        yield NextAction("fix the problem above")
    approved = find_condition(view, "Approved")
    is_unmet = not approved.get("status", True) or view.get("governance", {}).get("unmet")
    if is_unmet and not view["candidate"] and approved.get("reason") != "Frozen":
        withdraw = NextAction("apply the earlier spec. For the approvers' reasons", review.words)
        yield withdraw if is_change_rejected(view) else review


def _supply_gates(snapshot: Snapshot, lines: Sequence[GateLine]) -> Iterator[NextAction]:
    status = snapshot.body["status"]
    if not status.get("candidate") or status.get("retreat"):
        return
    yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.kind == BATCH)
    yield from (NextAction(line.remedy) for line in lines if line.remedy)
    yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.is_started)
    waiting = (one for one in status.get("gates", ()) if "wait" in one)
    empty = [one for one in waiting if not (one["wait"]["samples"] or one.get("warningCode"))]
    spent = snapshot.countdown.spent or 0
    takes_batches = all(map(needs_labels, empty)) and "baseUrl" not in snapshot.view
    sent = "send requests or score a batch" if takes_batches else "send requests"
    sent = "log predictions" if snapshot.view.get("logOnly") else sent
    if any(one["wait"].get("code") == "LivePairs" for one in empty):
        yield NextAction(f"{sent}; no labels are needed")
    if any(map(needs_labels, empty)):
        yield NextAction(f"{sent}, and submit their labels", ("ledger", "label", "FILE"))
    if empty and (spent >= FIRST_REQUEST_SECONDS or status.get("pause")):
        if all(map(needs_events, empty)):
            yield NextAction(f"{sent}, and submit their events", ("ledger", "event", "FILE"))
        yield NextAction("make sure that the deployment receives requests")
    yield from _extend_wait(snapshot)
    if lacks_labels(status):
        more = "log more predictions" if snapshot.view.get("logOnly") else "send more requests"
        yield NextAction(f"{more}, and submit their labels", ("ledger", "label", "FILE"))


def _extend_wait(snapshot: Snapshot) -> Iterator[NextAction]:
    status, name, wait = snapshot.body["status"], snapshot.view["name"], snapshot.wait
    is_paused = wait.has_timed_out
    if suspects_harm(status.get("gates", ()), status.get("accepted", ())):
        choice = "run `rollout abort` or `rollout accept`, or " if is_paused else ""
        yield NextAction(f"{choice}submit more labels", ("ledger", "label", "FILE"))
    if is_paused:
        words = ("rollout", "resume", name)
        yield NextAction("abort the rollout, or give the gates more time", words)
    if not wait.is_routine:
        yield NextAction(_lower_first(wait.lead.remedy))
    if snapshot.countdown.is_too_slow:
        yield NextAction(_lower_first(TOO_SLOW))
