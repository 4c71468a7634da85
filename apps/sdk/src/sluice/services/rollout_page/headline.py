"""The sentence at the top of a rollout: what is serving, and what the rollout is waiting for."""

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
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.tiles import GateTile
from sluice.services.rollouts.endings import describe_exposure
from sluice.services.rollouts.failed_undo import find_failed_undo
from sluice.services.rollouts.holds import Wait
from sluice.services.rollouts.log_only import STOPPED_TEXT, describe_log_ending, describe_logs
from sluice.services.rollouts.status import PENDING_MESSAGE, Snapshot, describe_stop
from sluice.services.rollouts.view import (
    RolloutView,
    describe_held_change,
    describe_overturned,
    find_condition,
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
