"""Automatic retraining settings: `spec.retraining`."""

from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final, Self

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Duration, SecretName

AUTO_SCHEDULE: Final = "auto"


class Trigger(StrEnum):
    """An event that starts a run, in addition to manual requests and the schedule."""

    DECAY = "Decay"
    """The open incident has the signal Decay, LabelShift or KpiDecline."""
    DRIFT = "Drift"
    """The open incident has the signal InputDrift, AnswerDrift or RefusedRows."""
    NEW_DATA = "NewData"
    """The data in one of the project's sources has changed."""
    NEW_CODE = "NewCode"
    """The project's feature function, or the code of the steps, has changed."""
    NEW_PACKAGES = "NewPackages"
    """Python, an installed package or the image of the steps has changed."""
    NEW_PARAMETERS = "NewParameters"
    """A value in the project file has changed."""


class Retraining(ApiModel):
    """Each run trains a version and moves the `model.uri` alias to it, which starts a rollout."""

    project: Annotated[str, Field(min_length=1, max_length=2048)] | None = None
    """Local mode: path of the project file, relative to the applied file."""
    cron_job: SecretName | None = None
    """Cluster: a suspended CronJob in the same namespace, used as the Job template. Its
    `sluice.dev/retrains` label must name this deployment.
    """
    triggers: tuple[Trigger, ...] = Field(default=(Trigger.DECAY, Trigger.DRIFT), max_length=6)
    """Events that start a run, in addition to manual requests and the schedule."""
    schedule: Annotated[str, Field(max_length=128)] | None = None
    """Cron schedule in UTC, for example `30 4 * * 1`, or `auto` for the interval that training
    recommends. Missed times result in a single run."""
    min_interval: Duration = timedelta(hours=6)
    """Minimum time between the starts of two runs. After a run without a promoted model, automatic
    runs back off for this long, doubling after each further one.
    """
    check_interval: Duration = timedelta(minutes=15)
    """Time between two checks for changed data, code, packages and parameters."""
    min_new_records: Annotated[int, Field(ge=1, le=2**31 - 1)] | None = None
    """Number of new records on Kafka topics from which `NewData` starts a run. Defaults to 1."""
    timeout: Duration = timedelta(hours=6)
    """Time after which a run is stopped."""
    max_runs_per_incident: Annotated[int, Field(ge=1, le=10)] = 3
    """Maximum number of runs that drift and decay start per incident."""
    history_limit: Annotated[int, Field(ge=10, le=100)] = 20
    """Number of started TrainingRuns to keep."""
    suspend: bool = False
    """Prevents new runs. An active run continues."""

    def resolve_project(self, folder: Path) -> Self:
        """Return a copy in which `project` is an absolute path, resolved against `folder`."""
        if self.project is None:
            return self
        return self.model_copy(update={"project": str((folder / self.project).absolute())})
