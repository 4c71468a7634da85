"""Runs the PostgreSQL client programs of a major version against a suitable server.

A connection pooler that shares one server session between its clients is not suitable.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, Final

from sluice_base.processes import Child, run_program

from sluice.services.backup.database_objects import Connection
from sluice.services.backup.errors import BackupError

_DEBIAN: Final = Path("/usr/lib/postgresql")
_LONGEST_CAUSE: Final = 2000
_VERBOSE_ERROR: Final = re.compile(r"psql:[^\n]*?:  (?P<state>[0-9A-Z]{5}): (?P<text>[^\n]*)")
"""The first line of a message while psql's VERBOSITY is `verbose`."""

PROBES: Final = 20
"""The number of other connections to try. A load balancer may send each to a different pooler."""


def list_programs(name: str) -> Iterator[tuple[int, Path]]:
    """Yield the major version and path of each program with this name in PATH.

    Raises:
        BackupError: A program does not run.
    """
    for path in (folder / name for folder in _list_folders()):
        if os.access(path, os.X_OK):
            yield _read_major_version(path), path


def find_program(name: str, oldest: int, newest: int, context: str) -> str:
    """Return the first program in PATH whose major version is in the range.

    Raises:
        BackupError: There is none. The message starts with `context`.
    """
    others: list[int] = []
    for version, path in list_programs(name):
        if oldest <= version <= newest:
            return str(path)
        others.append(version)
    if not others:
        raise BackupError(
            f"{name} is not in PATH",
            hint=f"install the PostgreSQL {newest} client programs",
            code="ProgramNotFound",
        )
    raise BackupError(
        f"{context}, but {name} is version {others[0]}. Add the client programs of version"
        f" {newest} to PATH, or set backup.postgresqlImage.tag={newest}-bookworm in the chart",
        code="PostgresClientMismatch",
    )


@contextmanager
def run(
    title: str,
    command: Sequence[str],
    password: str = "",
    output: IO[bytes] | int | None = None,
    tolerated: list[tuple[str, str]] | None = None,
) -> Iterator[Child]:
    """Run a process and close its stdin when the block ends. Kill it if the block fails.

    Args:
        title: The start of an error message.
        command: The program and its arguments.
        password: The password for the database.
        output: The destination of its standard output.
        tolerated: Receives the SQLSTATE and text of each message that psql printed verbosely.
            These messages are not part of the cause of a failure.

    Raises:
        BackupError: The process failed. The message includes its error output.
    """
    # Pass the password in the environment, because arguments are visible in process listings.
    environment = os.environ | ({"PGPASSWORD": password} if password else {})
    with tempfile.TemporaryFile() as stderr:
        process = Child(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL if output is None else output,
            stderr=stderr,
            env=environment,
        )
        try:
            yield process
        except BrokenPipeError:
            pass  # the process has exited, and its exit code is checked below
        except BaseException:
            process.kill()
            raise
        finally:
            process.finish()
        stderr.seek(0)
        messages = re.split(r"(?m)^(?=psql:)", stderr.read().decode(errors="replace"))
    matches = [_VERBOSE_ERROR.match(message) for message in messages]
    if tolerated is not None:
        tolerated += [(match["state"], match["text"]) for match in matches if match]
    if process.returncode:
        rest = (message for message, match in zip(messages, matches, strict=True) if not match)
        cause = " ".join("".join(rest).split())[:_LONGEST_CAUSE]
        raise BackupError(
            f"{title}: {Path(command[0]).name} failed:"
            f" {cause or f'exit status {process.returncode}'}",
            code="ProgramFailed",
        )


def _list_folders() -> Iterator[Path]:
    """Yield the folders of PATH. Debian's wrappers are replaced by all installed versions."""
    for folder in (Path(one).absolute() for one in os.get_exec_path() if one):
        if os.path.realpath(folder / "psql").endswith("/pg_wrapper"):
            yield from sorted(_DEBIAN.glob("*/bin"))
        else:
            yield folder


def _read_major_version(path: Path) -> int:
    result = run_program([path, "--version"])
    if (found := re.search(r"\(PostgreSQL\) (\d+)", result.stdout)) is None:
        raise BackupError(f"{path} failed to run: {result.stderr.strip()}", code="ProgramFailed")
    return int(found[1])


def is_session_shared(
    connection: Connection, connect: Callable[[], AbstractContextManager[Connection]]
) -> bool:
    """Return whether a connection loses its session between transactions.

    A pooler in session mode does not share sessions, and neither does a proxy that reserves a
    session for a client after it changes a setting.
    """
    if _read_process_id(connection) == connection.info.backend_pid:
        return False  # a pooler invents the ID that it sends at login
    connection.execute("SET sluice.probe = on")  # a setting without any effect
    own = _read_process_id(connection)
    for _ in range(PROBES):
        with connect() as other:
            if _read_process_id(other) == own or _read_process_id(connection) != own:
                return True
    return False


def _read_process_id(connection: Connection) -> int:
    return int(connection.execute("SELECT pg_backend_pid()").fetchall()[0][0])
