"""Chooses the one action that the state of a deployment calls for."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from sluice_core.phase import Phase
from sluice_operator.rollout.status import Status

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.overview.attention import Finding, Topic
from sluice.services.rollout_page.tiles import GateTile
from sluice.services.rollouts.failed_undo import find_failed_undo
from sluice.services.rollouts.gate_line import lacks_labels, needs_labels, suspects_harm
from sluice.services.rollouts.holds import Remedy, Wait
from sluice.services.rollouts.log_only import advise_on_logs
from sluice.services.rollouts.next_action import trace_failures
from sluice.services.rollouts.phrases import TOO_SLOW
from sluice.services.rollouts.routes import count_unfinished_reviews
from sluice.services.rollouts.status import PENDING_MESSAGE, STOPPED, Snapshot
from sluice.services.rollouts.view import (
    RolloutView,
    describe_held_change,
    is_change_rejected,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Advice:
    """What to do next. At most one of `offer`, `link` and `words` is set."""

    text: str = ""
    offer: str = ""
    """The key of a rollout action."""
    link: str = ""
    """`approval`, `sign-off`, `incident` or `cause`."""
    words: tuple[str, ...] = ()
    """A `sluice` command."""

    def format_command(self, target: Target) -> str:
        """Return the command line. `doctor` checks only clusters, so local mode shows its log."""
        if self.words == _DIAGNOSE.words and not target.traits.runs_pods:
            return choose_installation(target).format_monitor_check()
        return target.format_command(*self.words)


_DIAGNOSE: Final = Advice(text="To find the cause, run:", words=("doctor",))


def choose_advice(
    snapshot: Snapshot, status: Status, tiles: Sequence[GateTile], alerts: Sequence[Finding]
) -> Advice:
    """Return the main action. Harm to clients comes before the progress of a rollout."""
    view, wait = snapshot.view, snapshot.wait
    if view["phase"] == STOPPED:
        return Advice(text="To start it, run:", words=("up",))
    if view["message"] == PENDING_MESSAGE:
        return Advice(text="If this lasts, run:", words=_DIAGNOSE.words)
    if view.get("logOnly") and (advice := advise_on_logs(view, wait)):
        return Advice(text=f"Next, {advice}.")
    if view["outage"] or view["error"] or status.phase is Phase.FAILED:
        trace = trace_failures(view)
        found = Advice(text=f"Next, {trace.text}:", words=(*trace.words,)) if trace else _DIAGNOSE
        return Advice() if status.phase is Phase.TERMINATING else found
    if status.follow_up and status.follow_up.overturned and not status.on_trial:
        return Advice(offer="undo")
    is_slow = snapshot.countdown.is_too_slow
    usual = _advise_on_rollout(status, wait, tiles, is_calm=not (alerts or is_slow))
    if is_slow and usual == Advice():
        usual = Advice(text=f"{TOO_SLOW}.")
    usual = _require_approval(view, usual)
    if find_failed_undo(snapshot.body):
        usual = Advice(text="Fix the cause, then repeat the undo.", offer="repeat-undo")
    return Advice(link="incident") if any(one.topic is Topic.DEGRADED for one in alerts) else usual


def _require_approval(view: RolloutView, advice: Advice) -> Advice:
    if held := describe_held_change(view):
        held += " To withdraw it, apply the earlier spec." if is_change_rejected(view) else ""
        return Advice(text=held, link="approval")
    return advice


def _advise_on_rollout(
    status: Status, wait: Wait, tiles: Sequence[GateTile], *, is_calm: bool
) -> Advice:
    if wait.unmet:
        return Advice(link="approval")
    if status.phase is Phase.ROLLED_BACK:
        text = "The rollback is complete. Fix the cause before you roll out again."
        return Advice(text=text, link="cause")
    if not status.on_trial:
        return Advice()
    if remedy := wait.choose_remedy():
        return _offer_remedy(remedy, status.deployment)
    return _advise_on_gates(status, wait, tiles, is_calm=is_calm)


def _offer_remedy(remedy: Remedy, name: str) -> Advice:
    text = f"{remedy.text}."
    return {
        "approvals": Advice(text=text, link="approval"),
        "backtest": Advice(text=text, words=("rollout", "backtest", name, "TABLE")),
        "diagnose": Advice(text=f"{text} {_DIAGNOSE.text}", words=_DIAGNOSE.words),
        "evidence": Advice(text=text),
        "sign-off": Advice(text=text, link="sign-off"),
    }.get(remedy.command, Advice(text=text, offer=remedy.command))


def _advise_on_gates(
    status: Status, wait: Wait, tiles: Sequence[GateTile], *, is_calm: bool
) -> Advice:
    remedy = next((one.line.remedy for one in tiles if one.line.remedy), "")
    fix = remedy and f"To get a verdict, {remedy}."
    is_suspected = suspects_harm((one.status for one in tiles), status.accepted)
    if wait.has_timed_out and is_suspected:
        text = "A gate suspects harm. Submit more labels, accept the risk, or abort the rollout."
        return Advice(text=text)
    if wait.has_timed_out:
        return Advice(text=fix or "Resume to give the gates more time, or abort.", offer="resume")
    if not (wait.is_routine or is_suspected):
        return Advice(text=fix or f"{wait.lead.remedy}.")
    is_calm &= not wait.needs_user
    return Advice(text=fix or (_describe_wait(status, wait, tiles) if is_calm else ""))


def _describe_wait(status: Status, wait: Wait, tiles: Sequence[GateTile]) -> str:
    """Promise progress only while every awaited gate is counting."""
    waits = [one.status for one in tiles if "wait" in one.status]
    if any(one["wait"].get("code") == "LivePairs" for one in waits):
        batch = " or score a batch" * all(map(needs_labels, waits))
        return f"Send requests{batch}. No labels are needed."
    if count_unfinished_reviews(one.status for one in tiles):
        return "The review is not finished."
    if empty := [one for one in waits if not one["wait"]["samples"]]:
        labels = ", and submit their labels with `sluice ledger label FILE`"
        if all(map(needs_labels, empty)):
            return f"Make sure that clients send requests or batches{labels}."
        return f"Make sure that clients send requests{labels * any(map(needs_labels, empty))}."
    if lacks_labels(wait.status) or suspects_harm((one.status for one in tiles), status.accepted):
        return "Submit more labels with `sluice ledger label FILE`."
    is_open = status.phase is Phase.PREPARING or any(one.get("unjudgedColumns") for one in waits)
    return "" if is_open else "No action is needed. The rollout continues automatically."
