"""Follows the trainings in the audit log, so that a pass knows a model's trainers without I/O."""

from dataclasses import replace

from sluice_ledger.audit import AuditEntry, AuditQuery
from sluice_ledger.audit.entries import AuditPage
from sluice_ledger.audit.trainers import ORIGIN_KINDS, list_trainers
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger


class TrainerIndex:
    """The trainers by digest. One thread at a time updates it, and any thread may read it."""

    def __init__(self) -> None:
        self._reports: dict[str, tuple[AuditEntry, ...]] = {}
        self._cursor, self._is_confined = 0, False
        self.version = 0
        """Increases with the first update, and with each one that finds entries."""

    def find(self, digest: str) -> tuple[str, ...] | None:
        """Return the trainers of a package, or None before the first update."""
        return list_trainers(self._reports.get(digest, ())) if self.version else None

    def rewind(self) -> None:
        """Read from the start next time, because a restored log reuses sequence numbers."""
        self._cursor = 0

    def update(self, ledger: Ledger) -> None:
        """Read the new entries of all readable namespaces, or raise `LedgerError`."""
        more, has_news = True, not self.version
        while more:
            page = self._read_page(ledger)
            for entry in page.entries:
                brief = replace(
                    entry, data={key: entry.data.get(key) for key in ("copied", "imported")}
                )
                self._reports[entry.digest] = *self._reports.get(entry.digest, ()), brief
                has_news = True
            self._cursor, more = page.cursor, page.more
        self.version += has_news

    def _read_page(self, ledger: Ledger) -> AuditPage:
        query = AuditQuery(kinds=ORIGIN_KINDS)
        if not self._is_confined:
            try:
                return ledger.in_namespace("").read_audit(query, self._cursor)
            except LedgerError as error:
                if error.code != "NamespaceForbidden":
                    raise
                self._is_confined = True
        return ledger.read_audit(query, self._cursor)
