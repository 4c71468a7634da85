"""What the rollout made of a run's model, read from the status of the deployment."""

from datetime import datetime, timedelta
from typing import Final

from sluice_operator.api.status import ModelDeploymentStatus, RevisionStatus
from sluice_operator.api.trainingrun import TrainingRunStatus
from sluice_operator.controller.status import DEGRADED
from sluice_operator.rollout.status import IDLE_PHASES, Outcome, Phase

NOT_ROLLED_OUT: Final = "NotRolledOut"
PICKUP_LIMIT: Final = timedelta(minutes=15)
"""Time in which an operator at rest has begun to roll out a moved alias, if it ever does."""
RESTING_PHASES: Final = frozenset({*IDLE_PHASES, Phase.PENDING, DEGRADED})
"""No rollout is under way: also before the first model, and while stable does not answer."""


def find_version(rollout: ModelDeploymentStatus, revision: RevisionStatus | None) -> str:
    """`models:/NAME/VERSION` of a revision, also of one from before aliases were followed."""
    if revision is None:
        return ""
    pinned = rollout.registry.pinned if rollout.registry else ()
    return next((one.uri for one in pinned if one.name == revision.name), revision.uri)


def find_verdict(
    run: TrainingRunStatus, rollout: ModelDeploymentStatus, now: datetime
) -> tuple[str, str] | None:
    """The outcome and its cause; None if there is nothing new to say."""
    attempts = [
        attempt
        for attempt in rollout.history
        if find_version(rollout, attempt.revision) == run.model
        # a version that was rejected before the run is not tried again
        and (attempt.number > run.attempt or attempt.revision.name in rollout.rejected)
    ]
    if attempts:
        return attempts[-1].outcome, attempts[-1].cause
    if run.verdict or rollout.phase not in RESTING_PHASES:
        return None
    if rollout.phase == Phase.FAILED and find_version(rollout, rollout.candidate) == run.model:
        return NOT_ROLLED_OUT, rollout.message
    if find_version(rollout, rollout.stable) == run.model:
        return Outcome.PROMOTED, "it is stable"
    if run.finished_at and now - run.finished_at > PICKUP_LIMIT:
        return NOT_ROLLED_OUT, (
            "the operator began no rollout of it; see whether the alias was moved again, and"
            " whether training and the operator use the same registry"
        )
    return None
