"""Ports of the loopback address: who has them, and which are free."""

import errno
import itertools
import random
import socket
import threading
from collections.abc import Iterable
from ipaddress import ip_address

from sluice_operator.errors import PortTakenError, ServingEngineError

LOOPBACK = "127.0.0.1"
PORTS = range(20_000, 30_000)
"""Below the ports that Linux lends to outgoing connections: one of those may take a port between
the moment it was found free and the moment a server binds it."""
_RESERVE_SECONDS = 1.0


def format_url(host: str, port: int) -> str:
    """Where this machine reaches a server of its own that listens there."""
    if ip_address(host).is_unspecified:
        host = "::1" if ":" in host else LOOPBACK
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


def is_free(port: int) -> bool:
    """Whether a server could listen there now."""
    return _try_bind(LOOPBACK, port) is None


def require_free_port(port: int, option: str, host: str = LOOPBACK) -> None:
    """Make sure that a port which the user chose can be had.

    Raises:
        PortTakenError: It cannot; the message names the port and the option to pass.
        ServingEngineError: The host is not an address of this machine.
    """
    refused = _try_bind(host, port)
    if refused is None:
        return
    if refused.errno in {errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT}:
        raise ServingEngineError(
            f"{host} is not an address of this machine; pass one with --host, or 0.0.0.0 for all",
            code="InvalidHost",
        )
    raise PortTakenError(
        f"{host}:{port} is taken by another program;"
        f" end that program, or pass another port with {option}"
    )


def _try_bind(host: str, port: int) -> OSError | None:
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((host, port))
    except OSError as refused:
        return refused
    return None


def _reserve(port: int) -> bool:
    """Keep a port from the pools of all processes while its server starts; False if it is not ours.

    A connection that the port's side closes first stays in TIME_WAIT for a minute or so. Until
    then only a socket with SO_REUSEADDR can bind the port: every server has it, this probe not.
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
    """Hands out free ports, none twice, and none that another pool has just handed out."""

    def __init__(self, ports: range = PORTS, *, without: Iterable[int] = ()) -> None:
        """`without` are ports at which somebody is about to listen."""
        self._ports = ports
        self._acquired = set(without)
        self._lock = threading.Lock()

    def acquire(self) -> int:
        """A free port; one that was in use a moment ago only if there is no other.

        Raises:
            ServingEngineError: None is left.
        """
        with self._lock:
            shuffled = random.sample(self._ports, len(self._ports))
            for take, port in itertools.product((_reserve, is_free), shuffled):
                if port not in self._acquired and take(port):
                    self._acquired.add(port)
                    return port
        raise ServingEngineError(
            f"no free port on {LOOPBACK} in {self._ports.start}-{self._ports.stop - 1};"
            " end programs that listen there",
            code="NoFreePort",
        )

    def release(self, port: int) -> None:
        """The port may be lent again."""
        with self._lock:
            self._acquired.discard(port)
