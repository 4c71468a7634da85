"""The in-memory state of a deployment between passes, and its pending writes."""

import threading
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime

from sluice_core.api.status import (
    ExplanationStatus,
    GovernanceStatus,
    NotificationStatus,
    RegistryStatus,
    StreamStatus,
)
from sluice_core.api.v1alpha1 import Spec
from sluice_core.controller.metadata import VELERO_LABEL
from sluice_core.message import get_code
from sluice_core.types import Event
from sluice_kube.interface import Plain
from sluice_kube.resources import Kind, Object

from sluice_operator.controller.clearance import Governed
from sluice_operator.controller.desired_spec import DesiredSpec
from sluice_operator.controller.gateway.conditions import NOT_ENFORCED
from sluice_operator.controller.journal import JournalEncoder, JournalEntry
from sluice_operator.controller.namesakes import NAME_TAKEN
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.interfaces import NO_FAILURE, EngineFailure
from sluice_operator.rollout.rules.rejections import VERSION_REJECTED
from sluice_operator.rollout.status import Status

START = "RolloutStarted"
"""The reason of the event for a started attempt. Users read its record from then on."""
PROOF = "GateSafe"
"""The reason of the event for a gate that has proven safety. It changes no traffic."""
_STATUS_LOST = (
    "Velero restored this deployment without its status, so spec.model would get all traffic"
    " untested, even if it was rolled back; restore the status, or set spec.model to the last"
    f" stable model and remove the label {VELERO_LABEL}"
)


def persistent_part(status: Status) -> Status:
    """Return the part of the status that must survive a restart for decisions to be the same.

    The rest (failure timers, evidence and messages) may be lost. It is collected again, which can
    delay a rollout but never speed it up.
    """
    return replace(
        status,
        message="",
        holds=(),
        gates={},
        follow_up=status.follow_up and status.follow_up.with_gates_of(None),
        previous_follow_up=None,
        objective=None,
        step_since=None,
        blind_since=None,
        unready_since=None,
        stable_away=False,
        stable_silent_since=None,
        drift_since=None,
        steady_since=None,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class StallReason:
    """Why a deployment cannot reach its desired state. Empty if it is not stalled."""

    reason: str = ""
    """A machine-readable reason in one word."""
    message: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExternalStatus:
    """The registry, gateway, monitor and stream status. No rollout rule reads it."""

    conditions: tuple[Condition, ...] = ()
    registry: RegistryStatus | None = None
    backend: str | None = None
    stream: StreamStatus | None = None
    governance: GovernanceStatus | None = None
    explanations: tuple[ExplanationStatus, ...] = ()
    is_resolving: bool = False
    """Whether the spec is not yet observed, so that `Healthy` is not mistaken for its outcome."""
    rejection: str = ""
    """See `Observation.rejection`."""
    alias_error: str = ""
    """Why no version was ever found for the spec."""
    is_status_lost: bool = False
    """Whether the object was restored without its status, and so only looks new."""
    notifications: tuple[NotificationStatus, ...] = ()
    last_monitor_event: str = ""


def jitter(uid: str) -> float:
    """Return a factor from 0.75 to 1.25 that spreads out the writes of different deployments."""
    return 0.75 + zlib.crc32(uid.encode()) % 1024 / 2048


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelEvent(Event):
    """An event about a model that its message does not name."""

    model: str


@dataclass(slots=True, kw_only=True)
class PendingWrites:
    """The pending writes of one deployment, other than its status."""

    decisions: list[tuple[int, Plain]] = field(default_factory=list)
    """Pairs of attempt number and RolloutRun entry, oldest first."""
    outcomes: dict[int, Plain] = field(default_factory=dict)
    """The outcome fields of the RolloutRun, by attempt number."""
    events: list[Event] = field(default_factory=list)
    actions: list[tuple[Object, Plain]] = field(default_factory=list)
    """RolloutActions and the status that each gets."""
    checkpoint: bool = False
    """Whether the evidence alone justifies a write."""
    journal: list[JournalEntry] = field(default_factory=list)
    """New journal entries. They are written only together with another change."""

    @property
    def is_blank(self) -> bool:
        """Whether there is nothing to write."""
        return not (
            self.decisions or self.outcomes or self.events or self.actions or self.checkpoint
        )


class WriteBuffer:
    """A thread-safe buffer of writes that a worker fills and the recorder drains."""

    def __init__(self) -> None:
        self._writes = PendingWrites()
        self._lock = threading.Lock()

    @property
    def is_blank(self) -> bool:
        """Whether there is nothing to write."""
        with self._lock:
            return self._writes.is_blank

    @property
    def is_urgent(self) -> bool:
        """Whether the buffer has a rollout start, an action result or a warning."""
        with self._lock:
            told = self._writes.events
            news = any(event.warning or event.reason == START for event in told)
            return news or bool(self._writes.actions)

    @property
    def can_wait(self) -> bool:
        """Whether the only events are safe verdicts, which can be reported with the next step."""
        with self._lock:
            writes = self._writes
            return bool(writes.events) and all(event.reason == PROOF for event in writes.events)

    @property
    def journal_length(self) -> int:
        """The number of buffered journal entries."""
        with self._lock:
            return len(self._writes.journal)

    def drop_journal(self) -> None:
        """Discard the buffered journal entries, which leaves a gap in the journal."""
        with self._lock:
            self._writes = replace(self._writes, journal=[])

    def note(self, more: PendingWrites) -> None:
        """Add more writes."""
        with self._lock:
            self._writes = _merge(self._writes, more)

    def take_all(self) -> PendingWrites:
        """Remove and return all buffered writes."""
        with self._lock:
            writes, self._writes = self._writes, PendingWrites()
        return writes

    def requeue(self, writes: PendingWrites) -> None:
        """Put failed writes back, ahead of any that were added since."""
        with self._lock:
            self._writes = _merge(writes, self._writes)


def _merge(first: PendingWrites, second: PendingWrites) -> PendingWrites:
    return PendingWrites(
        decisions=first.decisions + second.decisions,
        outcomes=first.outcomes | second.outcomes,
        events=first.events + second.events,
        actions=first.actions + second.actions,
        checkpoint=first.checkpoint or second.checkpoint,
        journal=first.journal + second.journal,
    )


@dataclass(slots=True, kw_only=True)
class DeploymentState:
    """The in-memory state of one deployment."""

    uid: str
    status: Status
    """The most recently decided status."""
    saved: Status
    """The status as saved in the object, except for evidence."""
    known: Plain
    """The status subresource as last returned by the API server.

    If the object's status differs, another writer has changed it and the state is reloaded.
    """
    wanted: DesiredSpec | None = None
    """The spec used in the last pass."""
    kept: Spec | None = None
    """The previous process's spec, if it used templates. They may no longer exist."""
    registry: RegistryStatus = field(default_factory=RegistryStatus)
    external: ExternalStatus = field(default_factory=ExternalStatus)
    governed: Governed = field(default_factory=Governed)
    notifications: tuple[NotificationStatus, ...] = ()
    """The notifications that were undelivered in the last pass."""
    last_monitor_event: str = ""
    """The ID of the monitor's last event that was added to them."""
    notified_stall: str = ""
    """The start of the last stall that was added to them, even if no write has stored it."""
    notified_failures: frozenset[str] = frozenset()
    """The keys of the current failures that were added to them, likewise."""
    headline: tuple[object, ...] = ()
    """The conditions and observed traffic as last written."""
    headline_seen: tuple[object, ...] = ()
    """The conditions and observed traffic in the last pass. They are written if they persist."""
    headline_since: datetime | None = None
    """When `headline_seen` last changed."""
    phase: str = ""
    """The displayed phase as of the last pass."""
    observed_weight: int | None = None
    """The percentage of traffic routed to the candidate, as of the last pass."""
    shown_at: datetime | None = None
    sure: bool = True
    """Whether no request that could change traffic is in flight.

    This is false after a timeout, or if the previous operator may have been killed mid-request.
    """
    failure: EngineFailure = NO_FAILURE
    """What kept the engine from acting in the last pass."""
    is_pruned: bool = False
    """Whether an outdated CRD has dropped fields from the last status write."""
    limit: str = ""
    """The last reported reason why fewer replicas run than requested."""
    next_pass: datetime | None = None
    """The latest time at which the next pass is due."""
    written: Mapping[tuple[Kind, str], Plain] = field(default_factory=dict)
    """The specs of the engine's objects after the last pass, by kind and name."""
    settled: object = None
    """The engine's inputs when it last had no pending work."""
    failures: int = 0
    """The number of consecutive failed passes."""
    buffer: WriteBuffer = field(default_factory=WriteBuffer)
    answered: set[str] = field(default_factory=set)
    """The UIDs of RolloutActions whose result is written or buffered."""
    encoder: JournalEncoder = field(default_factory=JournalEncoder)
    last_line: bytes = b""
    """The last journal line that this process wrote, used to compress the next block."""
    has_journal_gap: bool = False
    """Whether entries were too long to write, so that the next must be self-contained."""
    runs: dict[int, Object] = field(default_factory=dict)
    """The RolloutRuns being written, as last returned by the API server."""

    @property
    def spec(self) -> Spec | None:
        """The spec used in the last pass."""
        return self.wanted.spec if self.wanted is not None else None

    def find_stall(self, decided: Status) -> StallReason:
        """Return why the deployment cannot reach its desired state after a decision."""
        if self.external.is_status_lost:
            return StallReason(reason="StatusNotRestored", message=_STATUS_LOST)
        if self.wanted is not None and self.wanted.template_error:
            return StallReason(reason="TemplateUnmet", message=self.wanted.template_error)
        if self.is_pruned:
            message = (
                "the ModelDeployment CRD is outdated, so new settings are ignored, and a restart"
                " can lose holds, approvals and evidence; upgrade the CRDs"
            )
            return StallReason(reason="OutdatedCRD", message=message)
        if self.external.alias_error and not self.failure.text:
            return StallReason(reason="AliasUnresolved", message=self.external.alias_error)
        return self._find_other_stall(decided)

    def _find_other_stall(self, decided: Status) -> StallReason:
        if get_code(decided.message) == VERSION_REJECTED:
            retry = f"run `sluice rollout retry {decided.deployment}` to try it again"
            message = f"{decided.message}. Specify another model, or {retry}"
            return StallReason(reason=VERSION_REJECTED, message=message)
        for one in () if self.failure.text else self.external.conditions:
            if one.reason in {NOT_ENFORCED, NAME_TAKEN}:
                return StallReason(reason=one.reason, message=one.message)
        return StallReason(
            reason="EngineRefused" if self.failure.needs_user else "", message=self.failure.text
        )
