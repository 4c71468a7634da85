"""Verifies a backup: reads all its files, and restores its databases into a temporary server."""

import math
import os
import shutil
import signal
import subprocess
import tarfile
import tempfile
import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from gzip import BadGzipFile
from pathlib import Path
from typing import Any, Final

import psycopg
from psycopg.conninfo import make_conninfo
from sluice_base.processes import Child
from sluice_base.text import Text, format_size
from sluice_core.text import format_count

from sluice.services.backup import buckets, cluster, postgres_tools
from sluice.services.backup.catalog import Backup, RestoredDump, Verification, write_verification
from sluice.services.backup.choices import Method, Part
from sluice.services.backup.database import LAYOUTS, SPARE_LOCKS, DatabaseStore
from sluice.services.backup.database_objects import Connection, count_rows, list_relations
from sluice.services.backup.errors import BackupError, DamagedError, UnverifiableError
from sluice.services.backup.manifest import File
from sluice.services.backup.restore_plan import Plan

_COUNTERS: Final = {Part.BUCKETS: buckets.count_objects, Part.KUBERNETES: cluster.count_objects}
_UNREADABLE: Final = (tarfile.TarError, BadGzipFile, zlib.error, EOFError, ValueError, KeyError)
_TRUSTED: Final = "SELECT name FROM pg_available_extension_versions WHERE trusted OR NOT superuser"

START_SECONDS, POLL_SECONDS = 120.0, 0.05
ASSUMED_COMPRESSION: Final = 10
"""The ratio of a database's size to its dump's, for backups that did not record the size."""
UNPRIVILEGED: Final = 65534
"""The user and group ID of the server if this process is root, which PostgreSQL refuses."""
_ADMIN, _OWNER, _DATABASE = "administrator", "verifier", "restored"
_CONNECTIONS: Final = 10
_SETTINGS: Final = {
    "listen_addresses": "",
    "port": 5432,
    "max_connections": _CONNECTIONS,
    "shared_buffers": "32MB",
    "maintenance_work_mem": "64MB",
    "max_parallel_workers": 0,  # they need more shared memory than a container has
    "jit": "off",
    "autovacuum": "off",
    # The data is discarded, so it does not need to survive a crash.
    "fsync": "off",
    "full_page_writes": "off",
    "wal_level": "minimal",
    "max_wal_senders": 0,
}


@dataclass(frozen=True, slots=True)
class ScratchServer:
    """A running server, which holds one database at a time.

    It listens only on a private Unix socket.
    """

    folder: Path

    def create_database(self) -> str:
        """Replace the database with an empty one, and return its address for its owner.

        Like the owner of a managed database, this role is not a superuser.
        """
        with self.connect("postgres") as connection:
            for kind, name in (("DATABASE", _DATABASE), ("ROLE", _OWNER)):
                connection.execute(f"DROP {kind} IF EXISTS {name}".encode())
            connection.execute(f"CREATE ROLE {_OWNER} LOGIN".encode())
            connection.execute(f"CREATE DATABASE {_DATABASE} OWNER {_OWNER}".encode())
        return self._build_address(_OWNER, _DATABASE)

    def connect(self, database: str = _DATABASE) -> Connection:
        """Connect as the superuser."""
        return psycopg.connect(self._build_address(_ADMIN, database), autocommit=True)

    def _build_address(self, user: str, database: str) -> str:
        """Override the libpq variables, which are meant for the real databases."""
        place = {"host": str(self.folder), "hostaddr": "", "port": str(_SETTINGS["port"])}
        return make_conninfo(**place, user=user, dbname=database, options="", sslmode="disable")


@contextmanager
def _start_scratch_server(dumps: Sequence[File]) -> Iterator[ScratchServer]:
    """Run a server that can restore each of the dumps, and delete it when the block ends.

    Raises:
        UnverifiableError: The programs or the disk space are missing, or the server failed.
    """
    programs = _find_programs(max(dump.postgresql for dump in dumps))
    locks = math.ceil((max(dump.relations for dump in dumps) + SPARE_LOCKS) / _CONNECTIONS)
    with tempfile.TemporaryDirectory(prefix="sluice-verify-") as name:
        folder = Path(name)
        _check_space(folder, dumps)
        settings = _SETTINGS | {"max_locks_per_transaction": locks, "unix_socket_directories": name}
        initdb = (f"--username={_ADMIN}", "--auth=trust", "--encoding=UTF8", "--no-locale")
        with _launch(folder, programs / "initdb", *initdb, "--no-sync") as process:
            if process.wait():
                raise _explain_failure(folder)
        options = (f"--{key}={value}" for key, value in settings.items())
        with _launch(folder, programs / "postgres", *options) as process:
            yield _wait_until_ready(ScratchServer(folder), process)


def _find_programs(version: int) -> Path:
    """Return the folder of the oldest server that can restore dumps of this major version."""
    try:
        found = [one for one in postgres_tools.list_programs("initdb") if one[0] >= version]
    except BackupError as error:
        raise UnverifiableError(str(error), code="ProgramFailed") from error
    for _, path in sorted(found):
        if all(path.with_name(name).exists() for name in ("postgres", "pg_restore", "psql")):
            return path.parent
    raise UnverifiableError(
        f"A test restore needs initdb, postgres, pg_restore and psql of PostgreSQL {version} or"
        " later",
        hint="install the PostgreSQL server and add its programs to PATH",
        code="ServerProgramsNotFound",
    )


def _check_space(folder: Path, dumps: Sequence[File]) -> None:
    """Leave half of the free space, because the kubelet evicts Pods before a disk is full."""
    needed = 2 * max(one.database_bytes or one.size * ASSUMED_COMPRESSION for one in dumps)
    if (free := shutil.disk_usage(folder).free) < needed:
        raise UnverifiableError(
            f"A test restore needs {format_size(needed)} of free space in {folder.parent}, which"
            f" has {format_size(free)}",
            hint="set TMPDIR to a larger disk, or set backup.scratchVolume.size in the chart",
            code="TooLittleSpace",
        )


@contextmanager
def _launch(folder: Path, program: Path, *options: str) -> Iterator[Child]:
    """Run a server program on the folder's data. Stop it without a checkpoint at the end."""
    account: dict[str, Any] = {}
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PG")}
    try:
        if os.geteuid() == 0:
            os.chown(folder, UNPRIVILEGED, UNPRIVILEGED)
            account = {"user": UNPRIVILEGED, "group": UNPRIVILEGED, "extra_groups": ()}
        with (folder / "log").open("wb") as log:
            process = Child(
                [program, "-D", folder / "data", *options],
                stdout=subprocess.DEVNULL,
                stderr=log,
                cwd=folder,
                env=environment | {"LC_ALL": "C", "TZ": "UTC0"},
                **account,
            )
    except OSError as error:
        raise _explain_failure(folder, str(error)) from error
    try:
        yield process
    finally:
        process.send_signal(signal.SIGQUIT)
        process.wait()


def _wait_until_ready(server: ScratchServer, process: Child) -> ScratchServer:
    deadline = time.monotonic() + START_SECONDS
    while process.poll() is None:
        try:
            server.connect("postgres").close()
        except psycopg.OperationalError as error:
            if time.monotonic() > deadline:
                raise _explain_failure(server.folder, str(error)) from error
            time.sleep(POLL_SECONDS)
        else:
            return server
    raise _explain_failure(server.folder)


def _explain_failure(folder: Path, cause: str = "") -> UnverifiableError:
    cause = cause or (folder / "log").read_text(errors="replace")[-1000:]
    return UnverifiableError(
        f"The temporary PostgreSQL server for a test restore did not start in {folder.parent}:"
        f" {' '.join(cause.split())}",
        code="ScratchServerFailed",
    )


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
        with _start_scratch_server(dumps) as server:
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
