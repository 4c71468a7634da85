"""Detects a connection pooler that shares one server session between its clients."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

from sluice.services.backup.database_objects import Connection

PROBES: Final = 20
"""The number of other connections to try. A load balancer may send each to a different pooler."""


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
