"""Verifies a backup: reads all its files, and restores its databases into a temporary server."""

import tarfile
import zlib
from collections.abc import Callable, Sequence
from datetime import datetime
from functools import partial
from gzip import BadGzipFile
from typing import Final

import psycopg
from sluice_base.text import Text, format_size
from sluice_core.text import format_count

from sluice.services.backup import buckets, cluster
from sluice.services.backup.catalog import Backup
from sluice.services.backup.database import LAYOUTS, DatabaseStore
from sluice.services.backup.database_objects import count_rows, list_relations
from sluice.services.backup.errors import BackupError, DamagedError, UnverifiableError
from sluice.services.backup.manifest import File
from sluice.services.backup.part import Part
from sluice.services.backup.restore_plan import Plan
from sluice.services.backup.scratch_server import ScratchServer, start_scratch_server
from sluice.services.backup.verification_record import (
    RestoredDump,
    Verification,
    write_verification,
)
from sluice.services.backup.verify_method import Method

_COUNTERS: Final = {Part.BUCKETS: buckets.count_objects, Part.KUBERNETES: cluster.count_objects}
_UNREADABLE: Final = (tarfile.TarError, BadGzipFile, zlib.error, EOFError, ValueError, KeyError)
_TRUSTED: Final = "SELECT name FROM pg_available_extension_versions WHERE trusted OR NOT superuser"


def verify_backup(backup: Backup, method: Method, clock: Callable[[], datetime]) -> Verification:
    """Verify a backup and record the result in its folder.

    Raises:
        DamagedError: The backup is corrupt or cannot be restored.
        UnverifiableError: The method is `restore`, and a test restore cannot run here.
    """
    dumps = [file for file in backup.manifest.files if file.part in LAYOUTS]
    record = partial(_record, backup, clock)
    try:
        for file in backup.manifest.files:
            _verify_file(backup, file)
    except DamagedError as error:
        record(method="checksum", passed=False, problem=str(error))
        raise
    if method is Method.CHECKSUM or not dumps:
        return record(method="checksum", passed=True)
    try:
        databases = _restore_dumps(backup, dumps)
    except UnverifiableError as error:
        verification = record(method="checksum", passed=True, problem=str(error))
        if method is Method.RESTORE:
            raise
        return verification
    except DamagedError as error:
        record(method="restore", passed=False, problem=str(error))
        raise
    return record(method="restore", passed=True, databases=databases)


def _record(backup: Backup, clock: Callable[[], datetime], **fields: object) -> Verification:
    verification = Verification.model_validate({"at": clock(), **fields})
    try:
        write_verification(backup.repository, backup.name, verification)
    except (BackupError, OSError) as error:  # the location may be read-only
        backup.report(Text("The result cannot be recorded for {sluice backup list}: {}", error))
    return verification


def _verify_file(backup: Backup, file: File) -> None:
    """Compare a file's checksum. In the same pass, unpack an archive and count its objects."""
    if file.part not in _COUNTERS:
        backup.verify(file)
        return
    try:
        found = _COUNTERS[file.part](backup, file)
    except _UNREADABLE as error:
        backup.verify(file)  # a wrong checksum is the more useful cause
        cause = f"{file.name} cannot be unpacked ({error})"
        raise DamagedError(backup.name, cause, code="UnreadableArchive") from error
    if found != (expected := sum(file.counts.values())):
        cause = f"{file.name} has {format_count(found, 'object')}, not {expected:,}"
        raise DamagedError(backup.name, cause, code="ObjectCountMismatch")
    backup.report(
        f"{file.name}: {format_size(file.size)}, checksum matches,"
        f" {format_count(found, 'object')} read"
    )


def _restore_dumps(backup: Backup, dumps: Sequence[File]) -> tuple[RestoredDump, ...]:
    try:
        with start_scratch_server(dumps) as server:
            return tuple(_restore_dump(backup, file, server) for file in dumps)
    except psycopg.Error as error:
        raise _explain_server_failure(error) from error


def _restore_dump(backup: Backup, file: File, server: ScratchServer) -> RestoredDump:
    """Restore one dump with the code of a real restore, and compare its row counts."""
    store = DatabaseStore(file.part, server.create_database(), title="Test restore")
    backup.report(f"{file.name}: restoring into a temporary PostgreSQL server")
    try:
        plan = store.plan(backup, file)
        _check_extensions(file, plan, server)
        notes = store.restore(backup, file).notes
    except BackupError as error:
        if error.code not in {"ProgramFailed", "DatabaseFailure"}:
            raise
        if error.code == "DatabaseFailure" or _is_out_of_resources(error):
            raise _explain_server_failure(error) from error
        cause = f"{file.name} cannot be restored ({error})"
        raise DamagedError(backup.name, cause, code="TestRestoreFailed") from error
    for note in notes:
        backup.report(note)
    with server.connect() as connection:
        relations = list_relations(connection, LAYOUTS[file.part].version_table)
        rows = count_rows(connection, (one for one in relations if one.is_table))
    skipped = {".".join(entry.key) for entry in plan.skipped}
    for table, expected in (file.rows or {}).items():
        if table not in skipped and rows.get(table) != expected:
            found = format_count(rows[table], "row") if table in rows else "no table"
            cause = f"{file.name} restores {found} for {table}, which had {expected:,}"
            raise DamagedError(backup.name, cause, code="RowCountMismatch")
    total, is_compared = sum(rows.values()), file.rows is not None
    result = "row counts match" if is_compared else "the backup has no row counts to compare"
    backup.report(
        f"{file.name}: {format_count(len(rows), 'table')} and {format_count(total, 'row')}"
        f" restored, {result}"
    )
    return RestoredDump(name=file.name, tables=len(rows), rows=total, rows_compared=is_compared)


def _check_extensions(file: File, plan: Plan, server: ScratchServer) -> None:
    """Check that the test can create the extensions that the tables need."""
    if needed := {entry.name for entry in plan.before if entry.kind == "EXTENSION"}:
        with server.connect() as connection:
            needed -= {name for (name,) in connection.execute(_TRUSTED)}
    if needed:
        raise UnverifiableError(
            Text(
                "The tables of {} need the extension {}, which a test restore cannot create; test"
                " the backup with {sluice backup restore} and a spare database",
                file.name,
                min(needed),
            ),
            code="ExtensionUnavailable",
        )


def _is_out_of_resources(error: BackupError) -> bool:
    """Return whether a failure was caused by this machine, and not by the dump."""
    causes = ("No space left", "out of memory", "out of shared memory", "connection to server")
    return any(cause in str(error) for cause in causes)


def _explain_server_failure(error: Exception) -> UnverifiableError:
    return UnverifiableError(
        "The temporary PostgreSQL server failed",
        hint=f"check the memory and disk space: {error}",
        code="ScratchServerFailed",
    )
