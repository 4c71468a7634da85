"""Records a restore of the ledger in the audit log that it restored."""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from sluice_base.text import Text
from sluice_ledger.audit import AuditEntry, AuditEvent, AuditKind, AuditQuery, list_entries
from sluice_ledger.audit.sql import SqlAuditLog
from sluice_ledger.postgres.monitoring import PostgresMonitoring
from sluice_ledger.snapshot import Execute, Rows, Values
from typing_extensions import override

from sluice.services.backup.catalog import Backup
from sluice.services.backup.database import DatabaseStore
from sluice.services.backup.database_objects import Connection
from sluice.services.backup.manifest import File
from sluice.services.backup.store import Restored

_CARRIED_OVER: Final = AuditQuery(kinds=(AuditKind.POLICY, AuditKind.GAP))
"""What the new installation's operator has already recorded, and would not record again."""
_NOT_RECORDED: Final = Text(
    "the backup predates the audit log; once the ledger runs, record this restore with"
    " {sluice audit record-restore}"
)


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
