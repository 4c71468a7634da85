"""The phases of a deployment, the outcomes of its rollouts, and the actions on them."""

from enum import StrEnum


class Phase(StrEnum):
    """The phase of a deployment. The rules in `rollout/decide.py` change it."""

    PENDING = "Pending"
    INITIALIZING = "Initializing"
    PREPARING = "Preparing"
    SHADOWING = "Shadowing"
    PROGRESSING = "Progressing"
    PROMOTING = "Promoting"
    BAKING = "Baking"
    HEALTHY = "Healthy"
    ROLLING_BACK = "RollingBack"
    ROLLED_BACK = "RolledBack"
    FAILED = "Failed"
    TERMINATING = "Terminating"


TRIAL_PHASES = frozenset({Phase.PREPARING, Phase.SHADOWING, Phase.PROGRESSING, Phase.PROMOTING})
"""Phases in which a candidate is being rolled out."""
IDLE_PHASES = frozenset({Phase.HEALTHY, Phase.ROLLED_BACK, Phase.FAILED})
"""Phases in which nothing happens until the desired state changes."""


class Outcome(StrEnum):
    """How an attempt ended."""

    PROMOTED = "Promoted"
    ROLLED_BACK = "RolledBack"
    SUPERSEDED = "Superseded"
    REVERTED = "Reverted"
    UNDONE = "Undone"
    WITHDRAWN = "Withdrawn"


FIRST_MODEL = "FirstModel"
"""The code of the cause with which a deployment's first model becomes stable."""
DEGRADED = "Degraded"
"""Shown instead of `Healthy` while stable is unavailable, or rejects or fails nearly everything."""
RECOMMENDED = "Recommended"
"""Log-only mode: shown instead of `Healthy` until logs show that the new version serves alone."""
NOT_RECOMMENDED = "NotRecommended"
"""Log-only mode: shown instead of `RolledBack`."""
LOG_WORDS = {
    "Adopted": "BaselineRecorded",
    Phase.PROMOTING: "Concluding",
    Phase.ROLLING_BACK: "Concluding",
    Outcome.PROMOTED: RECOMMENDED,
    Outcome.ROLLED_BACK: NOT_RECOMMENDED,
}
"""How log-only mode shows the reasons and outcomes that records store."""


def show_log_outcome(outcome: str, code: str) -> str:
    """Return the outcome of an attempt in log-only mode, given the code of its cause."""
    return LOG_WORDS.get("Adopted" if code == FIRST_MODEL else outcome, outcome)


class ActionVerb(StrEnum):
    """An action that a user can request for a rollout."""

    PAUSE = "Pause"
    """Pause the rollout at its current traffic. Guardrails stay active."""
    RESUME = "Resume"
    """End a pause and continue the step."""
    PROMOTE = "Promote"
    """Approve the step or end a pause, and continue with the next step."""
    PROMOTE_FULL = "PromoteFull"
    """Skip all remaining steps. Guardrails stay active."""
    SKIP_STEP = "SkipStep"
    """Skip to the next step without the proof that the current one waits for."""
    ABORT = "Abort"
    """Roll the candidate back."""
    RETRY = "Retry"
    """Retry a revision that was rolled back, or a first model that failed."""
    UNDO = "Undo"
    """Return to the previous stable revision."""
    ACCEPT = "Accept"
    """Accept the trade-offs that the gates report for this candidate."""


class PauseReason(StrEnum):
    """Why a rollout is paused."""

    MANUAL = "Manual"
    STEP = "Step"
    INCONCLUSIVE = "Inconclusive"
    """An analysis timed out with an undecided gate."""
    UNPROVEN = "Unproven"
    """A higher weight requires an Objective that is not yet proven safe."""
    UNAPPROVED = "Unapproved"
    NO_METRICS = "NoMetrics"
    TRAFFIC_DRIFT = "TrafficDrift"
    STABLE_AWAY = "StableAway"
    """Stable is unavailable. A candidate that already serves clients serves instead."""
    SHARED_OUTAGE = "SharedOutage"
    """Both revisions failed at once. The candidate has no traffic until they have recovered."""
    INCOMPATIBLE = "Incompatible"
    """The candidate's inputs, classes or outputs differ in a way that the spec does not accept."""
    TRADE_OFF = "TradeOff"
    """A gate has a concern that a user must accept."""
    OVERTURNED = "Overturned"
    """Later or corrected labels have removed a gate's proof of safety."""
