"""The top of a rollout's page: what is happening, and the one action that it calls for."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_core.api.holds import HoldKind
from sluice_core.phase import DEGRADED, NOT_RECOMMENDED, RECOMMENDED, Outcome, Phase
from sluice_operator.controller.model_names import add_model_names
from sluice_operator.controller.stored_messages import get_param
from sluice_operator.rollout.status import CONCERN_PAUSES
from sluice_ui.formats import capitalize

from sluice.services.history.outcome import ENDINGS
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.overview.attention import Finding, Topic
from sluice.services.rollout_page.offers import COMMANDS
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.tiles import GateTile
from sluice.services.rollouts.log_only import (
    describe_log_ending,
)
from sluice.services.rollouts.next_action import WAIT, NextAction
from sluice.services.rollouts.phrases import describe_exposure
from sluice.services.rollouts.snapshot import Snapshot, name_revision
from sluice.services.rollouts.summary import RolloutSummary

FAILURES: Final = frozenset({"RolledBack", "Undone"})
"""The outcomes that reject a model."""
_TONES: Final[dict[str, str]] = {
    **dict.fromkeys((Phase.HEALTHY, RECOMMENDED), "good"),
    **dict.fromkeys((Phase.ROLLING_BACK, Phase.FAILED, DEGRADED), "bad"),
    **dict.fromkeys((Phase.ROLLED_BACK, NOT_RECOMMENDED, "Paused"), "warn"),
    Phase.TERMINATING: "plain",
    Phase.PENDING: "unknown",
}
"""The tone of each phase, unless it is `active`."""
_ADVANCING: Final = frozenset({Phase.SHADOWING, Phase.PROGRESSING, Phase.PROMOTING})
"""The phases in which a page can promise that the rollout continues."""
_SERVES_ALL: Final = "serves all requests"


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
    peak, spec = record.ending.get("peakWeight"), record.spec.to_dict() if record.spec else None
    exposure = "" if peak is None else describe_exposure(peak, spec)
    return Headline("bad", title, [cause, exposure], statistics)


def _explain_cause(
    cause: str, tiles: Sequence[GateTile], models: Mapping[str, str]
) -> tuple[str, str]:
    """Return the cause of a rollback in plain words, and a gate's statistics if there are any."""
    gate, cause = get_param(cause, "gate"), add_model_names(cause, models)
    for one in tiles:
        if one.is_deciding and one.line.name == gate:
            basis = " in a backtest" if one.status.from_backtest else ""
            text = f"Gate “{one.line.name}” proved harm{basis}. {one.sentence}"
            return text, hide_passwords(cause)
    return hide_passwords(cause), ""


def describe_status(
    snapshot: Snapshot, summary: RolloutSummary, tiles: Sequence[GateTile]
) -> Headline:
    """Lay out the summary of a deployment, with the evidence and the traffic behind it."""
    status, ending = snapshot.status, snapshot.rollback
    elsewhere = {f"problem: {snapshot.error}", *(one.summary for one in status.explanations)}
    lines = [
        capitalize(one) if one.startswith(("problem:", "unmet:")) else one
        for one in (*summary.faults, *summary.outcome, *summary.blockers)
        if one and one not in elsewhere
    ]
    message, statistics = snapshot.name_models(snapshot.wait.restate(status.message)), ""
    if ending and ending.code == "GateHarm" and snapshot.gates:
        cause, statistics = _explain_cause(ending.cause, tiles, snapshot.model_names)
        lines.append(cause)
    elif snapshot.wait.has_recent_loss:  # only the message has the size of the loss
        lines += (message, "The figures below cover only mature labels.")
    elif snapshot.is_running:
        lines += _list_waiting_gates(snapshot, tiles)
        statistics = message if status.code in CONCERN_PAUSES or snapshot.wait.has_timed_out else ""
    lines += filter(None, [snapshot.describe_overturned(), _describe_past(snapshot)])
    has_news = status.decided if status.phase == Phase.HEALTHY else snapshot.wait.is_routine
    if not lines or (has_news and not lines[1:]):
        lines.append(message)
    title, *details = dict.fromkeys(lines)
    traffic = _describe_traffic(snapshot)
    if not (_SERVES_ALL in traffic and any(_SERVES_ALL in one for one in lines)):
        title = f"{title.removesuffix('.')}. {traffic}".rstrip()
    return Headline(_choose_tone(snapshot, summary), title, details, statistics)


def _describe_past(snapshot: Snapshot) -> str:
    """Return what the summary omits about the last candidate that was removed."""
    last = snapshot.last_attempt
    if snapshot.phase == Phase.HEALTHY and last.outcome != Outcome.PROMOTED:
        return snapshot.name_models(last.cause)
    is_undone = snapshot.phase == Phase.ROLLED_BACK and last.outcome == Outcome.UNDONE
    return f"{name_revision(last.revision)} had already been promoted." if is_undone else ""


def _list_waiting_gates(snapshot: Snapshot, tiles: Sequence[GateTile]) -> Iterator[str]:
    wait = snapshot.wait
    for one in tiles:
        if wait.lead.kind == HoldKind.FINDING and one.concern:
            yield f"Gate “{one.line.name}”: {one.line.text}."
        elif wait.is_undecided and one.is_awaited and not snapshot.status.pause:
            yield f"Waiting for gate “{one.line.name}”: {one.line.text}."


def _choose_tone(snapshot: Snapshot, summary: RolloutSummary) -> str:
    tone = "bad" if summary.faults else _TONES.get(snapshot.phase, "active")
    is_held = snapshot.held or snapshot.held_fields or not snapshot.wait.is_routine
    has_problem = summary.blockers or any(one.remedy for one in summary.gates)
    if tone in {"bad", "unknown"}:
        return tone
    is_qualified = snapshot.phase == Phase.HEALTHY and snapshot.status.decided
    if is_held or has_problem or is_qualified or snapshot.describe_failed_undo():
        return "warn"
    is_harmless = (ending := snapshot.rollback) and not ending.peak_weight
    return "plain" if snapshot.phase == Phase.ROLLED_BACK and is_harmless else tone


def _describe_traffic(snapshot: Snapshot) -> str:
    """Describe the traffic that the router reports, which may differ from the desired traffic."""
    weights, names = snapshot.weights, snapshot.model_names
    if not (snapshot.is_live and snapshot.status.stable) or snapshot.is_log_only or snapshot.outage:
        return ""
    if weights is None:
        return "The current traffic split is unknown."
    if not weights:
        return "No model is serving."
    if len(weights) == 1:
        return f"{names.get(*weights, *weights)} {_SERVES_ALL}."
    shares = [f"{names.get(name, name)} serves {weight}%" for name, weight in weights.items()]
    return f"{' and '.join(shares)} of the requests."


@dataclass(frozen=True, slots=True, kw_only=True)
class Advice:
    """The next action, with either a button or a command."""

    text: str = ""
    button: str = ""
    """The key of a rollout action, or `approval`, `sign-off`, `incident`, `monitor` or `cause`."""
    command: str = ""


def choose_advice(
    target: Target, snapshot: Snapshot, action: NextAction | None, alerts: Sequence[Finding]
) -> Advice:
    """Return the summary's action for a page, unless an alert reports more urgent harm."""
    is_urgent = snapshot.outage or snapshot.error or snapshot.follow_up.overturned
    if not is_urgent and any(one.topic is Topic.DEGRADED for one in alerts):
        return Advice(button="incident")
    has_gaps = any(one.wait and one.unjudged_columns for one in snapshot.gates)
    is_doubtful = alerts or has_gaps or snapshot.wait.needs_user or snapshot.phase not in _ADVANCING
    if action is None or (action is WAIT and is_doubtful):
        return Advice()
    text, button = (
        f"{capitalize(action.brief or action.text)}.",
        action.button or _find_button(action.words),
    )
    if button == "diagnose":  # `doctor` checks only clusters, so local mode shows its log
        check = (
            target.format_command("doctor")
            if target.traits.runs_pods
            else choose_installation(target).format_monitor_check()
        )
        return Advice(text=f"{text} To find the cause, run:", command=check)
    if any(one.text == action.text for one in snapshot.routes):  # the page lists the routes
        return Advice()
    if button is None:
        return Advice(text=f"{text[:-1]}:", command=target.format_command(*action.words))
    return Advice(text=text, button=button)


def _find_button(words: Sequence[str]) -> str | None:
    """Return the button that replaces a command, "" if the page itself does, or else None."""
    match words:
        case ["rollout", "undo", _, "--force"]:
            return "repeat-undo"
        case ["rollout", verb, *_]:
            return verb if verb in COMMANDS else {"explain": "cause", "get": ""}.get(verb)
        case [first, *_]:
            return {"approvals": "approval", "approve": "sign-off", "monitor": "monitor"}.get(first)
        case _:
            return ""
