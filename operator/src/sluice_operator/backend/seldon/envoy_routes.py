"""Reads the routes of Seldon Core 2's Envoys, with one fetch for all deployments.

A dump has the routes of all models and is large. The small list of table versions is fetched at
most once per `max_age`, and the tables only when their versions change.
"""

import json
import math
import socket
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

import httpx
from sluice_base.network import open_client
from sluice_core.types import Routes

from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon.route_table import RouteTable, merge_tables
from sluice_operator.backend.target import DeploymentTarget

RESOURCE = "dynamic_route_configs"
TIMEOUT_SECONDS = 3.0
MAX_AGE_SECONDS = 1.0
Versions = tuple[tuple[str, str], ...]

LOOKUP_SECONDS = 3.0
"""How long to wait for the first result, and before repeating a lookup that has not returned."""
REFRESH_SECONDS = 0.25
"""How long to wait for a new result before using the previous one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteSnapshot:
    """The routes that one Envoy reported at one time."""

    began: float
    table: RouteTable | None
    versions: Versions = ()
    error: str = ""


class EnvoyRouteCache:
    """Caches one Envoy's routes. While one thread refreshes, others use the last snapshot."""

    def __init__(self, url: str, max_age: float, clock: Callable[[], float]) -> None:
        self.url = url
        self._max_age = max_age
        self._clock = clock
        self._client = open_client(httpx.Client, base_url=url, timeout=TIMEOUT_SECONDS)
        self._lock = threading.Lock()
        self._snapshot: RouteSnapshot | None = None
        self._due = 0.0

    def snapshot(self) -> RouteSnapshot:
        """Return the last snapshot, refreshing it if it is due and no other thread is doing so."""
        known = self._snapshot
        if known is not None and (
            self._clock() < self._due or not self._lock.acquire(blocking=False)
        ):
            return known
        if known is None:
            self._lock.acquire()
        try:
            return self._refresh()
        finally:
            self._lock.release()

    def _refresh(self) -> RouteSnapshot:
        """Refresh if due. A slow or unresponsive Envoy is queried at most half of the time."""
        known = self._snapshot
        if known is None or self._clock() >= self._due:
            self._snapshot = known = self._read(known)
            spent = self._clock() - known.began
            self._due = known.began + max(self._max_age, 2 * spent)
        return known

    def close(self) -> None:
        """Close the connection."""
        self._client.close()

    def _read(self, known: RouteSnapshot | None) -> RouteSnapshot:
        began = self._clock()
        try:
            versions = _parse_versions(self._dump(mask="version_info,last_updated"))
            if known is not None and known.table is not None and known.versions == versions:
                return RouteSnapshot(began=began, table=known.table, versions=versions)
            table = RouteTable(self._dump(), known.table if known is not None else None)
            return RouteSnapshot(began=began, table=table, versions=versions)
        except (httpx.HTTPError, AttributeError, ValueError, RouterError) as error:
            said = str(error) or repr(error)
            text = (
                f"Envoy at {self.url}: cannot read the routes ({said}); check that this is Envoy's"
                " admin address and that the operator can reach it"
            )
            return RouteSnapshot(began=began, table=None, error=text)

    def _dump(self, **query: str) -> str:
        answer = self._client.get("/config_dump", params={"resource": RESOURCE, **query})
        answer.raise_for_status()
        return answer.text


class EnvoyRoutes:
    """A `RouterReport` for Seldon Core 2.

    An admin URL may contain `{namespace}`, because Seldon runs an Envoy in each of its namespaces.
    If a host name resolves to several addresses (a headless Service), all of them are queried, and
    a model has traffic if any of them routes to it.
    """

    def __init__(
        self,
        admin_urls: Sequence[str],
        max_age: float = MAX_AGE_SECONDS,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._urls = tuple(admin_urls)
        self._max_age = max_age
        self._clock = clock
        self._lock = threading.Lock()
        self._caches: dict[str, EnvoyRouteCache] = {}
        self._addresses: dict[str, EnvoyAddresses] = {}
        self._expired: dict[tuple[str, str], float] = {}

    def routes(self, target: DeploymentTarget) -> Routes | None:
        """See `RouterReport.routes`."""
        readings = [reader.snapshot() for reader in self._caches_for(target.namespace)]
        errors = [reading.error for reading in readings if reading.error]
        if errors:
            raise RouterError("; ".join(errors), code="RoutesUnavailable")
        if not readings:
            raise RouterError(
                "no address of Seldon's Envoy is configured; set SLUICE_ENVOY_ADMIN_URLS",
                code="EnvoyNotConfigured",
            )
        since = self._expired.get((target.namespace, target.deployment))
        if since is not None and any(reading.began < since for reading in readings):
            return None
        tables = [one.table.routes(target.deployment) for one in readings if one.table is not None]
        return merge_tables(tables)

    def expire(self, target: DeploymentTarget) -> None:
        """See `RouterReport.expire`."""
        self._expired[target.namespace, target.deployment] = self._clock()

    def close(self) -> None:
        """Close all connections."""
        for reader in self._caches.values():
            reader.close()

    def _caches_for(self, namespace: str) -> list[EnvoyRouteCache]:
        urls = [url.replace("{namespace}", namespace) for url in self._urls]
        return [self._cache_for(address) for url in urls for address in self._resolve(url)]

    def _cache_for(self, url: str) -> EnvoyRouteCache:
        with self._lock:
            if url not in self._caches:
                self._caches[url] = EnvoyRouteCache(url, self._max_age, self._clock)
            return self._caches[url]

    def _resolve(self, url: str) -> tuple[str, ...]:
        """Return one URL for each address of the host.

        Raises:
            RouterError: The host has no address.
        """
        with self._lock:
            if url not in self._addresses:
                self._addresses[url] = EnvoyAddresses(url, self._max_age, self._clock)
        return self._addresses[url].resolve()


def _parse_versions(dump: str) -> Versions:
    return tuple(
        (str(config.get("version_info")), str(config.get("last_updated")))
        for config in json.loads(dump).get("configs") or ()
    )


class EnvoyAddresses:
    """The addresses of one admin URL. The last known ones are used while DNS is unavailable.

    `getaddrinfo` has no timeout argument. It can block for tens of seconds while a DNS replica on
    an unreachable node is still in its Service, so each lookup runs in its own thread.
    """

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
