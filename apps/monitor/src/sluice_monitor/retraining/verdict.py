"""Determines the rollout outcome of a run's model from the status of the deployment."""

from datetime import datetime, timedelta
from typing import Final

from sluice_core.api.approval import NO_REJECTION
from sluice_core.api.status import (
    AttemptStatus,
    GovernanceStatus,
    ModelDeploymentStatus,
    RevisionStatus,
)
from sluice_core.api.trainingrun import TrainingRunStatus
from sluice_core.backtest import PROMOTED_AS_REFIT, RefitResult
from sluice_core.phase import DEGRADED, IDLE_PHASES, Outcome, Phase

NOT_ROLLED_OUT: Final = "NotRolledOut"
PICKUP_LIMIT: Final = timedelta(minutes=15)
"""The time within which an idle operator starts to roll out a moved alias, if it ever does."""
RESTING_PHASES: Final = frozenset({*IDLE_PHASES, Phase.PENDING, DEGRADED})
"""Phases without a rollout, including before the first model and while stable is unavailable."""
UNPROVEN: Final = "Unproven"
_UNDECIDED_PAUSES: Final = frozenset({"Inconclusive", UNPROVEN})
_DOUBTFUL: Final = frozenset({RefitResult.UNUSUAL, RefitResult.UNPROVEN})
MAX_REPLACED: Final = 3
"""Doubtful refits that are replaced in a row before one keeps its shadow."""


def find_version(rollout: ModelDeploymentStatus, revision: RevisionStatus | None) -> str:
    """Return a revision's `models:/NAME/VERSION`, even if it predates alias following."""
    if revision is None:
        return ""
    pinned = rollout.registry.pinned if rollout.registry else ()
    return next((one.uri for one in pinned if one.name == revision.name), revision.uri)


def is_undecided(rollout: ModelDeploymentStatus, *, is_new: bool = False) -> bool:
    """Return whether a rollout is paused without a verdict, or is that of a doubtful refit."""
    is_paused = rollout.pause is not None and rollout.pause.reason in _UNDECIDED_PAUSES
    return is_paused or _is_doubtful_refit(rollout, is_new=is_new)


def _is_doubtful_refit(rollout: ModelDeploymentStatus, *, is_new: bool) -> bool:
    """The next run may be routine again. If several are not, one needs the time for its proof.

    Runs of a new deployment do not count, because its ledger cannot confirm a drift yet.
    """
    refit = rollout.backtest.refit if rollout.backtest else ""
    if not (refit and rollout.candidate) or rollout.manual_pause or rollout.traffic.peak_weight:
        return False
    if rollout.pause and rollout.pause.reason == "TradeOff":
        return refit != RefitResult.EXCLUDED
    promoted = [one.code for one in rollout.history if one.outcome == Outcome.PROMOTED]
    if refit == RefitResult.UNPROVEN and PROMOTED_AS_REFIT not in promoted[-1:]:
        return False  # the next run would probably lack the proof too, and start without labels
    outcomes = [one.outcome for one in rollout.history[-MAX_REPLACED:] if not is_new]
    is_due = outcomes == [Outcome.SUPERSEDED] * MAX_REPLACED and rollout.pause is None
    return refit in _DOUBTFUL and not is_due


def has_undecided_model(
    run: TrainingRunStatus, rollout: ModelDeploymentStatus, *, is_new: bool = False
) -> bool:
    """Return whether the run's model is the candidate of such a rollout."""
    is_own = find_version(rollout, rollout.candidate) == run.model
    return is_own and is_undecided(rollout, is_new=is_new)


def is_replaceable(rollout: ModelDeploymentStatus, *, is_new: bool = False) -> bool:
    """Return whether a new model would interrupt no rollout, or only an undecided one."""
    return rollout.phase in RESTING_PHASES or is_undecided(rollout, is_new=is_new)


def find_verdict(
    run: TrainingRunStatus, rollout: ModelDeploymentStatus, now: datetime
) -> tuple[str, str] | None:
    """Return the outcome and its cause, or None if there is no new verdict."""
    attempts = [
        attempt
        for attempt in rollout.history
        if find_version(rollout, attempt.revision) == run.model
        # a version that was rejected before the run is not tried again
        and (_ends_after_start(attempt, run) or attempt.revision.name in rollout.rejected)
    ]
    if attempts:
        return attempts[-1].outcome, attempts[-1].cause
    if run.verdict or not is_replaceable(rollout) or has_undecided_model(run, rollout):
        return None
    return _find_verdict_without_attempt(run, rollout, now)


def _ends_after_start(attempt: AttemptStatus, run: TrainingRunStatus) -> bool:
    """A run can start during an undecided attempt, and reproduce its candidate."""
    if attempt.number == run.attempt and attempt.ended_at and run.started_at:
        return attempt.ended_at > run.started_at
    return attempt.number > run.attempt


def _find_verdict_without_attempt(
    run: TrainingRunStatus, rollout: ModelDeploymentStatus, now: datetime
) -> tuple[str, str] | None:
    governance = rollout.governance or GovernanceStatus()
    if governance.waiting and find_version(rollout, governance.waiting.revision) == run.model:
        unmet = (one for one in governance.requirements if not one.met)
        return next(
            ((NOT_ROLLED_OUT, one.message) for one in unmet if one.name == NO_REJECTION), None
        )
    if rollout.phase == Phase.FAILED and find_version(rollout, rollout.candidate) == run.model:
        return NOT_ROLLED_OUT, rollout.message
    if find_version(rollout, rollout.stable) == run.model:
        return Outcome.PROMOTED, "it is now the stable model"
    if run.finished_at and now - run.finished_at > PICKUP_LIMIT:
        return NOT_ROLLED_OUT, (
            "the operator did not start a rollout for it; check whether the alias was moved again,"
            " and whether training and the operator use the same registry"
        )
    return None
