"""Keeps the erasure list beside the backups, and applies it to a restored ledger."""

import os
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import IO, Final

from sluice_core.text import format_count
from sluice_ledger.audit import AuditEvent, AuditKind
from sluice_ledger.erasure import ErasureList
from sluice_ledger.errors import LedgerError
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.sql_erasure import read_list

from sluice.services.backup.catalog import Backup
from sluice.services.backup.database import DatabaseStore
from sluice.services.backup.erasure_copy import ListCopy
from sluice.services.backup.manifest import Contents, File
from sluice.services.backup.part import Part
from sluice.services.backup.store import Restored
from sluice.services.messages.notices import warn

_KEYS_VARIABLE: Final = "SLUICE_LEDGER_SUBJECT_KEYS"
_OTHER_STORES: Final = (
    "subjects were erased after this backup; once Sluice runs, erase them from the other stores"
    " with `sluice erase --reapply -n NAMESPACE`"
)


@dataclass(slots=True)
class ErasingStore:
    """The `Store` of the ledger's database, together with the copy of its erasure list."""

    database: DatabaseStore
    copy: ListCopy
    part: Part = field(init=False)
    file_name: str = field(init=False)

    def __post_init__(self) -> None:
        self.part, self.file_name = self.database.part, self.database.file_name

    def dump(self, target: IO[bytes]) -> Contents:
        """Dump the database, and copy its list, which also applies to all earlier backups."""
        contents = self.database.dump(target)
        try:
            self.copy_list()
        except LedgerError as error:
            warn(f"The erasure list was not copied to {self.copy.title}: {error}")
        return contents

    def copy_list(self) -> int:
        """Bring the copy up to date, and return the number of new subjects."""
        return self.copy.extend(self._read_list())

    def check(self, backup: Backup, file: File) -> None:
        """See `Store`. A damaged list would bring erased subjects back."""
        self.copy.read()
        self.database.check(backup, file)

    def restore(self, backup: Backup, file: File) -> Restored:
        """Restore the database, and erase the subjects that were erased after the backup."""
        restored = self.database.restore(backup, file)
        if not (erasures := self.copy.read()):
            return restored
        with closing(PostgresLedger(self.database.url)) as ledger:
            counts = dict(ledger.apply_erasures(erasures).counts)
            if not (subjects := counts.pop("subjects", 0)):
                return restored
            data = {"action": "restore", "subjects": subjects, "removed": {"ledger": counts}}
            now = datetime.now(UTC)
            event = AuditEvent(id=now.isoformat(), time=now, kind=AuditKind.ERASURE, data=data)
            ledger.append_audit([event])
        summary = f"{restored.summary}, and {format_count(subjects, 'subject')} erased again"
        return replace(restored, summary=summary, notes=(*restored.notes, _OTHER_STORES))

    def finish(self) -> None:
        """See `Store`."""
        self.database.finish()

    def _read_list(self) -> ErasureList:
        """Read without opening the ledger, which would migrate it."""
        select = self.database.select
        if not select("SELECT to_regclass('erased_subject')")[0][0]:
            return ErasureList()
        secrets = os.environ.get(_KEYS_VARIABLE, "").replace(",", " ").split()
        return read_list(lambda statement, _: select(statement), secrets)
