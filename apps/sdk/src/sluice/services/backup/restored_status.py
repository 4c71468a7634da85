"""Builds the status of restored objects.

A backup does not show how a rollout continued, and its candidate may have been rolled back since.
An unfinished rollout is therefore restored as a rollback in progress, which the operator completes.
"""

from collections.abc import Mapping
from typing import Any, Final

from sluice_core.api.trainingrun import TrainingState
from sluice_core.phase import TRIAL_PHASES, Outcome, Phase
from sluice_kube.interface import Plain

DURING_ROLLOUT: Final = "Restored from backup {backup}, which was made during this rollout"
DURING_BAKE: Final = "Restored from backup {backup}, which was made during the bake"
RESTORED_CODE: Final = "RestoredFromBackup"
_MEMORY: Final = (
    *("phase", "since", "message", "decided", "attempt", "stable", "candidate", "previous"),
    *("standby", "step", "retreat", "goingBack", "rejected", "history", "registry", "code"),
    *("governance", "undoTarget", "identities"),
)
"""The status fields to restore. The rest (gates, conditions, timers, the last action) were observed
in the old cluster."""


def build_deployment_status(saved: Mapping[str, Any], backup: str, now: str) -> Plain:
    """Return a status that routes all traffic to a fully rolled-out revision, or {} if none."""
    if not saved.get("stable"):
        return {}
    status = {key: saved[key] for key in _MEMORY if key in saved}
    traffic = saved.get("traffic", {})
    status["traffic"] = {key: traffic[key] for key in ("epoch", "peakWeight") if key in traffic}
    phase = saved["pause"]["phase"] if saved.get("pause") else saved["phase"]
    if phase in TRIAL_PHASES and saved.get("goingBack"):  # an Undo needs no evidence
        return status | {"phase": Phase.PREPARING.value, "since": now}
    if phase in TRIAL_PHASES:
        cause = DURING_ROLLOUT.format(backup=backup)
        return _roll_back(status, Outcome.ROLLED_BACK, cause, now)
    if phase == Phase.BAKING:
        status["stable"], status["candidate"] = status.pop("previous"), status["stable"]
        status["history"] = status.get("history", [])[:-1]
        status.pop("undoTarget", None)
        if earlier := saved.get("earlierUndoTarget"):
            status["undoTarget"] = earlier
        cause = DURING_BAKE.format(backup=backup)
        return _roll_back(status, Outcome.UNDONE, cause, now)
    return status


def build_training_status(saved: Mapping[str, Any], backup: str, now: str) -> Plain:
    """Return a status that starts or resumes no run. The monitor skips restored pending runs."""
    if saved.get("state") == TrainingState.RUNNING:
        message = f"it was running when backup {backup} was made"
        ended = {"state": TrainingState.INTERRUPTED.value, "message": message, "finishedAt": now}
        return {**saved, **ended}
    if saved.get("state") == TrainingState.STARTING:
        return {**saved, "state": TrainingState.PENDING.value}
    return dict(saved)


def _roll_back(status: Plain, outcome: Outcome, cause: str, now: str) -> Plain:
    status.pop("decided", None)
    status["code"] = RESTORED_CODE
    retreat = {"outcome": outcome.value, "cause": cause, "code": RESTORED_CODE}
    phase = Phase.ROLLING_BACK.value
    return status | {"phase": phase, "since": now, "message": cause, "retreat": retreat}
