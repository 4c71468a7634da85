"""Plain phrases for the codes and states in a deployment's status."""

from typing import Final

from sluice_base.text import join_names
from sluice_core.api.holds import HoldKind
from sluice_core.api.metric import METRICS
from sluice_core.api.status import AttemptStatus, ModelDeploymentStatus
from sluice_core.tally import Unpaired
from sluice_judge.pair_evidence import Concern, LabelProblem
from sluice_kube.resources import Object
from sluice_operator.controller.stored_messages import get_param

WAITING: Final[dict[str, str]] = {
    HoldKind.SUSPENDED: "keeps its current traffic, because the rollout is suspended",
    HoldKind.CLEARANCE: "is held by the governance policy",
    HoldKind.FINDING: "is held by a gate's finding",
    HoldKind.SUSPICION: "is held, because a gate suspects harm",
    HoldKind.STEPS_EDITED: "is held, because its steps were edited",
    HoldKind.ROUTER: "is waiting for the router to apply the traffic split",
    HoldKind.NO_METRICS: "is waiting, because a gate receives no data",
    HoldKind.PREVIEW: "is waiting for a tester's sign-off",
    HoldKind.BACKTEST: "is waiting for its backtest",
    HoldKind.ANALYSIS: "is stalled, because its gates receive no data",
    HoldKind.PAUSE_STEP: "has reached a pause step, and waits until you resume it",
    HoldKind.APPROVAL: "is waiting for approval to continue",
}
"""What a candidate does under each kind of hold."""
PAUSED: Final[dict[str, str]] = {
    HoldKind.MANUAL_PAUSE: "was paused by a user",
    HoldKind.INCOMPATIBLE: "is paused, because its inputs or outputs would break clients",
    HoldKind.FINDING: "is paused, until you accept its trade-off or abort the rollout",
    HoldKind.SHARED_OUTAGE: "is paused, because both models failed at once",
    HoldKind.STABLE_AWAY: "is paused, because the stable model is unavailable",
    HoldKind.ROUTER: "is paused, because the router does not split traffic as desired",
    HoldKind.NO_METRICS: "is paused, because a gate receives no data",
    HoldKind.BACKTEST: "is paused, because it has no Safe backtest",
    HoldKind.ANALYSIS: "is paused, because its gates reached no verdict in time",
    HoldKind.APPROVAL: "is paused, because it was not approved in time",
    HoldKind.PROOF: "is paused, because an earlier verdict no longer stands",
    HoldKind.OBJECTIVE: "is paused, because it is not proven safe for more traffic",
}
"""The phrases that replace those of `WAITING` in the phase Paused."""
TOO_SLOW: Final = "Send more requests and labels, or raise maxDuration of this step"
OVERTURNED: Final = "is paused, because later labels contradict a Safe verdict"
CAUSES: Final = {
    "UserAction": " by a user",
    "CandidateFailed": ", because it failed to start",
    "CandidateNotReady": ", because it did not start in time",
    "Reverted": ", because the spec names the stable model again",
    "Superseded": ", because the spec names another model",
    "NotCleared": ", because the governance policy no longer permits it",
    "ModelReplaced": ", because another model has taken its URL",
    "NotComparable": ", because it cannot be compared with the stable model",
    "RejectsRequests": ", because it rejected requests",
    "LossNotAccepted": ", because its loss in the latest period was not accepted in time",
    "MetricsTimeout": ", because a gate received no data",
    "Inconclusive": ", because its gates reached no verdict in time",
    "Unapproved": ", because it was not approved in time",
    "NotReadyWithTraffic": ", because it became unavailable",
    "NotReadyAfterRestart": ", because it became unavailable",
}
HARMS: Final[dict[str, str]] = {name: one.harm for name, one in METRICS.items() if one.harm}
CONCERN_LABELS: Final[dict[str, str]] = {
    Concern.RECENT_LOSS: "Recent loss",
    Concern.NO_ANCHOR: "No anchor",
    Concern.CUMULATIVE_LOSS: "Cumulative loss",
    Concern.UNTRUSTED: "Untrusted finding",
    Concern.CONSTANT_STABLE: "Stable is constant",
    Concern.STABLE_AT_CHANCE: "Stable is at chance",
    Concern.UNRELATED_LABELS: "Labels do not fit",
    Concern.OTHER_UNIT: "Labels in another unit",
    Concern.PLACEHOLDER_LABEL: "Placeholder label",
    Concern.UNLABELLED_DAYS: "Days without labels",
    Concern.COMMON_CLASS: "Positive class is common",
    Concern.REPEATED_ROWS: "Repeated rows",
    Concern.UNWEIGHTED: "Weight not judged",
    Concern.LOSS_NOT_JUDGED: "Custom loss not judged",
    Concern.SHARED_FAILURES: "Both versions fail",
    Concern.WITHDRAWN: "No longer Safe",
    Concern.SUSPECTED: "Harm suspected",
}
"""The label of each concern that is not a trade-off."""
CONCERNS: Final[dict[str, str]] = {
    Concern.FLAGS_MOVED: "it trades recall against precision",
    Concern.TOTAL_MOVED: "no labels justify the change",
    Concern.LARGE_ERRORS: "some of its errors are very large",
    Concern.OUTLIERS: "some predictions are over 100 times the usual size",
    Concern.PERIOD_LOSS: "it is worse in the latest period",
    Concern.RECENT_LOSS: "it is worse on newer labels, which are not mature yet",
    Concern.NO_ANCHOR: "it cannot be compared with the best earlier model",
    Concern.CUMULATIVE_LOSS: "this and earlier releases together exceed the margin",
    Concern.UNTRUSTED: "an untrusted backtest reports harm or a trade-off",
    Concern.CONSTANT_STABLE: "stable never varies, so check the response fields and the labels",
    Concern.STABLE_AT_CHANCE: "stable is at chance, so check the response fields and the labels",
    Concern.UNRELATED_LABELS: "neither model is better than chance, so check the labels",
    Concern.OTHER_UNIT: "the labels seem to have another unit",
    Concern.PLACEHOLDER_LABEL: "a frequent label seems to be a placeholder",
    Concern.UNLABELLED_DAYS: "the models differ much more on days without labels",
    Concern.COMMON_CLASS: "it is not proven safe for the rarer class",
    Concern.REPEATED_ROWS: "most labelled rows are copies",
    Concern.UNWEIGHTED: "the objective's weight was not judged",
    Concern.LOSS_NOT_JUDGED: "the objective's custom loss was not judged",
    Concern.SHARED_FAILURES: "stable fails as often",
    Concern.WITHDRAWN: "later or corrected labels removed the proof",
    Concern.SUSPECTED: "harm or a trade-off is suspected",
}
WARNINGS: Final = {
    "BurstsAboveLimit": "failures occur in long bursts, so raise maxBurst",
    "BurstsWeakenSafety": "provisional, because failures occur in bursts",
    "LateHarm": "later in the rollout",
    "HarmInOneSource": "on either HTTP requests or stream records",
}
_DECLARE: Final = "set labels.maturity on the gate, and labels.default if an outcome is never sent"
OBSTACLES: Final[dict[str, tuple[str, str]]] = {
    "Bursts": ("needs more requests to rule out bursts of failures", ""),
    "OtherGates": ("within its margin, but other gates still need labels", ""),
    "NoRequests": ("no online requests yet, and batches do not count", ""),
    "HarmSuspected": ("needs more data, because recent results suggest harm", ""),
    "ClippedLoss": ("not within its margin without error.highest", "look at the largest errors"),
    "NoCommonPeriod": ("no evidence yet, because the revisions' counts cover no common period", ""),
    "DominantUser": (
        "one user sends 20% or more of the requests",
        "set x-sluice-user to the end user, or omit the header for that caller",
    ),
    "LabelMismatch": (
        "the labels match neither model's predictions",
        "check the spelling and the request IDs of the labels",
    ),
    LabelProblem.IMMATURE: ("needs predictions that are older than labels.maturity", ""),
    LabelProblem.PROVISIONAL: (
        "labels are still being corrected",
        "set labels.maturity on the gate to the age at which labels are final",
    ),
    LabelProblem.ONE_OUTCOME: ("nearly all labels have the same outcome", _DECLARE),
    LabelProblem.SELECTIVE: ("whether a row gets a label depends on its prediction", _DECLARE),
    LabelProblem.UNEVEN_DELAYS: (
        "the delay of a label depends on {baseline}'s prediction",
        "set labels.maturity on the gate to the longest delay",
    ),
    LabelProblem.SILENT_FEED: (
        "almost no labels arrived for some periods",
        "check the label feed, and submit the missing labels",
    ),
    LabelProblem.INVERTED: (
        "{baseline} is worse than chance on the labels",
        "check whether their classes are swapped, and submit corrections",
    ),
    LabelProblem.INVALID_LOSS: (
        "the gate's loss is invalid for these labels",
        "make it finite, at least 0 and lowest for correct predictions, or correct the labels",
    ),
    LabelProblem.NO_WEIGHTS: (
        "the candidate has recorded too few weights",
        "send the weight column with each request and retry the rollout, or run a backtest",
    ),
    Unpaired.DIFFERENT_IDS: (
        "the two models recorded different request IDs",
        "send x-request-id with each request, and check that both models reach the ledger",
    ),
    Unpaired.UNMATCHED: (
        "labels arrive, but match no recorded prediction",
        "check that request_id and row of the labels are those of the responses",
    ),
    Unpaired.NO_SHADOW: (
        "labels arrive, but the candidate has recorded no predictions",
        "send requests, or check the log of the candidate's model server",
    ),
    Unpaired.NOT_MIRRORED: (
        "the latest labels are for requests that were not mirrored",
        "label more of the mirrored requests, or raise mirror.percent",
    ),
    Unpaired.EARLIER: (
        "the latest labels are for requests from before this rollout",
        "submit labels for newer requests",
    ),
}
"""Why a gate cannot decide yet, and the remedy if waiting does not help.

A reason is a template, in which `baseline` names the model that the gate compares with.
"""

_MAX_NAMED: Final = 5


def describe_reason(ending: AttemptStatus, status: ModelDeploymentStatus) -> str:
    """Return the words that follow "was rolled back", or "" if the cause has no short form."""
    if ending.code != "GateHarm":
        return CAUSES.get(ending.code, "")
    gate = (ending.params and ending.params.gate) or get_param(ending.cause, "gate")
    gates = status.gates if ending.number in {0, status.attempt} else ()
    metric = next((one.metric for one in gates if one.name == gate), "")
    return ", because " + HARMS.get(metric, f"the gate `{gate}` proved harm")


def describe_exposure(peak: int, spec: Object | None) -> str:
    """Return who got the predictions of a removed model, given its highest weight.

    `spec` is the one under which the attempt ran, or None if it is no longer known.
    """
    if peak:
        return f"Clients were exposed to it, at a traffic weight of up to {peak}%."
    if spec is None:
        return "It had no share of the live traffic."
    if find_preview(spec):
        return "Only testers can have received its predictions, in the preview."
    return "No client was affected, because it never served live traffic."


def describe_sign_off(status: ModelDeploymentStatus) -> str:
    """Return the message without its command if testers can sign off now, or else ""."""
    if status.code != "WaitingForSignOff":
        return ""
    stored = status.params and status.params.without_command
    return stored or get_param(status.decided or status.message, "without_command")


def find_preview(spec: Object) -> Object | None:
    """Return the preview of a spec, which can only be its first step."""
    first: Object = (spec.get("strategy", {}).get("steps") or [{}])[0]
    return first.get("preview")


def describe_preview(spec: Object, status: ModelDeploymentStatus) -> str:
    """Return how to try the candidate, or "" unless the rollout waits for a sign-off."""
    preview = find_preview(spec)
    if not preview or status.code != "WaitingForSignOff":
        return ""
    testers, access = preview["testers"], spec.get("access")
    is_open = access is None or access.get("anonymous")
    how = f"the header `x-sluice-user: {testers[0]}`" if is_open else "a tester's token"
    names = join_names(testers, _MAX_NAMED)
    return f"To try it, send requests to the usual URL with {how}. Testers: {names}."
