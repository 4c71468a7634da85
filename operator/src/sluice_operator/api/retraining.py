"""`spec.retraining` of a ModelDeployment: what trains its next version, when, and how often."""

from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Self

from pydantic import Field

from sluice_operator.api.base import ApiModel
from sluice_operator.api.scalars import Duration, SecretName


class Trigger(StrEnum):
    """What starts a run besides people and the schedule."""

    DECAY = "Decay"
    """The open incident has the signal Decay, LabelShift or KpiDecline."""
    DRIFT = "Drift"
    """The open incident has the signal InputDrift, AnswerDrift or RefusedRows."""
    NEW_DATA = "NewData"
    """A source of the project holds other data."""
    NEW_CODE = "NewCode"
    """The project's feature function, or the code of the steps, has changed."""
    NEW_PACKAGES = "NewPackages"
    """Python, an installed package or the image of the steps has changed."""
    NEW_PARAMETERS = "NewParameters"
    """A value in the project file has changed."""


class Retraining(ApiModel):
    """A run trains a version and moves the alias of `model.uri` to it, which starts a rollout."""

    project: Annotated[str, Field(min_length=1, max_length=2048)] | None = None
    """On a laptop: the project file, relative to the file that is applied."""
    cron_job: SecretName | None = None
    """In a cluster: the suspended CronJob of the same namespace from which Jobs are made. Its label
    `sluice.dev/retrains` must name this deployment."""
    triggers: tuple[Trigger, ...] = Field(default=(Trigger.DECAY, Trigger.DRIFT), max_length=6)
    """What starts a run besides people and the schedule."""
    schedule: Annotated[str, Field(max_length=128)] | None = None
    """Minute, hour, day, month and weekday in UTC, as in `30 4 * * 1`; times that were missed give
    one run."""
    min_interval: Duration = timedelta(hours=6)
    """Least time between the starts of two runs. After a run without a promoted model, automatic
    runs pause that long, and twice as long after each further one."""
    check_interval: Duration = timedelta(minutes=15)
    """Time between two checks for changed data, code, packages and parameters."""
    timeout: Duration = timedelta(hours=6)
    """Time after which a run is stopped."""
    max_runs_per_incident: Annotated[int, Field(ge=1, le=10)] = 3
    """Most runs that drift and decay start for one incident."""
    history_limit: Annotated[int, Field(ge=10, le=100)] = 20
    """TrainingRuns that are kept of those that were started."""
    suspend: bool = False
    """Starts no run; one that is running goes on."""

    def resolve_project(self, folder: Path) -> Self:
        """The same with an absolute path, for a file that was applied from `folder`."""
        if self.project is None:
            return self
        return self.model_copy(update={"project": str((folder / self.project).absolute())})
