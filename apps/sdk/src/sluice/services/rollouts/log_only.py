"""Describes a deployment in log-only mode, for terminals and the console."""

from typing import Final

from sluice_core.api.holds import HoldKind
from sluice_core.phase import DEGRADED, NOT_RECOMMENDED, RECOMMENDED, ActionVerb, Outcome, Phase
from sluice_ui.formats import capitalize

from sluice.services.rollouts.holds import Wait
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
_NEED_LOGS: Final = frozenset({HoldKind.ROUTER, HoldKind.NO_METRICS, HoldKind.ANALYSIS})
"""The holds that missing logs can cause."""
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
    view: RolloutView, wait: Wait, code: str, *, has_details: bool = True
) -> tuple[str, list[str]]:
    """Return a tone, and sentences about the evaluation and the logs.

    Args:
        view: The deployment.
        wait: Its holds.
        code: The code of its status message.
        has_details: Whether to include that message, or the cause of a rejection.
    """
    logs, names = find_condition(view, "Ready")["message"], view["modelNames"]
    lead, details = "", wait.restate(view["message"])
    if view["candidate"] and view["stable"]:
        activity = wait.describe() or f"is being compared with {names[view['stable']]}"
        lead = f"{names[view['candidate']]} {activity}"
    elif view["phase"] == NOT_RECOMMENDED and code == "CandidateRemoved":
        last = view["history"][-1]
        if last["outcome"] == Outcome.ROLLED_BACK:
            lead = describe_log_ending(names[last["revision"]], last["outcome"], "")
            details = last["cause"]
    # The status repeats the condition, which gets its own sentence.
    sentences = lead, details.removesuffix(logs).rstrip(";: ") if has_details else "", logs
    is_overturned = view.get("followUp", {}).get("overturned")
    tone = "bad" if is_overturned else _TONES.get(view["phase"], "active")
    tone = "warn" if tone == "active" and wait.needs_user else tone
    return tone, [f"{capitalize(one).rstrip('.')}." for one in sentences if one]


def advise_on_logs(view: RolloutView, wait: Wait) -> str:
    """Return what the team should do, or "" if the usual advice about gates and steps applies."""
    is_overturned = view.get("followUp", {}).get("overturned")
    has_remedy = wait.lead.needs_user and wait.lead.kind not in _NEED_LOGS
    if wait.unmet or (has_remedy and not is_overturned):
        return ""
    if is_overturned:
        return "serve the previous version again, or keep this one with `rollout accept`"
    if view["phase"] == NOT_RECOMMENDED:
        return "keep this version from your clients, and apply a fixed one"
    if view["phase"] == RECOMMENDED:
        return f"serve {view['modelNames'][view['stable']]} to all clients, and keep logging"
    if find_condition(view, "Ready").get("reason") in {"NoLogs", "Incomplete", "UnequalSplit"}:
        return "log the missing predictions with `client.log`"
    return "" if find_condition(view, "Ready").get("status") else "fix the problem above"
