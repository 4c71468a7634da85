"""Redacts entries of the audit log, and records restores that Sluice did not perform."""

from collections.abc import Collection
from datetime import UTC, datetime

from sluice_ledger.audit import AuditEvent, AuditKind, derive_event_id
from sluice_ledger.errors import LedgerError
from sluice_ledger.sqlite.store import SqliteLedger

from sluice.services.audit_log.events import find_actor
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target


def redact_entries(target: Target, url: str | None, entries: Collection[int], reason: str) -> int:
    """Delete the actor and data of entries, and return how many still had them.

    Raises:
        LedgerError: The reason is empty, or an entry does not exist or cannot be redacted.
    """
    with open_named_ledger(target, url, "erase") as ledger:
        count = ledger.redact_audit(entries, actor=find_actor(target), reason=reason)
        if isinstance(ledger, SqliteLedger):  # also without new entries, so that a retry helps
            ledger.purge()
        return count


def record_restore(target: Target, url: str | None, reason: str) -> None:
    """Record that the ledger's database was restored to an earlier state.

    Raises:
        LedgerError: The reason is empty, or the log cannot be written.
    """
    if not reason.strip():
        raise LedgerError("specify the reason for the restore", code="InvalidAuditEvent")
    now = datetime.now(UTC)
    event = AuditEvent(
        id=derive_event_id(now),
        time=now,
        kind=AuditKind.RESTORE,
        actor=find_actor(target),
        data={"reason": reason},
    )
    with open_named_ledger(target, url, "training") as ledger:
        ledger.append_audit([event])
