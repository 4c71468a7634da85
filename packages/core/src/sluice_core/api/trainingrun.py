"""TrainingRun: one retraining of a deployment, from its cause to the verdict on its model."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from sluice_core.api.base import ApiModel, ObjectMeta, StatusModel
from sluice_core.api.scalars import Name
from sluice_core.api.status import Count, Instant, Line, Text, Word


class Cause(StrEnum):
    """What requested a run: a user, the schedule or a trigger."""

    MANUAL = "Manual"
    SCHEDULE = "Schedule"
    DECAY = "Decay"
    DRIFT = "Drift"
    NEW_DATA = "NewData"
    NEW_CODE = "NewCode"
    NEW_PACKAGES = "NewPackages"
    NEW_PARAMETERS = "NewParameters"
    BASELINE = "Baseline"
    """Trains nothing. Records the first fingerprints for later comparison."""


class TrainingState(StrEnum):
    """The state of a training run."""

    PENDING = "Pending"
    """The run is waiting. The message gives the reason."""
    STARTING = "Starting"
    """A monitor has claimed the run and is checking that no other run is active."""
    RUNNING = "Running"
    """Training is in progress."""
    SUCCEEDED = "Succeeded"
    """The alias was moved to the new model."""
    UNCHANGED = "Unchanged"
    """The run produced the model that was already stable."""
    REFUSED = "Refused"
    """The model did not meet the project's acceptance rules."""
    FAILED = "Failed"
    """The run produced no model or timed out."""
    INTERRUPTED = "Interrupted"
    """The run was stopped externally or a service was unavailable. A retry may succeed."""
    SKIPPED = "Skipped"
    """The run was not started. The message gives the reason."""


class Fingerprints(StatusModel):
    """Digests of the training inputs. A digest that could not be computed is empty."""

    data: Word = ""
    """Digest of the source data."""
    code: Word = ""
    """Digest of the feature function and the code of the steps."""
    packages: Word = ""
    """Digest of the Python and package versions, and the image of the steps."""
    parameters: Word = ""
    """Digest of the values in the project file."""
    records: int | None = Field(default=None, exclude_if=lambda records: records is None)
    """Sum of the end offsets of the Kafka topics. `data` does not change with their records."""


class TrainingRunSpec(ApiModel):
    """The retraining request. Immutable."""

    deployment: Annotated[Name, Field(max_length=45)]
    """Name of the ModelDeployment in the same namespace."""
    cause: Cause = Cause.MANUAL
    """What requested the run."""
    by: Annotated[str, Field(max_length=512)] = ""
    """The user's name, as authenticated by the API server. Empty for the monitor."""
    reason: Annotated[str, Field(max_length=1024)] = ""
    """Reason for the run."""
    force: bool = False
    """Starts a manual run even if `minInterval` has not passed."""
    incident: Annotated[str, Field(max_length=253)] = ""
    """The Incident that was open when the monitor requested the run."""
    fingerprints: Fingerprints | None = None
    """Input digests when the monitor requested the run."""


class TrainingRunStatus(StatusModel):
    """Progress and result of the run. Only the monitor writes it."""

    state: TrainingState = TrainingState.PENDING
    """State of the run."""
    message: Text = ""
    """What the run is waiting for, or how it ended."""
    number: Count = 0
    """Sequence number among the deployment's started and skipped runs, independent of clocks."""
    incident: Line = ""
    """The Incident whose timeline lists the run."""
    started_at: Instant | None = None
    """When the run started."""
    finished_at: Instant | None = None
    """When the run ended."""
    log: Line = ""
    """The log file, or the command that shows the log. Absent until the run is launched."""
    fingerprints: Fingerprints | None = None
    """Input digests when training began."""
    stable: Line = ""
    """The stable model when the run started."""
    model: Line = ""
    """The registered version, as `models:/NAME/VERSION`."""
    every_days: Count = 0
    """The days between refits that its validation on history recommends, or 0 without one."""
    attempt: Count = 0
    """The deployment's last attempt before the run. Later ones may be for the new model."""
    verdict: Word = ""
    """Outcome of its model's rollout: Promoted, RolledBack, Superseded, Reverted, Undone,
    Withdrawn or NotRolledOut."""
    verdict_message: Text = ""
    """Reason for the verdict."""
    verdict_at: Instant | None = None
    """When the monitor observed the verdict."""


class TrainingRun(ApiModel):
    """One retraining of a deployed model. Create one to request a run."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["TrainingRun"]
    metadata: ObjectMeta
    spec: TrainingRunSpec
    status: TrainingRunStatus = TrainingRunStatus()
