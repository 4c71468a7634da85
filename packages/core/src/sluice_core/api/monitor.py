"""Monitoring settings for the stable revision: `spec.monitor`."""

from datetime import timedelta
from enum import StrEnum
from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.gate import KeyFigure
from sluice_core.api.scalars import Decimal, Duration


class Direction(StrEnum):
    """Whether higher or lower values of a metric are better."""

    HIGHER = "Higher"
    LOWER = "Lower"


class MonitoredKpi(KeyFigure):
    """A business metric per prediction, compared with its own history."""

    better: Direction = Direction.HIGHER
    """Whether higher or lower values are better."""
    min_change: Decimal = 0.05
    """Largest decline that raises no alarm, as a share of the usual value."""


class Review(ApiModel):
    """Selects served rows for manual labelling. Their inputs are stored in the ledger."""

    unsure: Decimal = 0.02
    """Confidence quantile of the hold-out set below which a prediction counts as unsure."""
    unusual: bool = True
    """Whether rows with a new category or a number outside of the training range are kept."""
    random: Decimal = 0.01
    """Share of all rows that is sampled at random."""


class Monitor(ApiModel):
    """Alarm thresholds and alert routing."""

    enabled: bool = True
    """Whether the deployment is monitored."""
    owner: Annotated[str, Field(max_length=253)] = ""
    """Value of the alerts' `owner` label, which Alertmanager uses for routing."""
    runbook: Annotated[str, Field(max_length=2048)] = ""
    """URL of the runbook that alerts link to."""
    false_alarms_per_month: Decimal = 1.0
    """False alarm budget: incidents per 30 days without a real change, over all checks."""
    min_drift: Decimal = 0.005
    """Minimum share of rows that must shift in a column to raise an alarm."""
    min_decay: Decimal = 0.1
    """Largest relative change for the worse that raises no alarm. It applies to the error rate or
    mean absolute error, and to recall, precision, calibration and the predicted total.
    """
    ignore_columns: tuple[Annotated[str, Field(max_length=256)], ...] = Field(
        default=(), max_length=256
    )
    """Inputs that are shown but raise no alarm, such as a counter or the month."""
    warm_up: Duration = timedelta(0)
    """Time after the first row during which the monitor learns traffic cycles and raises no drift
    alarm. Use `192h` for weekly cycles. Not needed if the project has a `time` column.
    """
    interval: Duration | None = None
    """Time between checks. By default it adapts to how fast rows arrive and change."""
    max_age: Duration = timedelta(days=180)
    """Serving time after which a revision is stale. 0s disables the check."""
    max_silence: Duration | None = None
    """Time without rows that raises an alarm. 0s disables the check. By default it adapts to the
    longest gap so far.
    """
    kpis: tuple[MonitoredKpi, ...] = Field(
        default=(), max_length=8, json_schema_extra={"x-kubernetes-list-map-keys": ["name"]}
    )
    """Business metrics computed from events that follow predictions."""
    review: Review | None = None
    """Stores rows for manual labelling. If unset, the ledger stores no inputs."""
