"""Preserves the erasure list and the audit log when the ledger is backed up and restored."""

import os
import re
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import IO, Final

from sluice_base.text import Text
from sluice_core.text import format_count
from sluice_ledger.audit import AuditEntry, AuditEvent, AuditKind, AuditQuery, list_entries
from sluice_ledger.audit.sql import SqlAuditLog
from sluice_ledger.erasure import ErasureList
from sluice_ledger.errors import LedgerError
from sluice_ledger.postgres.monitoring import PostgresMonitoring
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.snapshot import Execute, Rows, Values
from sluice_ledger.sql_erasure import read_list
from typing_extensions import override

from sluice.services.backup.catalog import Backup
from sluice.services.backup.choices import Part
from sluice.services.backup.database import DatabaseStore
from sluice.services.backup.database_objects import Connection
from sluice.services.backup.erasure_copy import ListCopy
from sluice.services.backup.manifest import Contents, File
from sluice.services.backup.store import Restored
from sluice.services.messages.notices import warn

_KEYS_VARIABLE: Final = "SLUICE_LEDGER_SUBJECT_KEYS"
_OTHER_STORES: Final = (
    "subjects were erased after this backup; once Sluice runs, erase them from the other stores"
    " with `sluice erase --reapply -n NAMESPACE`"
)

_CARRIED_OVER: Final = AuditQuery(kinds=(AuditKind.POLICY, AuditKind.GAP))
"""What the new installation's operator has already recorded, and would not record again."""
_NOT_RECORDED: Final = Text(
    "the backup predates the audit log; once the ledger runs, record this restore with"
    " {sluice audit record-restore}"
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


class LedgerStore(DatabaseStore):
    """See `Store`."""

    @override
    def restore(self, backup: Backup, file: File) -> Restored:
        """Restore the database, and append a `restore` entry. A repeated run appends no second."""
        with self._connect() as connection:
            log = _ConnectedLog(connection)
            is_new = log.exists() and self._read_mark(connection) != self._build_mark(backup)
            recent = list(list_entries(log, _CARRIED_OVER)) if is_new else []
        restored = super().restore(backup, file)
        with self._connect() as connection:
            if not (log := _ConnectedLog(connection)).exists():
                return replace(
                    restored, notes=(*restored.notes, Text("{}: {}", file.name, _NOT_RECORDED))
                )
            event = AuditEvent(
                id=backup.name,
                time=datetime.now(UTC),
                kind=AuditKind.RESTORE,
                actor=f"database user {connection.info.user}",
                data={"backup": backup.name, "started": backup.manifest.started_at},
            )
            log.append_audit([event, *map(AuditEntry.to_event, recent)])
        return restored


class _ConnectedLog(SqlAuditLog):
    """The log behind an open connection. Opening the ledger would migrate it during the restore."""

    _JSON_ROWS = PostgresMonitoring._JSON_ROWS  # noqa: SLF001 - the same dialect
    _JSON_FIELD = PostgresMonitoring._JSON_FIELD  # noqa: SLF001

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._name, self._namespace, self._clock = connection.info.dbname, "", time.time

    def exists(self) -> bool:
        return bool(self._execute("SELECT to_regclass('audit_head')", {})[0][0])

    @override
    @contextmanager
    def _begin_write(self) -> Iterator[Execute]:
        with self._connection.transaction():
            yield self._execute

    _begin_read = _begin_write

    def _execute(self, statement: str, values: Values) -> Rows:
        cursor = self._connection.execute(re.sub(r":(\w+)", r"%(\1)s", statement).encode(), values)
        return cursor.fetchall() if cursor.description else ()
