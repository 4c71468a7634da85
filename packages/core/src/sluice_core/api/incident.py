"""Incident: the record of a deployment's alarms and of the actions taken on them."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from sluice_core.api.base import ApiModel, ObjectMeta, StatusModel
from sluice_core.api.modelmonitor import ColumnStatus
from sluice_core.api.scalars import Name
from sluice_core.api.status import Count, Instant, Line, Text, Word

MAX_ACTIONS = 32
MAX_ENTRIES = 100
MAX_EVIDENCE = 10
MAX_CAUSES = 2000
MAX_REASON = 1024


class IncidentVerb(StrEnum):
    """An action that a user takes on an incident."""

    ACKNOWLEDGE = "Acknowledge"
    """Acknowledges the incident."""
    NOTE = "Note"
    """Adds a note to the timeline."""
    CLOSE = "Close"
    """Closes the incident. Its alarms open a new one only if they double, or clear and recur."""


class IncidentState(StrEnum):
    """The state of an incident."""

    OPEN = "Open"
    ACKNOWLEDGED = "Acknowledged"
    CLOSED = "Closed"


class IncidentAction(ApiModel):
    """One action that a user took."""

    verb: IncidentVerb
    """The action."""
    by: Annotated[str, Field(min_length=1, max_length=512)]
    """The user's name, as authenticated by the API server."""
    reason: Annotated[str, Field(max_length=MAX_REASON)] = ""
    """Reason for the action."""


class IncidentSpec(ApiModel):
    """The subject of the incident. Users can append to `actions`. All else is immutable."""

    deployment: Annotated[Name, Field(max_length=45)]
    """Name of the ModelDeployment in the same namespace."""
    number: Count
    """Sequence number within the deployment. The object is named `DEPLOYMENT-NUMBER`."""
    revision: Name
    """The stable revision when the incident was opened."""
    actions: tuple[IncidentAction, ...] = Field(default=(), max_length=MAX_ACTIONS)
    """User actions, oldest first."""


class TimelineEntry(StatusModel):
    """One event in an incident."""

    at: Instant | None = None
    """Time of the event."""
    by: Line = ""
    """The user who acted. Absent for the monitor."""
    reason: Word = ""
    """One-word event type."""
    message: Text = ""
    """Description of the event."""


class Cause(StatusModel):
    """A column or metric that raises an alarm."""

    signal: Word = ""
    """The signal that raised the alarm."""
    name: Line = ""
    """Name of the column or metric."""
    size: float = 0
    """Size of the change."""


class IncidentStatus(StatusModel):
    """Status of the incident. Only the monitor writes it."""

    state: IncidentState = IncidentState.OPEN
    """Open, Acknowledged or Closed."""
    severity: Word = ""
    """`warning`, or `info` if the change barely affects the model. It never decreases."""
    owner: Line = ""
    """Recipient of the alerts."""
    runbook: Annotated[str, Field(max_length=2048)] = ""
    """Link to the instructions for the first signal."""
    summary: Line = ""
    """The change and its impact, as of the last escalation or partial recovery."""
    diagnosis: tuple[Line, ...] = Field(default=(), max_length=16)
    """Why the model got worse and whether retraining is likely to help, as of the last alarm."""
    signals: tuple[Word, ...] = Field(default=(), max_length=16)
    """All signals that raised an alarm in this incident."""
    signal_names: Line = ""
    """The signals as comma-separated text, for `kubectl get`."""
    model: Word = ""
    """Name and version of the revision's model, such as `churn/3`, or the end of its URI."""
    opened_at: Instant | None = None
    """Time of the first alarm."""
    warned_at: Instant | None = None
    """When the severity became `warning`."""
    decay_joined_at: Instant | None = None
    """When Decay joined the incident after its alert had been sent. This sends a second alert."""
    quiet_since: Instant | None = None
    """When the last alarm cleared."""
    closed_at: Instant | None = None
    """When the incident was closed."""
    resolution: Word = ""
    """Recovered, Replaced (by a revision), Superseded (by an incident), Dismissed, Unwatched."""
    evidence: tuple[ColumnStatus, ...] = Field(default=(), max_length=MAX_EVIDENCE)
    """The drifted columns, each as of its alarm. Those that explain the most error are first."""
    timeline: tuple[TimelineEntry, ...] = Field(default=(), max_length=MAX_ENTRIES)
    """Alarms, actions, training runs and verdicts, oldest first."""
    causes: tuple[Cause, ...] = Field(default=(), max_length=MAX_CAUSES)
    """The causes. After the first day, a new or doubled cause opens a new incident."""
    dismissed: tuple[Cause, ...] = Field(default=(), max_length=MAX_CAUSES)
    """Causes that have been in alarm ever since a user closed this or an earlier incident."""
    actions_seen: Count = 0
    """Number of `spec.actions` entries already in the timeline."""

    @property
    def ended_signals(self) -> frozenset[str]:
        """The signals whose alarm has ended, or whose model was replaced."""
        latest = {one.reason.removesuffix("Ended"): one.reason for one in self.timeline}
        return frozenset(one for one in self.signals if latest.get(one, one) != one)

    @property
    def has_subsided(self) -> bool:
        """Whether all alarms have ended, so that the incident only waits to be closed."""
        return bool(self.signals) and self.ended_signals >= set(self.signals)


class Incident(ApiModel):
    """The record of an alarm on a deployed model, with its evidence, actions and resolution."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["Incident"]
    metadata: ObjectMeta
    spec: IncidentSpec
    status: IncidentStatus = IncidentStatus()
