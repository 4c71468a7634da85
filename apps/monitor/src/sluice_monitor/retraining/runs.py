"""Reads and writes TrainingRuns, and determines the rollout outcome of their models."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final, Self

from pydantic import ValidationError
from sluice_core.api.approval import NO_REJECTION
from sluice_core.api.status import (
    AttemptStatus,
    GovernanceStatus,
    ModelDeploymentStatus,
    RevisionStatus,
)
from sluice_core.api.trainingrun import (
    Fingerprints,
    TrainingRunSpec,
    TrainingRunStatus,
    TrainingState,
)
from sluice_core.backtest import PROMOTED_AS_REFIT, RefitResult
from sluice_core.errors import SpecError
from sluice_core.phase import DEGRADED, IDLE_PHASES, Outcome, Phase
from sluice_kube.errors import AlreadyExistsError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    MODEL_DEPLOYMENT,
    TRAINING_RUN,
    Kind,
    Object,
    annotations_of,
    name_of,
    namespace_of,
    status_of,
)

ACTIVE_STATES: Final = frozenset({TrainingState.STARTING, TrainingState.RUNNING})
OWNER_ANNOTATION: Final = "sluice.dev/deployment-uid"
"""A restore from a backup keeps annotations, but usually not the owners or the status."""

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


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """A snapshot of a TrainingRun."""

    body: Object
    spec: TrainingRunSpec
    status: TrainingRunStatus

    @classmethod
    def parse(cls, body: Object) -> Self:
        """Parse a TrainingRun object.

        Raises:
            SpecError: The object is invalid.
        """
        try:
            return cls(
                body=body,
                spec=TrainingRunSpec.model_validate(body["spec"]),
                status=TrainingRunStatus.model_validate(status_of(body)),
            )
        except ValidationError as error:
            first = error.errors()[0]
            field = ".".join(map(str, first["loc"]))
            raise SpecError(
                f"TrainingRun {name_of(body)}: {field}: {first['msg']}; correct or delete it",
                code="InvalidTrainingRun",
            ) from error

    @property
    def name(self) -> str:
        """The name of the TrainingRun."""
        return name_of(self.body)

    @property
    def fingerprints(self) -> Fingerprints | None:
        """The most recently recorded fingerprints of the run's inputs."""
        return self.status.fingerprints or self.spec.fingerprints

    @property
    def settled_at(self) -> datetime | None:
        """When the run ended, including the rollout of its model if it produced one."""
        has_model = self.status.state is TrainingState.SUCCEEDED
        return self.status.verdict_at if has_model else self.status.finished_at

    @property
    def is_in_charge(self) -> bool:
        """Whether the run ended with its model as the stable one."""
        status = self.status
        return status.verdict == Outcome.PROMOTED or status.state is TrainingState.UNCHANGED

    @property
    def outcome(self) -> str:
        """The verdict on the run's model, or else the state of the run."""
        return self.status.verdict or self.status.state


def sort_runs(runs: Iterable[Run]) -> list[Run]:
    """Sort runs oldest first, with waiting runs last."""
    return sorted(runs, key=lambda run: (not run.status.number, run.status.number, run.name))


def list_runs(api: KubernetesApi, deployment: Object) -> list[Run]:
    """Fetch the current runs of a deployment."""
    found, name = api.list(TRAINING_RUN, namespace_of(deployment)), name_of(deployment)
    return sort_runs(Run.parse(body) for body in found if body["spec"].get("deployment") == name)


def build_owner(kind: Kind, body: Object) -> Plain:
    """Build an owner reference that requires no permission on the owner."""
    identity = {"name": name_of(body), "uid": body["metadata"]["uid"]}
    return {"apiVersion": kind.api_version, "kind": kind.kind, **identity}


def create_run(
    api: KubernetesApi, deployment: Object, spec: TrainingRunSpec, known: Sequence[Run]
) -> Run:
    """Create `DEPLOYMENT-N`. Of two callers with the same `known` runs, only one succeeds.

    Raises:
        AlreadyExistsError: The deployment has a run that is not among `known`.
    """
    endings = (run.name.removeprefix(f"{spec.deployment}-") for run in known)
    number = max((int(ending) for ending in endings if ending.isdecimal()), default=0)
    namespace = namespace_of(deployment)
    while True:
        number += 1
        name = f"{spec.deployment}-{number}"
        metadata = _add_owner({"name": name, "namespace": namespace}, deployment)
        try:
            return Run.parse(
                api.create(TRAINING_RUN, {"metadata": metadata, "spec": spec.to_dict()})
            )
        except AlreadyExistsError:
            other = api.get(TRAINING_RUN, namespace, name)
            if other is None or other["spec"]["deployment"] == spec.deployment:
                raise


def adopt_run(api: KubernetesApi, run: Run, deployment: Object) -> Run:
    """Add an owner to a run created with kubectl, so that it is deleted with its deployment."""
    if run.body["metadata"].get("ownerReferences"):
        return run
    metadata = _add_owner(run.body["metadata"], deployment)
    return Run.parse(api.replace(TRAINING_RUN, {**run.body, "metadata": metadata}))


def is_restored(run: Run, deployment: Object) -> bool:
    """Return whether the run was requested for an earlier deployment with the same name."""
    owner = annotations_of(run.body).get(OWNER_ANNOTATION)
    return owner not in {None, deployment["metadata"]["uid"]}


def _add_owner(metadata: Object, deployment: Object) -> Plain:
    first_owner = {OWNER_ANNOTATION: deployment["metadata"]["uid"]}
    return {
        **metadata,
        "annotations": first_owner | metadata.get("annotations", {}),
        "labels": {**metadata.get("labels", {}), DEPLOYMENT_LABEL: name_of(deployment)},
        "ownerReferences": [build_owner(MODEL_DEPLOYMENT, deployment)],
    }


def update_status(api: KubernetesApi, run: Run, **changes: Any) -> Run:
    """Write the given status fields if they have changed.

    Raises:
        ConflictError: The run has been modified since it was read.
    """
    if all(getattr(run.status, field) == value for field, value in changes.items()):
        return run
    status = TrainingRunStatus.model_validate(dict(run.status) | changes)
    return Run.parse(api.replace_status(TRAINING_RUN, {**run.body, "status": status.to_dict()}))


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
