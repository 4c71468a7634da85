"""Checks and allocates ports on the loopback address."""

import errno
import itertools
import random
import socket
import sys
import threading
from collections.abc import Iterable
from ipaddress import ip_address

from sluice_core.errors import PortTakenError, ServingEngineError

LOOPBACK = "127.0.0.1"
PORTS = range(20_000, 30_000)
"""Below Linux's ephemeral port range. Otherwise an outgoing connection could take a port between
the check that it is free and the server's bind."""
_RESERVE_SECONDS = 1.0
CAN_SHADOW_PORTS = sys.platform != "linux"
"""With SO_REUSEADDR, macOS lets one program bind 127.0.0.1 and another 0.0.0.0 on the same port."""


def format_url(host: str, port: int) -> str:
    """Return the URL at which this machine reaches a local server on `host` and `port`."""
    host = _find_own_address(host)
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


def is_free(port: int) -> bool:
    """Return whether a server could listen on the port now."""
    return _try_bind(LOOPBACK, port) is None


def require_free_port(port: int, option: str, host: str = LOOPBACK) -> None:
    """Verify that a port chosen by the user is available.

    Raises:
        PortTakenError: The port is in use. The message names it and the option to pass.
        ServingEngineError: The host is not an address of this machine.
    """
    refused = _try_bind(host, port)
    if refused is None and not (CAN_SHADOW_PORTS and _has_listener(host, port)):
        return
    if refused and refused.errno in {errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT}:
        raise ServingEngineError(
            f"{host} is not an address of this machine; pass one with --host, or 0.0.0.0 for all",
            code="InvalidHost",
        )
    raise PortTakenError(
        f"{host}:{port} is in use by another program; stop that program, or pass another port with"
        f" {option}"
    )


def _has_listener(host: str, port: int) -> bool:
    try:
        socket.create_connection((_find_own_address(host), port), _RESERVE_SECONDS).close()
    except OSError:
        return False
    return True


def _find_own_address(host: str) -> str:
    if not ip_address(host).is_unspecified:
        return host
    return "::1" if ":" in host else LOOPBACK


def _try_bind(host: str, port: int) -> OSError | None:
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((host, port))
    except OSError as error:
        return error
    return None


def _reserve(port: int) -> bool:
    """Reserve a port against all other pools while its server starts, or return False.

    A connection that the listening side closes first stays in TIME_WAIT for about a minute. During
    that time only a socket with SO_REUSEADDR can bind the port. Every server sets that option, but
    this probe binds without it.

    Source: socket(7), ip(7).
    """
    try:
        with socket.socket() as door:
            door.bind((LOOPBACK, port))
            door.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            door.settimeout(_RESERVE_SECONDS)
            door.listen()
            with socket.create_connection((LOOPBACK, port), _RESERVE_SECONDS):
                door.accept()[0].close()
    except OSError:
        return False
    return True


class PortPool:
    """Allocates free ports, never twice and not one that another pool has just allocated."""

    def __init__(self, ports: range = PORTS, *, without: Iterable[int] = ()) -> None:
        """`without` lists ports that another server is about to use."""
        self._ports = ports
        self._acquired = set(without)
        self._lock = threading.Lock()

    def acquire(self) -> int:
        """Return a free port. A recently used port is chosen only if there is no other.

        Raises:
            ServingEngineError: No port is free.
        """
        with self._lock:
            shuffled = random.sample(self._ports, len(self._ports))
            for take, port in itertools.product((_reserve, is_free), shuffled):
                if port not in self._acquired and take(port):
                    self._acquired.add(port)
                    return port
        raise ServingEngineError(
            f"no free port on {LOOPBACK} in {self._ports.start}-{self._ports.stop - 1}; stop"
            " programs that use these ports",
            code="NoFreePort",
        )

    def release(self, port: int) -> None:
        """Return a port to the pool."""
        with self._lock:
            self._acquired.discard(port)
