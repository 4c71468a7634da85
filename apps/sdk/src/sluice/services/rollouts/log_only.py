"""Describes a deployment in log-only mode, for terminals and the console."""

from typing import Final

from sluice_core.api.holds import HoldKind
from sluice_core.phase import NOT_RECOMMENDED, RECOMMENDED, ActionVerb, Outcome
from sluice_ui.formats import capitalize

from sluice.services.rollouts.snapshot import Snapshot, name_revision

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
_REJECTION: Final = NOT_RECOMMENDED, "CandidateRemoved", Outcome.ROLLED_BACK
_ABOUT_GATES: Final = frozenset({"GateHarm", "GateSafe", "MetricsTimeout", "WaitingForGates"})
"""The codes of the messages that consist of a gate's figures."""


def describe_log_ending(model: str, outcome: str, baseline: str) -> str:
    """Return how an evaluation ended. A first version has no baseline."""
    if outcome != Outcome.PROMOTED:
        return f"{model} is not recommended"
    return f"{model} is recommended over {baseline}" if baseline else f"{model} is the baseline"


def describe_logs(snapshot: Snapshot) -> list[str]:
    """Return sentences about the evaluation and the logs. The gates have their own lines."""
    status, wait, last = snapshot.status, snapshot.wait, snapshot.last_attempt
    logs = snapshot.find_condition("Ready").message
    code = status.code if snapshot.is_running else ""
    lead, details = "", wait.restate(snapshot.message)
    if status.candidate and status.stable:
        activity = wait.describe() or f"is being compared with {name_revision(status.stable)}"
        lead = f"{name_revision(status.candidate)} {activity}"
    elif (snapshot.phase, code, last.outcome) == _REJECTION:
        lead = describe_log_ending(name_revision(last.revision), last.outcome, "")
        details = last.cause
    if (last.code if code == "CandidateRemoved" else code) in _ABOUT_GATES:
        details = ""
    # The status repeats the condition, which gets its own sentence.
    sentences = lead, details.removesuffix(logs).rstrip(";: "), logs
    return [f"{capitalize(one).rstrip('.')}." for one in sentences if one]


def advise_on_logs(snapshot: Snapshot) -> str:
    """Return what the team should do, or "" if the usual advice about gates and steps applies."""
    wait, is_overturned = snapshot.wait, snapshot.follow_up.overturned
    ready = snapshot.find_condition("Ready")
    has_remedy = wait.lead.needs_user and wait.lead.kind not in _NEED_LOGS
    if wait.unmet or (has_remedy and not is_overturned):
        return ""
    if is_overturned:
        return "serve the previous version again, or keep this one with `rollout accept`"
    if snapshot.phase == NOT_RECOMMENDED:
        return "keep this version from your clients, and apply a fixed one"
    if snapshot.phase == RECOMMENDED:
        return f"serve {name_revision(snapshot.status.stable)} to all clients, and keep logging"
    if ready.reason in {"NoLogs", "Incomplete", "UnequalSplit"}:
        return "log the missing predictions with `client.log`"
    return "" if ready.is_true else "fix the problem above"
