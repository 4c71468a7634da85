"""`spec.monitor` of a ModelDeployment: how the stable revision is watched."""

from datetime import timedelta
from enum import StrEnum
from typing import Annotated

from pydantic import Field

from sluice_operator.api.base import ApiModel
from sluice_operator.api.gate import KeyFigure
from sluice_operator.api.scalars import Decimal, Duration


class Direction(StrEnum):
    """Which way a figure is better."""

    HIGHER = "Higher"
    LOWER = "Lower"


class MonitoredKpi(KeyFigure):
    """A business figure per answer, compared with its own past."""

    better: Direction = Direction.HIGHER
    """Which way the figure is better."""
    min_change: Decimal = 0.05
    """Share of its usual value by which it may get worse without an alarm."""


class Review(ApiModel):
    """Which answered rows wait for a person's label; their inputs are kept in the ledger."""

    unsure: Decimal = 0.02
    """Share of the hold-out whose confidence counts as unsure, from the lowest up."""
    unusual: bool = True
    """Whether rows with a new category or a number outside of the training range are kept."""
    random: Decimal = 0.01
    """Share of all rows that is kept by chance."""


class Monitor(ApiModel):
    """What counts as an alarm, and who is told."""

    enabled: bool = True
    """Whether the deployment is watched at all."""
    owner: Annotated[str, Field(max_length=253)] = ""
    """Who gets the alerts: their label `owner`, by which Alertmanager routes."""
    runbook: Annotated[str, Field(max_length=2048)] = ""
    """Address of the page that alerts link to."""
    false_alarms_per_month: Decimal = 1.0
    """Most incidents in 30 days while nothing changes, over all columns and checks together."""
    min_drift: Decimal = 0.005
    """Share of the rows that must have moved in a column; a smaller change is no alarm."""
    min_decay: Decimal = 0.1
    """Share by which wrong answers, or the mean absolute error, may grow without an alarm."""
    ignore_columns: tuple[Annotated[str, Field(max_length=256)], ...] = Field(
        default=(), max_length=256
    )
    """Inputs that are shown but raise no alarm, such as a counter or the month."""
    warm_up: Duration = timedelta(0)
    """Time from the first row in which drift raises no alarm, while the cycles of traffic are
    learned; `192h` for weekly ones. Not needed where the project names a `time` column."""
    interval: Duration | None = None
    """Time between two checks; without it, it follows how fast rows come and change."""
    max_age: Duration = timedelta(days=180)
    """Time in charge after which a revision is stale; 0s for never."""
    max_silence: Duration | None = None
    """Time without a row that raises an alarm; 0s for never. Without it, it follows the longest
    pause so far."""
    kpis: tuple[MonitoredKpi, ...] = Field(
        default=(), max_length=8, json_schema_extra={"x-kubernetes-list-map-keys": ["name"]}
    )
    """Business figures whose events follow answers."""
    review: Review | None = None
    """Keeps rows for people to label; without it the ledger holds no inputs."""
