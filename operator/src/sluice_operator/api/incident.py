"""Incident: alarms of one deployment from the first to their end, and who did what meanwhile."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from sluice_operator.api.base import ApiModel, ObjectMeta, StatusModel
from sluice_operator.api.modelmonitor import ColumnStatus
from sluice_operator.api.scalars import Name
from sluice_operator.api.status import Count, Instant, Line, Text, Word

MAX_ACTIONS = 32
MAX_ENTRIES = 100
MAX_EVIDENCE = 10
MAX_CAUSES = 2000
MAX_REASON = 1024


class IncidentVerb(StrEnum):
    """What a person does about an incident."""

    ACKNOWLEDGE = "Acknowledge"
    """Takes it on."""
    NOTE = "Note"
    """Adds to its record."""
    CLOSE = "Close"
    """Ends it; its alarms open no other one unless they double, or end and come back."""


class IncidentState(StrEnum):
    """Where an incident stands."""

    OPEN = "Open"
    ACKNOWLEDGED = "Acknowledged"
    CLOSED = "Closed"


class IncidentAction(ApiModel):
    """One thing that a person did."""

    verb: IncidentVerb
    """What."""
    by: Annotated[str, Field(min_length=1, max_length=512)]
    """Who: the name by which the API server knows the user."""
    reason: Annotated[str, Field(max_length=MAX_REASON)] = ""
    """Why, for those who read it later."""


class IncidentSpec(ApiModel):
    """What it is about; people add to `actions`, nothing else changes."""

    deployment: Annotated[Name, Field(max_length=45)]
    """The ModelDeployment, of the same namespace."""
    number: Count
    """Counts the incidents of that deployment; the object is named `DEPLOYMENT-NUMBER`."""
    revision: Name
    """That was stable when it was opened."""
    actions: tuple[IncidentAction, ...] = Field(default=(), max_length=MAX_ACTIONS)
    """What people did, oldest first."""


class TimelineEntry(StatusModel):
    """One thing that happened."""

    at: Instant | None = None
    """When."""
    by: Line = ""
    """A person; absent for the monitor."""
    reason: Word = ""
    """What, in one word."""
    message: Text = ""
    """What, in a sentence."""


class Cause(StatusModel):
    """One column or figure that raises an alarm."""

    signal: Word = ""
    """The alarm."""
    name: Line = ""
    """The column or figure."""
    size: float = 0
    """How much it has changed."""


class IncidentStatus(StatusModel):
    """Written by the monitor only."""

    state: IncidentState = IncidentState.OPEN
    """Where it stands."""
    severity: Word = ""
    """`warning`, or `info` where the change hardly matters to the model; it never falls."""
    owner: Line = ""
    """Who is told."""
    summary: Line = ""
    """What changed, and how much that matters, as of when the severity was set or Decay joined."""
    signals: tuple[Word, ...] = Field(default=(), max_length=16)
    """All that have raised an alarm in it."""
    opened_at: Instant | None = None
    """When the first did."""
    warned_at: Instant | None = None
    """When it became a warning."""
    decay_joined_at: Instant | None = None
    """When Decay joined the incident after its alert had been sent. This sends a second alert."""
    quiet_since: Instant | None = None
    """Since when no signal raises an alarm."""
    closed_at: Instant | None = None
    """When it ended."""
    resolution: Word = ""
    """Recovered, Replaced (by a revision), Superseded (by an incident), Dismissed, Unwatched."""
    evidence: tuple[ColumnStatus, ...] = Field(default=(), max_length=MAX_EVIDENCE)
    """Columns that drifted, each as it was at its alarm."""
    timeline: tuple[TimelineEntry, ...] = Field(default=(), max_length=MAX_ENTRIES)
    """Alarms, actions, training runs and verdicts, oldest first."""
    causes: tuple[Cause, ...] = Field(default=(), max_length=MAX_CAUSES)
    """What it is about; a cause that is new or has doubled after its first day opens the next."""
    dismissed: tuple[Cause, ...] = Field(default=(), max_length=MAX_CAUSES)
    """What raised an alarm when a person closed it or an earlier one, and has ever since."""
    actions_seen: Count = 0
    """How many of `spec.actions` are in the timeline."""


class Incident(ApiModel):
    """The record of one alarm about a deployed model: evidence, who did what, and its end."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["Incident"]
    metadata: ObjectMeta
    spec: IncidentSpec
    status: IncidentStatus = IncidentStatus()
