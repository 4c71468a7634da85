"""Resolves the host name of Seldon's Envoy without waiting for an unreachable DNS server.

`getaddrinfo` has no timeout argument. It can block for tens of seconds while a DNS replica on an
unreachable node is still in its Service, so each lookup runs in its own thread.
"""

import math
import socket
import threading
from collections.abc import Callable
from urllib.parse import urlsplit

from sluice_operator.backend.errors import RouterError

LOOKUP_SECONDS = 3.0
"""How long to wait for the first result, and before repeating a lookup that has not returned."""
REFRESH_SECONDS = 0.25
"""How long to wait for a new result before using the previous one."""


class EnvoyAddresses:
    """The addresses of one admin URL. The last known ones are used while DNS is unavailable."""

    def __init__(self, url: str, max_age: float, clock: Callable[[], float]) -> None:
        self._url, self._max_age, self._clock = url, max_age, clock
        self._lock = threading.Lock()
        self._has_result = threading.Event()
        self._urls: tuple[str, ...] = ()
        self._error = "the DNS server does not respond"
        self._due = -math.inf

    def resolve(self) -> tuple[str, ...]:
        """Return one URL for each address of the host.

        Raises:
            RouterError: No address of the host is known.
        """
        lookup = self._start_lookup()
        if not self._has_result.is_set():
            self._has_result.wait(LOOKUP_SECONDS)
        elif lookup is not None:
            lookup.join(REFRESH_SECONDS)
        if urls := self._urls:
            return urls
        raise RouterError(
            f"Envoy at {self._url}: cannot resolve the host name ({self._error}); correct"
            " SLUICE_ENVOY_ADMIN_URLS",
            code="UnresolvedHost",
        )

    def _start_lookup(self) -> threading.Thread | None:
        """Start a lookup if one is due."""
        with self._lock:
            if self._clock() < self._due:
                return None
            self._due = self._clock() + LOOKUP_SECONDS
        lookup = threading.Thread(target=self._look_up, name="envoy-dns", daemon=True)
        lookup.start()
        return lookup

    def _look_up(self) -> None:
        try:
            self._urls = _resolve_host(self._url)
        except (OSError, ValueError) as error:
            self._error = str(error)
            if not (isinstance(error, socket.gaierror) and error.errno == socket.EAI_AGAIN):
                self._urls = ()
        self._due = self._clock() + self._max_age
        self._has_result.set()


def _resolve_host(url: str) -> tuple[str, ...]:
    parts = urlsplit(url)
    found = socket.getaddrinfo(parts.hostname, parts.port or 80, type=socket.SOCK_STREAM)
    hosts = sorted({str(info[4][0]) for info in found})
    old = [host for host in hosts if ":" not in host]
    shown = old or [f"[{host}]" for host in hosts]  # IPv4 and IPv6 reach the same Envoys
    return tuple(f"{parts.scheme}://{host}:{parts.port or 80}" for host in shown)
