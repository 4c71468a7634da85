"""ModelMonitor: the monitor's findings for the ModelDeployment of the same name."""

import operator
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from sluice_core.api.base import ApiModel, ObjectMeta, StatusModel
from sluice_core.api.scalars import Name
from sluice_core.api.status import ConditionStatus, Count, Instant, Line, Text, Word

MAX_COLUMNS = 30
MAX_POINTS = 48
MAX_MEASURES = 4
MAX_SEGMENTS = 50
MAX_EARLIER = 6
MAX_EVENTS = 12
MAX_SKEW_EXAMPLES = 5
NOT_PROVEN = "NotProven"
"""Reason of an Unknown condition whose signal is suspected, but not yet proven."""
EARLIER_DECAYED = "EarlierRevisionDecayed"
"""Reason of a Decay condition that rests on the labels of a replaced revision."""
INFORMATIONAL = "Informational"
"""Reason of a False drift condition whose drift cannot matter to the predictions."""


class Signal(StrEnum):
    """A source of alarms. Each signal is a condition that is True during an alarm."""

    APPROVAL_LAPSED = "ApprovalLapsed"
    """The stable model was rejected, or its approval has ended."""
    OVERRIDE = "Override"
    """An emergency override of the GovernancePolicy is in effect."""
    OVERTURNED = "Overturned"
    """Labels that arrived after the last promotion contradict its verdict."""
    DECAY = "Decay"
    """Delayed labels show worse results than on the hold-out set, overall or in one segment."""
    KPI_DECLINE = "KpiDecline"
    """A business metric has declined."""
    FEATURE_SKEW = "FeatureSkew"
    """Features from the online store differ from their offline values, and not because of lag."""
    REFUSED_ROWS = "RefusedRows"
    """Rows violate the model's input schema and get no prediction."""
    LABEL_SHIFT = "LabelShift"
    """The labels differ from what the model's predictions imply."""
    INPUT_DRIFT = "InputDrift"
    """Inputs differ from the training data."""
    ANSWER_DRIFT = "AnswerDrift"
    """Predictions differ from those on the hold-out set."""
    SILENCE = "Silence"
    """No rows have arrived for an unusually long time."""
    STALE = "Stale"
    """The revision has been serving for longer than `maxAge`."""


GOVERNANCE_SIGNALS = frozenset({Signal.APPROVAL_LAPSED, Signal.OVERRIDE})
"""Signals that only deployments with a GovernancePolicy have."""
DATA_SIGNALS = tuple(one for one in Signal if one not in {*GOVERNANCE_SIGNALS, Signal.OVERTURNED})


class ColumnStatus(StatusModel):
    """One input or output column compared with its reference distribution."""

    name: Line = ""
    """Name of the column."""
    alarm: bool = False
    """Whether the drift exceeds random noise, the usual variation and `minDrift`."""
    informational: bool = False
    """Whether it has drifted without an alarm, because only inputs with less than 1% of the
    importance are affected and no relevant drift in predictions is proven."""
    seasonal: bool = Field(default=False, exclude_if=operator.not_)
    """Whether its alarm is minor, because it varies from week to week and has drifted before."""
    ignored: bool = False
    """Whether the column is in `ignoreColumns`."""
    rows: Count = 0
    """Number of recent rows that the statistics are based on."""
    change: float = 0
    """Share of rows that shifted: the largest tail difference for numbers, or half the sum of the
    differences for categories.
    """
    importance: float = 0
    """The column's share of the total permutation importance."""
    error_share: float = Field(default=0, exclude_if=operator.not_)
    """The share of the added error that its drift explains, measured on recorded inputs."""
    message: Line = ""
    """Description of the clearest difference."""
    bins: tuple[Word, ...] = Field(default=(), max_length=64)
    """Bin names. Only the first columns have them."""
    expected: tuple[float, ...] = Field(default=(), max_length=64)
    """Share of each bin in the reference."""
    observed: tuple[float, ...] = Field(default=(), max_length=64)
    """Share of each bin in the latest rows."""


def rank_column(column: ColumnStatus) -> tuple[bool, bool, float, float, float]:
    """Return a sort key: alarms, then informational drift, each by its effect on the model."""
    is_alarm = column.alarm and not column.ignored
    return (
        not is_alarm,
        not column.informational,
        -column.error_share,
        -column.change * column.importance,
        -column.change,
    )


class Measurement(StatusModel):
    """A value with its 90% interval."""

    at: Instant | None = None
    """End of the measured period."""
    event_time: Instant | None = None
    """When history is replayed, the time that the rows' own timestamps had reached by then."""
    rows: Count = 0
    """Number of rows measured."""
    value: float = 0
    """The measured value."""
    lower: float | None = None
    """Lower bound of the interval."""
    upper: float | None = None
    """Upper bound of the interval."""


class FigureStatus(StatusModel):
    """Accuracy, error or a business metric over time."""

    name: Word = ""
    """`accuracy`, `mae`, `pinball`, a measure such as `recall:CLASS`, or a business metric."""
    expected: float | None = None
    """The value on the hold-out set, or the usual value of a business metric."""
    measured: tuple[Measurement, ...] = Field(default=(), max_length=MAX_POINTS)
    """Values from delayed labels or events, one per window, newest last."""
    estimated: tuple[Measurement, ...] = Field(default=(), max_length=MAX_POINTS)
    """Estimates from predictions alone, newest last."""
    message: Line = ""
    """Why the estimate is missing or unreliable."""


class SegmentState(StrEnum):
    """What labels show about one segment, from the most to the least urgent."""

    ALARM = "Alarm"
    SUSPECTED = "Suspected"
    UNPROVEN = "Unproven"
    OK = "Ok"


class MonitoredSegment(StatusModel):
    """The accuracy or error of one segment of a `slices` or `protected` column."""

    column: Line = ""
    """The column."""
    segment: Line = ""
    """A value or range of the column. The segments of a personal column are numbered."""
    state: Word = ""
    """Alarm (decay is proven), Suspected, Unproven (too few labels or hold-out rows) or Ok."""
    rows: Count = 0
    """The number of labels that `measured` is based on."""
    measured: float | None = None
    """Accuracy or mean absolute error since the alarm began, or else on the latest labels."""
    expected: float | None = None
    """The same metric on the segment's hold-out rows."""
    message: Line = ""
    """Why the segment is unproven."""


class EarlierRevisionStatus(StatusModel):
    """What labels show about a revision that is no longer stable."""

    revision: Word = ""
    """The revision."""
    model: Word = ""
    """Name and version of its model."""
    until: Instant | None = None
    """When it was replaced."""
    labels: Count = 0
    """Number of labels for the last 100 days that it served."""
    state: Word = ""
    """Alarm (decay is proven), Suspected, Unproven or Ok."""
    message: Line = ""
    """Its results, compared with its own hold-out."""


class SkewShares(StatusModel):
    """How the served features of sampled rows compare with their offline values."""

    equal: float = 0
    """Share of the rows in which they are equal."""
    lag: float = 0
    """Share in which they differ only by events that the online store did not have yet."""
    unknown: float = 0
    """Share that cannot be verified, for example because the source was rewritten."""
    wrong: float = 0
    """Share with any other difference."""


class FeatureSkewStatus(SkewShares):
    """The skew of one feature."""

    name: Line = ""
    """Name of the feature."""


class SkewExample(StatusModel):
    """A wrong value. Personal keys and values are shown as `***`."""

    feature: Line = ""
    """Name of the feature."""
    key: Line = ""
    """The entity key."""
    at: Instant | None = None
    """The time for which it was looked up."""
    served: Word = ""
    """The value that the model received."""
    offline: Word = ""
    """The value that training would compute."""


class SkewStatus(SkewShares):
    """The skew of one revision. A row has the worst verdict of its features."""

    revision: Word = ""
    """The revision."""
    checked_at: Instant | None = None
    """When rows were last checked."""
    rows: Count = 0
    """Number of recent rows that the shares are based on."""
    problem: Line = ""
    """Why rows cannot be checked now."""
    message: Line = ""
    """Why some rows are unknown."""
    features: tuple[FeatureSkewStatus, ...] = Field(default=(), max_length=MAX_COLUMNS)
    """The features, the worst first."""
    feature_count: Count = 0
    """Number of features, including unlisted ones."""
    examples: tuple[SkewExample, ...] = Field(default=(), max_length=MAX_SKEW_EXAMPLES)
    """Recent wrong values."""


class DriftPoint(StatusModel):
    """Traffic and drift in one period."""

    at: Instant | None = None
    """End of the period, which starts at the previous point."""
    rows: Count = 0
    """Number of rows served in the period."""
    impact: float = 0
    """Peak in the period of change times importance, summed over the inputs."""
    alarm: bool = False
    """Whether an input had drifted."""


class MonitorEventType(StrEnum):
    """What a notification from the monitor reports."""

    INCIDENT_OPENED = "incident_opened"
    INCIDENT_WORSENED = "incident_worsened"
    INCIDENT_CLOSED = "incident_closed"
    TRAINING_FAILED = "training_failed"


class MonitorEvent(StatusModel):
    """An event that the operator sends to the deployment's receivers."""

    id: Word = ""
    """ID of the event."""
    type: Word = ""
    """incident_opened, incident_worsened, incident_closed or training_failed."""
    time: Instant | None = None
    """Time of the event."""
    subject: Word = ""
    """Name of the Incident or TrainingRun, if there is one."""
    revision: Word = ""
    """The stable revision."""
    model: Word = ""
    """Name and version of its model for display."""
    reason: Word = ""
    """Stable identifier of the cause, such as `Decay` or `Refused`."""
    message: Text = ""
    """Description of the event."""


class MonitorSpec(ApiModel):
    """The monitored deployment. Its `spec.monitor` holds the settings."""

    deployment: Annotated[Name, Field(max_length=45)]
    """Name of the ModelDeployment in the same namespace."""


class MonitorStatus(StatusModel):
    """The monitor's findings. Only the monitor writes them."""

    state: Word = ""
    """Ok, Unverified (labels exist, but Decay is Unknown), Suspected (a large change that is not
    yet proven), Alarm, Waiting (too few rows so far) or Unknown (the ledger cannot be read)."""
    message: Line = ""
    """The most important finding."""
    revision: Word = ""
    """The stable revision, which all statistics except `earlierRevisions` refer to."""
    uri: Annotated[str, Field(max_length=2048)] = ""
    """URI of the model package."""
    model: Word = ""
    """Name and version of the model for display, such as `churn/3`, or the end of its URI."""
    since: Instant | None = None
    """When monitoring of the revision started."""
    checked_at: Instant | None = None
    """Time of this check. Refreshed every 15 minutes if nothing changes."""
    last_row_at: Instant | None = None
    """When the last row arrived."""
    last_event_time: Instant | None = None
    """The latest timestamp in the rows, if the project's time column is an input of the model."""
    rows: Count = 0
    """Number of rows that the revision has served."""
    incident: Word = ""
    """Name of the open Incident."""
    retraining: Line = ""
    """Current state of retraining."""
    events: tuple[MonitorEvent, ...] = Field(
        default=(), max_length=MAX_EVENTS, exclude_if=operator.not_
    )
    """The latest events for notifications, newest first."""
    inputs: tuple[ColumnStatus, ...] = Field(default=(), max_length=MAX_COLUMNS)
    """Input columns. Those in alarm are first, then by `errorShare` and change times importance."""
    input_count: Count = 0
    """Number of monitored inputs, including unlisted ones."""
    answers: tuple[ColumnStatus, ...] = Field(default=(), max_length=2)
    """Prediction and confidence."""
    performance: FigureStatus | None = None
    """Accuracy of a classifier, mean absolute error of a regression."""
    measures: tuple[FigureStatus, ...] = Field(
        default=(), max_length=MAX_MEASURES, exclude_if=operator.not_
    )
    """The measures of the model's objective: recall, precision, calibration or the total."""
    segments: tuple[MonitoredSegment, ...] = Field(default=(), max_length=MAX_SEGMENTS)
    """Performance by segment, the most urgent first."""
    segment_count: Count = 0
    """The number of segments, including those that are not listed."""
    earlier_revisions: tuple[EarlierRevisionStatus, ...] = Field(
        default=(), max_length=MAX_EARLIER, exclude_if=operator.not_
    )
    """The latest replaced revisions that have labels, newest first."""
    kpis: tuple[FigureStatus, ...] = Field(default=(), max_length=8)
    """Business metrics."""
    skew: tuple[SkewStatus, ...] = Field(default=(), max_length=2, exclude_if=operator.not_)
    """Feature skew of the stable revision and of the latest candidate, if they have views."""
    history: tuple[DriftPoint, ...] = Field(default=(), max_length=MAX_POINTS)
    """Traffic and drift over time, newest last. Older points cover longer periods."""
    conditions: tuple[ConditionStatus, ...] = Field(
        default=(), max_length=16, json_schema_extra={"x-kubernetes-list-map-keys": ["type"]}
    )
    """One for each signal. True is an alarm. Unknown means that data is missing or, with the reason
    NotProven, that a problem is suspected."""


class ModelMonitor(ApiModel):
    """Drift, accuracy and traffic of a ModelDeployment. The monitor creates one for each."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["ModelMonitor"]
    metadata: ObjectMeta
    spec: MonitorSpec
    status: MonitorStatus = MonitorStatus()
