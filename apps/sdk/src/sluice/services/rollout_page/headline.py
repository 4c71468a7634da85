"""The top of a rollout's page: what is happening, and the one action that it calls for."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_core.api.holds import HoldKind
from sluice_core.message import get_code
from sluice_core.phase import DEGRADED, Phase
from sluice_core.types import Revision
from sluice_operator.controller.model_names import add_model_names, name_model
from sluice_operator.controller.stored_messages import get_param
from sluice_operator.rollout.status import CONCERN_PAUSES, Status
from sluice_ui.formats import capitalize

from sluice.services.history.outcome import ENDINGS
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.overview.attention import Finding, Topic
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.tiles import GateTile
from sluice.services.rollouts.failed_undo import find_failed_undo
from sluice.services.rollouts.gate_line import lacks_labels, needs_labels, suspects_harm
from sluice.services.rollouts.holds import Remedy, Wait
from sluice.services.rollouts.log_only import (
    STOPPED_TEXT,
    advise_on_logs,
    describe_log_ending,
    describe_logs,
)
from sluice.services.rollouts.next_action import trace_failures
from sluice.services.rollouts.phrases import TOO_SLOW, describe_exposure
from sluice.services.rollouts.routes import count_unfinished_reviews
from sluice.services.rollouts.status import PENDING_MESSAGE, STOPPED, Snapshot, describe_stop
from sluice.services.rollouts.view import (
    RolloutView,
    describe_held_change,
    describe_overturned,
    find_condition,
    is_change_rejected,
    name_models,
)

FAILURES: Final = frozenset({"RolledBack", "Undone"})
"""The outcomes that reject a model."""


@dataclass(frozen=True, slots=True)
class Headline:
    """A conclusion, with the sentences that explain it."""

    tone: str
    title: str
    details: Sequence[str] = ()
    statistics: str = ""
    """The controller's own message, if the details restate it in plain words."""


def describe_ending(record: AttemptRecord, tiles: Sequence[GateTile]) -> Headline:
    """Describe how an attempt ended."""
    outcome = record.ending.get("outcome", "")
    model, stable = (record.models.get(one, one) for one in (record.candidate, record.stable))
    if not outcome:
        return Headline("unknown", f"Attempt {record.number} has no outcome in its record.")
    if record.is_log_only:
        title = describe_log_ending(
            model, outcome, "" if record.is_first_model else stable or "its baseline"
        )
        cause, statistics = _explain_cause(record.overturned or record.ending["cause"], tiles, {})
        tone = "good" if outcome == "Promoted" and not record.overturned else "warn"
        return Headline(tone, f"{capitalize(title)}.", [capitalize(cause)], statistics)
    if outcome == "Promoted":
        replaced = f"and replaced {stable or 'the stable model'}"
        replaced = "as the first model" if record.is_first_model else replaced
        reports = [one.message for one in record.decisions if one.reason == "Promoted"]
        details = [capitalize(get_param(one, "checks")) for one in reports]
        if finding := add_model_names(record.overturned, record.models):
            return Headline("warn", f"{model} was promoted {replaced}.", [finding])
        return Headline("good", f"{model} was promoted {replaced}.", details)
    cause, statistics = _explain_cause(record.ending["cause"], tiles, record.models)
    title = f"{model} {ENDINGS.get(outcome, 'ended')}."
    if outcome not in FAILURES:
        return Headline("plain", title, [cause], statistics)
    exposure = describe_exposure(record.ending, record.spec.to_dict() if record.spec else None)
    return Headline("bad", title, [cause, exposure], statistics)


def _explain_cause(
    cause: str, tiles: Sequence[GateTile], models: Mapping[str, str]
) -> tuple[str, str]:
    """Return the cause of a rollback in plain words, and a gate's statistics if there are any."""
    gate, cause = get_param(cause, "gate"), add_model_names(cause, models)
    for one in tiles:
        if one.is_deciding and one.line.name == gate:
            basis = " in a backtest" if one.status.get("fromBacktest") else ""
            text = f"Gate “{one.line.name}” proved harm{basis}. {one.sentence}"
            return text, hide_passwords(cause)
    return hide_passwords(cause), ""


def describe_stopped(
    view: RolloutView, record: AttemptRecord, tiles: Sequence[GateTile]
) -> Headline:
    """Describe a deployment while Sluice is stopped."""
    details = ["The rest of this page shows the last saved status."]
    if record.ending.get("outcome") in FAILURES:
        ending = describe_ending(record, tiles)
        details.insert(0, " ".join((ending.title, *ending.details[:1])))
    return Headline("bad", STOPPED_TEXT if record.is_log_only else describe_stop(view), details)


def describe_status(
    snapshot: Snapshot, status: Status, record: AttemptRecord, tiles: Sequence[GateTile]
) -> Headline:
    """Describe the current state of a deployment. Its view has the phase that users see."""
    view, wait, undo = snapshot.view, snapshot.wait, find_failed_undo(snapshot.body)
    message = name_models(view, view["message"])
    if view["message"] == PENDING_MESSAGE:
        stall = find_condition(view, "Stalled")
        stalled = [stall["message"]] if stall.get("status") else []
        earlier = ["The rest of this page shows the status before it."] if status.attempt else []
        return Headline("unknown", f"{PENDING_MESSAGE}.", [*stalled, *earlier])
    if view.get("logOnly") and status.waiting is None:
        tone, (title, *details) = describe_logs(view, wait, get_code(status.message))
        return Headline(tone, title, details)
    stable = _name(view, status.stable)
    is_down = view["outage"] or (view["phase"] == DEGRADED and not view.get("logOnly"))
    if is_down and status.phase is not Phase.TERMINATING:
        return Headline("bad", f"The stable model {stable} is not serving requests.", [message])
    if status.waiting is not None:
        held, state = name_model(status.waiting.revision), wait.describe_clearance()
        unmet = [capitalize(text.removeprefix(f"{name}: ")) for name, text in wait.unmet.items()]
        traffic = "" if view.get("logOnly") else _describe_traffic(view, status)
        return Headline("warn", f"{held} {state}. {traffic}".rstrip(), unmet)
    if status.on_trial:
        return _describe_trial(view, status, wait, message, tiles)
    return (
        Headline("warn", undo.sentence, [name_models(view, undo.attempt["cause"])])
        if undo and not describe_overturned(view)
        else _describe_other(view, status, describe_ending(record, tiles), tiles)
    )


def _describe_trial(
    view: RolloutView, status: Status, wait: Wait, message: str, tiles: Sequence[GateTile]
) -> Headline:
    model, tone, message = _name(view, status.candidate), "active", wait.restate(message)
    if wait.lead.kind == HoldKind.PREVIEW:
        brief = get_param(status.message, "without_command")  # the page has a button
        message = name_models(view, brief) or message
    if wait.lead.kind == HoldKind.APPROVAL and status.pause is None:
        tone, title, message = (
            "warn",
            f"{model} is waiting for approval at step {status.step + 1}.",
            "",
        )
    elif status.pause or not wait.is_routine:
        tone, title = "warn", f"{model} {wait.describe() or 'is paused'}."
    elif status.going_back:
        title = f"Going back to {model}."
    elif status.phase is Phase.PREPARING:
        title = f"{model} is starting."
    else:
        title = (
            f"{model} is being {'promoted' if status.phase is Phase.PROMOTING else 'rolled out'}."
        )
    tone = "warn" if view["error"] else tone
    is_held = wait.lead.kind == HoldKind.FINDING
    is_waiting = wait.is_undecided and status.pause is None
    lines = [
        one.line for one in tiles if (one.concern if is_held else is_waiting and one.is_awaited)
    ]
    tone = "warn" if any(one.remedy for one in lines) else tone
    verb = "Gate" if is_held else "Waiting for gate"
    title = f"{title} {_describe_traffic(view, status)}"
    is_about_finding = get_code(status.message) in CONCERN_PAUSES
    if is_about_finding and wait.lead.kind != HoldKind.FINDING:  # it is listed as another hold
        return Headline(tone, title, (), message)
    if wait.has_recent_loss and is_about_finding:  # only the message has the size of the loss
        return Headline(tone, title, [message, "The figures below cover only mature labels."])
    details = [f"{verb} “{one.name}”: {one.text}." for one in lines]
    return Headline(tone, title, details or [message], message if details and is_held else "")


def _describe_other(
    view: RolloutView, status: Status, ending: Headline, tiles: Sequence[GateTile]
) -> Headline:
    message, traffic = name_models(view, view["message"]), _describe_traffic(view, status)
    candidate = _name(view, status.candidate)
    if status.retreat is not None and status.phase is Phase.ROLLING_BACK:
        cause, statistics = _explain_cause(status.retreat.cause, tiles, view["modelNames"])
        return Headline("bad", f"{candidate} is being rolled back. {traffic}", [cause], statistics)
    if overturned := describe_overturned(view):
        title = f"Late labels contradict the promotion of {_name(view, status.stable)}."
        return Headline("bad", f"{title} {traffic}", [overturned])
    was_removed = bool(status.history) and status.history[-1].outcome.value != "Promoted"
    if was_removed and status.phase in {Phase.ROLLED_BACK, Phase.HEALTHY}:
        if status.phase is Phase.HEALTHY:
            return Headline("good", traffic, [" ".join((ending.title, *ending.details[:1]))])
        tone = "warn" if status.history[-1].peak_weight else "plain"
        return replace(ending, tone=tone, title=f"{ending.title} {traffic}")
    tone, title = {
        Phase.HEALTHY: ("good", f"{traffic} No rollout is in progress."),
        Phase.BAKING: ("active", f"{_name(view, status.stable)} was promoted. {traffic}"),
        Phase.ROLLED_BACK: ("warn", f"The model in the spec was rolled back. {traffic}"),
        Phase.INITIALIZING: ("active", f"The first model, {candidate}, is starting."),
        Phase.FAILED: ("bad", f"{candidate} failed to start. {traffic}"),
        Phase.TERMINATING: ("plain", "The deployment is being deleted."),
    }.get(status.phase, ("unknown", traffic))
    is_plain = status.phase is Phase.HEALTHY and view["message"] == status.message
    is_held = status.phase is Phase.HEALTHY and describe_held_change(view)  # the advice has it
    if is_plain or is_held:
        return Headline("warn" if is_held else tone, title)
    return Headline("warn" if tone == "good" else tone, title, [message])


def _describe_traffic(view: RolloutView, status: Status) -> str:
    """Describe the traffic that the router reports, which may differ from the desired traffic."""
    if status.stable is None:
        return "No model is serving."
    if view["observed"] is None:
        return "The current traffic split is unknown."
    weights, names = view["observed"]["weights"], view["modelNames"]
    if not weights:
        return "No model is serving."
    if len(weights) == 1:
        return f"{names.get(*weights, *weights)} serves all requests."
    shares = [f"{names.get(name, name)} serves {weight}%" for name, weight in weights.items()]
    return f"{' and '.join(shares)} of the requests."


def _name(view: RolloutView, revision: Revision | None) -> str:
    return str(view["modelNames"].get(revision.name, revision.name)) if revision else ""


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
