"""TrainingRun: one retraining of a deployment, from its cause to the verdict on its model."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from sluice_operator.api.base import ApiModel, ObjectMeta, StatusModel
from sluice_operator.api.scalars import Name
from sluice_operator.api.status import Count, Instant, Line, Text, Word


class Cause(StrEnum):
    """Why a run was asked for: a person, the schedule or a trigger."""

    MANUAL = "Manual"
    SCHEDULE = "Schedule"
    DECAY = "Decay"
    DRIFT = "Drift"
    NEW_DATA = "NewData"
    NEW_CODE = "NewCode"
    NEW_PACKAGES = "NewPackages"
    NEW_PARAMETERS = "NewParameters"
    BASELINE = "Baseline"
    """Trains nothing; keeps the first fingerprints, with which later ones are compared."""


class TrainingState(StrEnum):
    """Where a run stands."""

    PENDING = "Pending"
    """It waits; the message says for what."""
    STARTING = "Starting"
    """A monitor has claimed it, and makes sure that no other run is active."""
    RUNNING = "Running"
    """It trains."""
    SUCCEEDED = "Succeeded"
    """The alias was moved to its model."""
    UNCHANGED = "Unchanged"
    """It gave the model that was stable already."""
    REFUSED = "Refused"
    """Its model did not meet the project's acceptance rules."""
    FAILED = "Failed"
    """It gave no model, or was stopped at its timeout."""
    INTERRUPTED = "Interrupted"
    """It was ended from outside or a service was unavailable; the same inputs may work later."""
    SKIPPED = "Skipped"
    """It was not started; the message says why."""


class Fingerprints(StatusModel):
    """Digests of the inputs of a training; one that could not be taken is empty."""

    data: Word = ""
    """Of what the sources hold."""
    code: Word = ""
    """Of the feature function and the code of the steps."""
    packages: Word = ""
    """Of the versions of Python and of all installed packages, and the image of the steps."""
    parameters: Word = ""
    """Of the values in the project file."""


class TrainingRunSpec(ApiModel):
    """What is asked, by whom and why; never changes."""

    deployment: Annotated[Name, Field(max_length=45)]
    """The ModelDeployment, of the same namespace."""
    cause: Cause = Cause.MANUAL
    """What asked for it."""
    by: Annotated[str, Field(max_length=512)] = ""
    """Who asks: the name by which the API server knows the user; empty for the monitor."""
    reason: Annotated[str, Field(max_length=1024)] = ""
    """Why, for those who read it later."""
    force: bool = False
    """Starts a manual run although `minInterval` has not passed."""
    incident: Annotated[str, Field(max_length=253)] = ""
    """The Incident that was open when the monitor asked for it."""
    fingerprints: Fingerprints | None = None
    """The inputs when the monitor asked for it."""


class TrainingRunStatus(StatusModel):
    """What became of it; written by the monitor only."""

    state: TrainingState = TrainingState.PENDING
    """Where it stands."""
    message: Text = ""
    """What it waits for, or how it ended."""
    number: Count = 0
    """Orders the runs of the deployment that were started or skipped, whatever the clock says."""
    incident: Line = ""
    """The Incident in whose timeline it stands."""
    started_at: Instant | None = None
    """When it was started."""
    finished_at: Instant | None = None
    """When it ended."""
    log: Line = ""
    """The file with its log, or the command that shows it; absent until it is launched."""
    fingerprints: Fingerprints | None = None
    """The inputs when it began to train."""
    stable: Line = ""
    """The model that was stable when it was started."""
    model: Line = ""
    """The registered version, as `models:/NAME/VERSION`."""
    attempt: Count = 0
    """The deployment's last attempt before the run; later ones may be of its model."""
    verdict: Word = ""
    """Outcome of its model's rollout: Promoted, RolledBack, Superseded, Reverted, Undone, or
    NotRolledOut."""
    verdict_message: Text = ""
    """Why."""
    verdict_at: Instant | None = None
    """When the monitor saw it."""


class TrainingRun(ApiModel):
    """One retraining of a deployed model; creating one asks for it."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["TrainingRun"]
    metadata: ObjectMeta
    spec: TrainingRunSpec
    status: TrainingRunStatus = TrainingRunStatus()
