"""Authenticated connections to an API server, which accept the same certificates as kubectl."""

import copy
import ssl
import threading
import time
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from math import inf
from typing import Any, Self
from urllib.parse import unquote, urlsplit

import urllib3
from kubernetes.client import ApiClient, Configuration
from sluice_base.network import accept_legacy_certificates
from typing_extensions import override
from urllib3 import BaseHTTPResponse, HTTPHeaderDict
from urllib3.util import create_urllib3_context
from websocket import WebSocket, WebSocketBadStatusException, create_connection

from sluice_kube.errors import LoginError
from sluice_kube.login import LOGIN_ERRORS, Login

CONNECTIONS = 16
"""The number of connections to keep open."""
LOGIN_SECONDS = 5.0
"""The minimum time between two logins when the API server rejects the credentials."""


class Connection:
    """A thread-safe replacement for urllib3's `PoolManager` that adds authentication."""

    def __init__(self, configuration: Configuration) -> None:
        self.host = str(configuration.host)
        self._api = _connect(configuration)
        self._lock = threading.Lock()
        self._renewed_at = -inf
        self._credentials: Sequence[tuple[str, str]] = ()

    def with_credentials(self, headers: Sequence[tuple[str, str]]) -> Self:
        """Return a connection that shares this one's pool, and adds headers to each request."""
        other = copy.copy(self)
        other._credentials = tuple(headers)  # noqa: SLF001 - a copy of this object
        return other

    def request(
        self, method: str, url: str, *, headers: Mapping[str, str], **options: Any
    ) -> BaseHTTPResponse:
        """Send a request. After a 401, which has no side effects, log in again and retry once.

        Raises:
            LoginError: The credentials have expired and cannot be renewed.
            urllib3.exceptions.HTTPError: There was no response.
        """

        def send(api: ApiClient) -> BaseHTTPResponse:
            answer: BaseHTTPResponse = api.rest_client.pool_manager.request(
                method, url, headers=self._add_login(api, headers), retries=False, **options
            )
            return answer

        api = self._api
        answer = send(api)
        if answer.status != HTTPStatus.UNAUTHORIZED or not self._renew_login(api):
            return answer
        answer.close()
        return send(self._api)

    def open_websocket(self, path: str, protocol: str, seconds: float) -> WebSocket:
        """Open a WebSocket. After a 401, log in again and retry once.

        The library's own function would drop the impersonation headers.

        Raises:
            LoginError: The credentials have expired and cannot be renewed.
            websocket.WebSocketException: The API server refused the connection.
            OSError: There was no response.
        """

        def connect(api: ApiClient) -> WebSocket:
            headers = self._add_login(api, {})
            return create_connection(
                f"ws{self.host.removeprefix('http')}{path}",
                timeout=seconds,
                header=[f"{name}: {value}" for name, value in headers.items()],
                subprotocols=[protocol],
                suppress_origin=True,
                redirect_limit=0,
                sslopt=_build_tls_options(api.configuration),
                **_build_proxy_options(api.configuration),
            )

        api = self._api
        try:
            return connect(api)
        except WebSocketBadStatusException as error:
            if error.status_code != HTTPStatus.UNAUTHORIZED or not self._renew_login(api):
                raise
        return connect(self._api)

    def _add_login(self, api: ApiClient, given: Mapping[str, str]) -> HTTPHeaderDict:
        headers = HTTPHeaderDict(given)
        headers.extend(self._credentials)
        if isinstance(api.configuration, Login):
            headers.extend(api.configuration.impersonation)
        try:
            api.update_params_for_auth(headers, [], ["BearerToken"])
        except LOGIN_ERRORS as error:
            raise LoginError(
                f"cannot renew the credentials for {self.host}: {error}", code="LoginRenewalFailed"
            ) from error
        return headers

    def _renew_login(self, refused: ApiClient) -> bool:
        """Renew rejected credentials once for all threads, and return whether newer ones exist.

        The new login gets its own connections, because an exec plugin may issue certificates.

        Source: k8s.io/client-go plugin/pkg/client/auth/exec/exec.go, `RoundTrip`
        """
        with self._lock:
            is_due = self._api is refused and time.monotonic() - self._renewed_at >= LOGIN_SECONDS
            if is_due and isinstance(refused.configuration, Login):
                try:
                    self._api = _connect(refused.configuration.renew())
                finally:
                    self._renewed_at = time.monotonic()
            return self._api is not refused


def _build_tls_options(configuration: Configuration) -> dict[str, Any]:
    files = {
        "ca_certs": configuration.ssl_ca_cert,
        "certfile": configuration.cert_file,
        "keyfile": configuration.key_file,
        "server_hostname": configuration.tls_server_name,
    }
    unverified = {"cert_reqs": ssl.CERT_NONE, "check_hostname": False}
    given = {name: value for name, value in files.items() if value}
    return given if configuration.verify_ssl else given | unverified


def _build_proxy_options(configuration: Configuration) -> dict[str, Any]:
    if not configuration.proxy:
        # websocket-client ignores `http_no_proxy` without a host, and reads the environment instead
        return {"http_proxy_host": "unused", "http_no_proxy": ["*"]}
    proxy = urlsplit(configuration.proxy)
    account = (unquote(proxy.username), unquote(proxy.password or "")) if proxy.username else None
    return {
        "http_proxy_host": proxy.hostname,
        "http_proxy_port": proxy.port or 80,
        "http_proxy_auth": account,
        "http_no_proxy": ["unused"],  # an empty list would apply NO_PROXY to the kubeconfig's proxy
    }


def _connect(configuration: Configuration) -> ApiClient:
    configuration.connection_pool_maxsize = CONNECTIONS
    configuration.retries = False
    client = ApiClient(configuration)
    if configuration.verify_ssl:
        pools = client.rest_client.pool_manager
        pools.pool_classes_by_scheme = {
            **pools.pool_classes_by_scheme,
            "https": HTTPSConnectionPool,
        }
    return client


class HTTPSConnection(urllib3.connection.HTTPSConnection):
    """Has the name of its base class, because error messages include it."""

    @override
    def connect(self) -> None:
        # urllib3 loads the certificates into the context for each connection. If connections shared
        # one, that would corrupt the memory of a handshake in another thread.
        self.ssl_context = accept_legacy_certificates(create_urllib3_context())
        super().connect()


class HTTPSConnectionPool(urllib3.HTTPSConnectionPool):
    """A pool of such connections."""

    ConnectionCls = HTTPSConnection
