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
from sluice.services.rollouts.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class NextAction:
    """An instruction, and the words of the `sluice` command that follows it, if any."""

    text: str
    words: Sequence[str] = ()
    brief: str = ""
    """The instruction for a screen with buttons, if `text` names or introduces a command."""
    button: str = ""
    """That screen's main button, if `words` do not imply it. `diagnose` shows a command."""


FIRST_REQUEST_SECONDS: Final = 10.0
"""How long a step may count no requests before that needs an action."""
WAIT: Final = NextAction(
    "wait; Sluice continues automatically",
    brief="no action is needed. The rollout continues automatically",
)


def choose_action(
    snapshot: Snapshot, gates: Sequence[GateLine], incidents: Sequence[Object]
) -> NextAction | None:
    """Return the most urgent action, or None if a settled deployment needs none."""
    actions = (
        *_repeat_undo(snapshot),
        *_protect_clients(snapshot, incidents),
        *_decide(snapshot),
        *_supply_gates(snapshot, gates),
    )
    is_over = snapshot.is_settled or snapshot.phase == Phase.TERMINATING
    return next(iter(actions), None if is_over else WAIT)


def _repeat_undo(snapshot: Snapshot) -> Iterator[NextAction]:
    if snapshot.is_live and snapshot.describe_failed_undo():
        words = ("rollout", "undo", snapshot.name, "--force")  # the target is now rejected
        yield NextAction("fix the cause, then repeat the undo", words)


def _protect_clients(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[NextAction]:
    name = snapshot.name
    if not snapshot.is_running:
        yield NextAction("start Sluice", ("up",))
    is_logged = snapshot.is_log_only and snapshot.is_current
    if is_logged and (advice := advise_on_logs(snapshot)):
        yield NextAction(advice)
    if snapshot.outage and snapshot.status.phase != Phase.TERMINATING:
        yield from filter(None, [trace_failures(snapshot)])
        yield _diagnose("unless stable is restarting, fix the cause or apply a working model")
    if snapshot.follow_up.overturned and not snapshot.is_undoing_harm:
        if snapshot.status.candidate:
            text = "let this rollout finish, or abort it and then undo the promotion"
            yield NextAction(text, ("rollout", "abort", name))
        text, words = "return to the previous model, unless you", ("rollout", "undo", name)
        yield NextAction(
            f"{text} keep this one with `rollout accept`", words, f"{text} accept this one"
        )
    if not (snapshot.status.candidate or snapshot.held):  # may be the remedy
        yield from _investigate(snapshot, incidents)


def trace_failures(snapshot: Snapshot) -> NextAction | None:
    """Return how to find out why a ready model fails requests, which only its responses show."""
    if snapshot.find_condition("Ready").reason != "RequestsFailing":
        return None
    text = "send a request, whose error names the cause, such as a stale feature view"
    return NextAction(text, ("ask", snapshot.name))


def _investigate(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[NextAction]:
    for one in incidents:
        yield NextAction("see the cause and the remedies", ("incidents", "get", name_of(one)))
    if snapshot.find_condition("MonitorOk").reason == "Alarm":
        yield NextAction("see what has changed", ("monitor", snapshot.name))
    if snapshot.stream.get("lagging"):
        words = ("rollout", "get", snapshot.name, "--verbose")
        yield NextAction("see which stream worker is behind", words)


def _release_hold(snapshot: Snapshot) -> Iterator[NextAction]:
    name, remedy = snapshot.name, snapshot.wait.choose_remedy()
    if remedy is None:
        return
    text, command = remedy
    concerned = [one for one in snapshot.status.gates if one.concern]
    has_figures = concerned and all(one.trade_off for one in concerned)
    if command == "accept" and not has_figures:
        compare = "compare both models, then run `rollout abort` or `rollout accept`"
        yield NextAction(compare, ("rollout", "get", "--verbose", name), text, command)
    if command == "diagnose":  # a batch has data for the gates when there are no requests
        yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.kind == BATCH)
        yield _diagnose(_lower_first(text))
    words: dict[str, Sequence[str]] = {
        "": (),
        "approvals": ("approvals", name),
        "backtest": ("rollout", "backtest", name, "TABLE"),
        "evidence": ("rollout", "get", name, "--verbose"),
        "sign-off": ("approve", name, "--role", "tester", "--reason", "TEXT")
        if describe_sign_off(snapshot.status)
        else ("approvals", name),
    }
    yield NextAction(_lower_first(text), words.get(command, ("rollout", command, name)))


def _diagnose(text: str) -> NextAction:
    return NextAction(text, button="diagnose")


def _refer(text: str, purpose: str, *words: str) -> NextAction:
    """Return an instruction whose command only provides background."""
    return NextAction(f"{text}. For {purpose}", words, text)


def _lower_first(text: str) -> str:
    return text[:1].lower() + text[1:]


def _decide(snapshot: Snapshot) -> Iterator[NextAction]:
    name = snapshot.name
    review = NextAction("see the evidence and how to approve", ("approvals", name))
    if not snapshot.is_current:
        yield NextAction(
            "wait for the controller to process the change",
            (),
            "if this lasts, check the controller",
            "diagnose",
        )
    if snapshot.wait.unmet:
        rejected = _refer("apply another model", "the approvers' reasons", *review.words)
        yield rejected if snapshot.wait.is_rejected else review
    yield from _release_hold(snapshot)
    yield from _recover(snapshot) if snapshot.is_settled else ()
    stalled = snapshot.find_condition("Stalled")
    if stalled.reason == "VersionRejected" and not snapshot.status.stable:
        yield NextAction(
            "apply the last good model. There is no stable model to compare with, so `rollout"
            " retry` would give this one all traffic without any test"
        )
    if stalled.is_true or snapshot.error:
        yield _diagnose("fix the problem above")
    approved = snapshot.find_condition("Approved")
    is_unmet = (approved.type and not approved.is_true) or snapshot.unmet
    if is_unmet and not snapshot.status.candidate and approved.reason != "Frozen":
        withdraw = _refer("apply the earlier spec", "the approvers' reasons", *review.words)
        yield withdraw if snapshot.is_change_rejected else review


def _recover(snapshot: Snapshot) -> Iterator[NextAction]:
    if snapshot.phase == Phase.FAILED:
        words = ("rollout", "retry", snapshot.name)
        yield NextAction("fix the cause, then start the model again", words, button="diagnose")
    if snapshot.phase == Phase.ROLLED_BACK:
        words = ("rollout", "explain", snapshot.name)
        yield _refer("apply a fixed model, or the stable one", "the evidence", *words)


def _supply_gates(snapshot: Snapshot, lines: Sequence[GateLine]) -> Iterator[NextAction]:
    status = snapshot.status
    if not status.candidate or status.retreat:
        return
    yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.kind == BATCH)
    remedies = (line.remedy for line in lines if line.remedy)
    yield from (NextAction(one, brief=f"to get a verdict, {one}") for one in remedies)
    yield from (NextAction(one.text, one.words) for one in snapshot.routes if one.is_started)
    empty = [one for one in status.gates if one.wait and not (one.wait.samples or one.warning_code)]
    spent = snapshot.countdown.spent or 0
    takes_batches = all(map(needs_labels, empty)) and not snapshot.base_url
    sent = "send requests or score a batch" if takes_batches else "send requests"
    sent = "log predictions" if snapshot.is_log_only else sent
    if any(one.wait and one.wait.code == "LivePairs" for one in empty):
        yield NextAction(f"{sent}; no labels are needed")
    if any(map(needs_labels, empty)):
        yield NextAction(f"{sent}, and submit their labels", ("ledger", "label", "FILE"))
    if empty and (spent >= FIRST_REQUEST_SECONDS or status.pause):
        if all(map(needs_events, empty)):
            yield NextAction(f"{sent}, and submit their events", ("ledger", "event", "FILE"))
        yield NextAction("make sure that the deployment receives requests")
    yield from _extend_wait(snapshot)
    if lacks_labels(status):
        more = "log more predictions" if snapshot.is_log_only else "send more requests"
        yield NextAction(f"{more}, and submit their labels", ("ledger", "label", "FILE"))


def _extend_wait(snapshot: Snapshot) -> Iterator[NextAction]:
    status, name, wait = snapshot.status, snapshot.name, snapshot.wait
    is_paused = wait.has_timed_out
    if suspects_harm(status.gates, status.accepted):
        choice = "run `rollout abort` or `rollout accept`, or " if is_paused else ""
        brief = "abort the rollout, accept the risk, or submit more labels" if is_paused else ""
        yield NextAction(f"{choice}submit more labels", ("ledger", "label", "FILE"), brief)
    if is_paused:
        words = ("rollout", "resume", name)
        yield NextAction("abort the rollout, or give the gates more time", words)
    if not wait.is_routine:
        yield NextAction(_lower_first(wait.lead.remedy))
    if snapshot.countdown.is_too_slow:
        yield NextAction(_lower_first(TOO_SLOW))
