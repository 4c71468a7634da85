"""The connection pools of a predictor.

httpx does not detect a fork or another event loop. Two processes that share a socket read each
other's responses, and a connection fails outside the loop that opened it.
"""

import asyncio
import os
import re
import ssl
import threading
from asyncio import AbstractEventLoop
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Final, Generic, NamedTuple, TypeVar

import httpx

from sluice_client.errors import InvalidInputError
from sluice_client.retries import Request

MAX_CONNECTIONS: Final = 100
_LIMITS: Final = httpx.Limits(keepalive_expiry=4)
"""Many servers close idle connections after 5 seconds, which could fail a request in flight."""
Http = TypeVar("Http", httpx.Client, httpx.AsyncClient)


class _Key(NamedTuple):
    process: int
    loop: AbstractEventLoop | None
    host: str


class _Pool(Generic[Http]):
    """Lends each request a client of its own.

    In a shared client, one request can close an expired connection that httpcore has just assigned
    to another request, which then fails.
    """

    def __init__(self, create: Callable[[], Http]) -> None:
        self.clients: list[Http] = []
        self.thread_slots = threading.Semaphore(MAX_CONNECTIONS)
        self.task_slots = asyncio.Semaphore(MAX_CONNECTIONS)
        self._create: Callable[[], Http] = create
        self._idle: list[Http] = []

    @contextmanager
    def lend(self) -> Iterator[Http]:
        try:
            client = self._idle.pop()
        except IndexError:
            self.clients.append(client := self._create())
        try:
            yield client
        finally:
            self._idle.append(client)


class Connections(Generic[Http]):
    """One pool for each process, event loop and host, unless the caller provides a client."""

    def __init__(self, kind: type[Http], url: httpx.URL, given: Http | None) -> None:
        self._kind: type[Http] = kind
        self._given: Http | None = given
        self._pools: dict[_Key, _Pool[Http]] = {}
        if given is None:
            self._tls = _load_authorities()
            self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as before 3.13, for older CAs
            self._create(url.host)  # reports invalid settings, and imports outside of any timeout

    def send(self: "Connections[httpx.Client]", request: Request) -> httpx.Response:
        """Send a request as soon as a connection is free."""
        if self._given is not None:
            return self._given.send(request.build(self._given))
        pool = self._find(request.url, None)
        if not pool.thread_slots.acquire(timeout=min(request.seconds_left, threading.TIMEOUT_MAX)):
            raise httpx.PoolTimeout("all connections are in use")
        try:
            with pool.lend() as http:
                return http.send(request.build(http))
        finally:
            pool.thread_slots.release()

    async def send_async(
        self: "Connections[httpx.AsyncClient]", request: Request
    ) -> httpx.Response:
        """Like `send`, in an event loop."""
        if self._given is not None:
            return await self._given.send(request.build(self._given))
        pool = self._find(request.url, asyncio.get_running_loop())
        try:
            async with asyncio.timeout(request.seconds_left):
                await pool.task_slots.acquire()
        except TimeoutError:
            raise httpx.PoolTimeout("all connections are in use") from None
        try:
            with pool.lend() as http:
                return await http.send(request.build(http))
        finally:
            pool.task_slots.release()

    def _find(self, url: httpx.URL, loop: AbstractEventLoop | None) -> _Pool[Http]:
        key = _Key(os.getpid(), loop, url.host)
        if (found := self._pools.get(key)) is not None:
            return found
        for old in list(self._pools):
            if old.loop and old.loop.is_closed():
                self._pools.pop(old, None)
        return self._pools.setdefault(key, _Pool(partial(self._create, url.host)))

    def release(self, loop: AbstractEventLoop | None = None) -> list[Http]:
        """Remove and return the clients of this process and loop, which the caller must close."""
        own = [key for key in list(self._pools) if (key.process, key.loop) == (os.getpid(), loop)]
        pools = [pool for key in own if (pool := self._pools.pop(key, None))]
        return [client for pool in pools for client in pool.clients]

    def _create(self, host: str) -> Http:
        try:
            return self._kind(limits=_LIMITS, verify=self._tls, trust_env=not _is_direct(host))
        except (ImportError, ValueError, httpx.InvalidURL) as error:
            raise InvalidInputError(
                f"cannot use the proxy settings for {host}",
                hint="check HTTP_PROXY, HTTPS_PROXY, ALL_PROXY and NO_PROXY, install"
                " `httpx[socks]` for a SOCKS proxy, or pass `http_client`",
                code="InvalidUrl",
            ) from error


def _load_authorities() -> ssl.SSLContext:
    """Ignore an unreadable `SSL_CERT_FILE`, so that it does not prevent plain HTTP."""
    with suppress(OSError):
        return httpx.create_ssl_context()
    return httpx.create_ssl_context(trust_env=False)


def _is_direct(host: str) -> bool:
    """Return whether a host is local, in the cluster, or in a network that `NO_PROXY` lists.

    httpx matches the names in `NO_PROXY`, but not its networks. Unlike
    `sluice_base.network`, this also bypasses the proxy for a Service's full name outside a Pod.
    """
    in_pod = "KUBERNETES_SERVICE_HOST" in os.environ
    try:
        address = ip_address(host)
    except ValueError:
        is_service = re.search(r"\.svc(\.|$)|\.cluster\.local\.?$", host) is not None
        return host == "localhost" or is_service or (in_pod and host.count(".") <= 1)
    for rule in (os.environ.get("no_proxy") or os.environ.get("NO_PROXY", "")).split(","):
        with suppress(ValueError):
            if address in ip_network(rule.strip(" []"), strict=False):
                return True
    return address.is_loopback or (in_pod and address.is_private)
