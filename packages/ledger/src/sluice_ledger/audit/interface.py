"""The audit log's interface, independent of the storage backend."""

import sys
from collections.abc import Collection, Iterable, Iterator
from typing import Protocol

from sluice_ledger.audit.checkpoint import Checkpoint
from sluice_ledger.audit.entries import AuditEntry, AuditEvent, AuditPage, AuditQuery
from sluice_ledger.audit.records import LogPage


class AuditLog(Protocol):
    """One log per ledger, which retention never shortens.

    A view of a namespace appends and reads only that namespace's entries. Each method raises
    `StoreError` if a retry may help.
    """

    def append_audit(self, events: Iterable[AuditEvent]) -> int:
        """Append the new events in order, and return how many were new.

        Raises:
            RefusedError: Some events are invalid. All others were stored.
        """
        ...

    def read_audit(self, query: AuditQuery, cursor: int = 0) -> AuditPage:
        """Return one page of the matching entries, starting at a previous page's cursor."""
        ...

    def redact_audit(
        self, sequences: Collection[int], *, actor: str, reason: str, subjects: Collection[str] = ()
    ) -> int:
        """Delete the actor and data of entries, record that, and return how many had a body.

        With `subjects`, only the entries whose reasons name one are redacted. Each is appended
        again with the subjects masked.

        Raises:
            LedgerError: An entry does not exist, or cannot be redacted. Nothing was deleted.
        """
        ...

    def export_audit(self, cursor: int = 0) -> LogPage:
        """Return one page of the whole log as it is stored, regardless of the view."""
        ...

    def get_checkpoint(self) -> Checkpoint | None:
        """Return the latest signed checkpoint, if there is one."""
        ...


def list_entries(log: AuditLog, query: AuditQuery) -> Iterator[AuditEntry]:
    """Yield the matching entries of all pages."""
    cursor, more, left = 0, True, query.limit or sys.maxsize
    while more and left > 0:
        page = log.read_audit(query, cursor)
        yield from page.entries[:left]
        left -= len(page.entries)
        cursor, more = page.cursor, page.more
