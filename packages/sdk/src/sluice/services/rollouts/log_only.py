"""Describes a deployment in log-only mode, for terminals and the console."""

from typing import Final

from sluice_core.phase import DEGRADED, NOT_RECOMMENDED, RECOMMENDED, Outcome, Phase
from sluice_core.types import ActionVerb
from sluice_ui.formats import capitalize

from sluice.services.rollouts.view import RolloutView, find_condition

EFFECTS: Final = {
    ActionVerb.ACCEPT: "These findings no longer count against {}.",
    ActionVerb.PAUSE: "The evaluation of {} waits until you resume it. Proven harm still ends it.",
    ActionVerb.RESUME: "The evaluation of {} continues.",
    ActionVerb.PROMOTE_FULL: "Sluice recommends {} without the remaining checks.",
    ActionVerb.ABORT: "The evaluation ends, and {} is not recommended.",
    ActionVerb.RETRY: "The evaluation of {} starts again, without the earlier evidence.",
    **dict.fromkeys(
        (ActionVerb.PROMOTE, ActionVerb.SKIP_STEP),
        "This step ends. After the last one, {} is recommended.",
    ),
}
STOPPED_TEXT: Final = "Sluice is not running, so it receives no logs."
_TONES: Final = {
    RECOMMENDED: "good",
    Phase.HEALTHY: "good",
    NOT_RECOMMENDED: "warn",
    DEGRADED: "bad",
    "Paused": "warn",
}


def describe_log_ending(model: str, outcome: str, baseline: str) -> str:
    """Return how an evaluation ended. A first version has no baseline."""
    if outcome != Outcome.PROMOTED:
        return f"{model} is not recommended"
    return f"{model} is recommended over {baseline}" if baseline else f"{model} is the baseline"


def describe_logs(
    view: RolloutView, code: str, *, has_details: bool = True
) -> tuple[str, list[str]]:
    """Return a tone, and sentences about the evaluation and the logs.

    Args:
        view: The deployment.
        code: The code of its status message.
        has_details: Whether to include that message, or the cause of a rejection.
    """
    logs, names = find_condition(view, "Ready")["message"], view["modelNames"]
    lead, details = "", view["message"]
    if view["candidate"] and view["stable"]:
        lead = f"{names[view['candidate']]} is being compared with {names[view['stable']]}"
    elif view["phase"] == NOT_RECOMMENDED and code == "CandidateRemoved":
        last = view["history"][-1]
        if last["outcome"] == Outcome.ROLLED_BACK:
            lead = describe_log_ending(names[last["revision"]], last["outcome"], "")
            details = last["cause"]
    # The status repeats the condition, which gets its own sentence.
    sentences = lead, details.removesuffix(logs).rstrip(";: ") if has_details else "", logs
    is_overturned = view.get("followUp", {}).get("overturned")
    tone = "bad" if is_overturned else _TONES.get(view["phase"], "active")
    return tone, [f"{capitalize(one).rstrip('.')}." for one in sentences if one]


def advise_on_logs(view: RolloutView) -> str:
    """Return what the team should do, or "" if the usual advice about gates and steps applies."""
    if view.get("governance", {}).get("waiting"):
        return ""
    if view.get("followUp", {}).get("overturned"):
        return "serve the previous version again, or keep this one with `rollout accept`"
    if view["phase"] == NOT_RECOMMENDED:
        return "keep this version from your clients, and apply a fixed one"
    if view["phase"] == RECOMMENDED:
        return f"serve {view['modelNames'][view['stable']]} to all clients, and keep logging"
    if find_condition(view, "Ready").get("reason") in {"NoLogs", "Incomplete", "UnequalSplit"}:
        return "log the missing predictions with `client.log`"
    return "" if find_condition(view, "Ready").get("status") else "fix the problem above"
