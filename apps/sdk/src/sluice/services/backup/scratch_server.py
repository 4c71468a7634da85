"""A temporary PostgreSQL server for test restores. It listens only on a private Unix socket."""

import math
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import psycopg
from psycopg.conninfo import make_conninfo
from sluice_base.processes import Child
from sluice_base.text import format_size

from sluice.services.backup import postgres_tools
from sluice.services.backup.database import SPARE_LOCKS
from sluice.services.backup.database_objects import Connection
from sluice.services.backup.errors import BackupError, UnverifiableError
from sluice.services.backup.manifest import File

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
    """A running server, which holds one database at a time."""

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
def start_scratch_server(dumps: Sequence[File]) -> Iterator[ScratchServer]:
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
