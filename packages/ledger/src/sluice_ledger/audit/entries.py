"""What writers submit to the audit log, and what readers get."""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import datetime
from enum import StrEnum
from typing import Any


class AuditKind(StrEnum):
    """What an entry records."""

    TRAINING = "training"
    REGISTRATION = "registration"
    DEPLOYMENT = "deployment"
    """A deployment's spec, owner and risk class."""
    APPROVAL = "approval"
    CLEARANCE = "clearance"
    """Which requirements of its policy a model meets."""
    ACTION = "action"
    VERDICT = "verdict"
    RECORD = "record"
    """A hash that covers the journal of a rollout attempt up to this time."""
    TRAFFIC = "traffic"
    """Which revisions serve from this time on."""
    FEATURES = "features"
    """A feature view was filled from another source, or without the check of its size."""
    BACKTEST = "backtest"
    POLICY = "policy"
    OVERRIDE = "override"
    TOKEN = "token"  # noqa: S105 - a kind of entry
    ERASURE = "erasure"
    RESTORE = "restore"
    GAP = "gap"
    """A period for which a writer could not record everything."""
    KEY = "key"
    """A new key that signs checkpoints. Only the ledger writes this kind."""
    REDACTION = "redaction"
    """The deletion of earlier entries' bodies. Only the ledger writes this kind."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditEvent:
    """Something to record. It must not identify a data subject."""

    id: str
    """Deterministic, so that a repeat with the same namespace and kind is stored once."""
    time: datetime
    """When it happened, with a time zone."""
    kind: AuditKind
    actor: str = ""
    """Who did it, according to the writer."""
    namespace: str = ""
    """Defaults to the namespace of the ledger's view."""
    deployment: str = ""
    digest: str = ""
    """The digest of the model package."""
    data: Mapping[str, Any] = field(default_factory=dict)
    """Details, which are stored as JSON. Times and non-finite numbers become strings."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditEntry:
    """A stored event."""

    sequence: int
    """The position in the log, from 0."""
    id: str
    time: datetime
    kind: str
    """An `AuditKind`, unless a newer version wrote the entry."""
    actor: str
    namespace: str
    deployment: str
    digest: str
    data: Mapping[str, Any]
    arrived: datetime
    """When the ledger stored it, by the ledger's clock."""
    writer: str
    """`token:NAME` for a client of the service, `direct` for a process that opened the database,
    or `ledger`. Unlike `actor`, a client cannot choose it."""
    is_redacted: bool = False
    """Whether `actor` and `data` were deleted."""
    is_changed: bool = False
    """Whether it differs from its own hashes. Only verification detects recomputed hashes."""

    def to_event(self) -> AuditEvent:
        """Return the event that the writer submitted."""
        given = {one.name: getattr(self, one.name) for one in fields(AuditEvent)}
        given["kind"] = AuditKind(self.kind)
        return AuditEvent(**given)


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditQuery:
    """Selects entries. An empty field selects all."""

    namespace: str = ""
    """Defaults to the namespace of the ledger's view."""
    deployment: str = ""
    digest: str = ""
    kinds: tuple[AuditKind, ...] = ()
    since: datetime | None = None
    """The earliest event time, inclusive."""
    until: datetime | None = None
    """The latest event time, inclusive."""
    newest_first: bool = False
    """Whether to reverse the order of the log."""
    limit: int | None = None
    """The maximum number of entries in a page, and in the result of `list_entries`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditPage:
    """Entries in the order that the query specifies."""

    entries: tuple[AuditEntry, ...]
    cursor: int
    """Continues after these entries, now or later."""
    more: bool


def derive_event_id(*parts: object) -> str:
    """Return an event ID that depends only on the text of the parts."""
    return hashlib.sha256(json.dumps([str(one) for one in parts]).encode()).hexdigest()[:32]
