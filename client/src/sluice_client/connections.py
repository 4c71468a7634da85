"""The connection pools of a predictor.

httpx does not detect a fork or another event loop. Two processes that share a socket read each
other's responses, and a connection fails outside the loop that opened it.
"""

import os
import re
import ssl
from asyncio import AbstractEventLoop
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final, Generic, NamedTuple, TypeVar

import httpx

from sluice_client.errors import InvalidInputError

_LIMITS: Final = httpx.Limits(max_connections=100, keepalive_expiry=4)
"""Model servers close idle connections after 5 seconds, which could fail a request in flight."""
Http = TypeVar("Http", httpx.Client, httpx.AsyncClient)


class _Key(NamedTuple):
    process: int
    loop: AbstractEventLoop | None
    host: str


class Connections(Generic[Http]):
    """One client for each process, event loop and host, unless the caller provides a client."""

    def __init__(self, kind: type[Http], url: httpx.URL, given: Http | None) -> None:
        self._kind: type[Http] = kind
        self._given: Http | None = given
        self._clients: dict[_Key, Http] = {}
        if given is None:
            self._tls = _load_authorities()
            self._create(url.host)  # reports invalid settings, and imports outside of any timeout

    def find(self, url: httpx.URL, loop: AbstractEventLoop | None = None) -> Http:
        """Return the client for a request from this process."""
        if self._given is not None:
            return self._given
        key = _Key(os.getpid(), loop, url.host)
        if (found := self._clients.get(key)) is not None:
            return found
        for old in list(self._clients):
            if old.loop and old.loop.is_closed():
                self._clients.pop(old, None)
        return self._clients.setdefault(key, self._create(url.host))

    def release(self, loop: AbstractEventLoop | None = None) -> list[Http]:
        """Remove and return the clients of this process and loop, which the caller must close."""
        own = [key for key in list(self._clients) if (key.process, key.loop) == (os.getpid(), loop)]
        return [client for key in own if (client := self._clients.pop(key, None))]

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
