"""The audit log: an append-only Merkle tree of who did what, with signed checkpoints."""

from sluice_ledger.audit.entries import (
    AuditEntry,
    AuditEvent,
    AuditKind,
    AuditPage,
    AuditQuery,
    derive_event_id,
)
from sluice_ledger.audit.interface import AuditLog, list_entries

__all__ = [
    "AuditEntry",
    "AuditEvent",
    "AuditKind",
    "AuditLog",
    "AuditPage",
    "AuditQuery",
    "derive_event_id",
    "list_entries",
]
