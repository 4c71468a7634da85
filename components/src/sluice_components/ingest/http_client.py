"""An HTTP client that retries transient failures and sends credentials only to their origin."""

import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote, urljoin, urlsplit
from urllib.request import getproxies, proxy_bypass

import urllib3
from sluice_base.network import accept_legacy_certificates
from urllib3.exceptions import (
    ConnectTimeoutError,
    DecodeError,
    HTTPError,
    InvalidHeader,
    MaxRetryError,
    NewConnectionError,
    ProtocolError,
    ReadTimeoutError,
)
from urllib3.util import Retry, Timeout, make_headers, parse_url

from sluice_components.credentials import fill_variables, strip_login
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.project.source import Source
from sluice_components.table.file import TableFile

PAUSES: Final = (0.5, 1.0, 2.0, 4.0, 8.0, 16.0)
"""Seconds between attempts, unless `Retry-After` specifies more."""
LONGEST_PAUSE: Final = 600.0
_TIMEOUT: Final = Timeout(connect=10.0, read=60.0)
_BLOCK_BYTES: Final = 2**20
_REDIRECTS: Final = 5
_BUSY: Final = frozenset({408, 425, 429, 500, 502, 503, 504})
"""The status codes after which a retry may succeed."""
_NO_LOGIN: Final = frozenset({401, 403, 407})
_ABSENT: Final = frozenset({404, 410})
_AWAY: Final = (NewConnectionError, ConnectTimeoutError)
_BROKEN_OFF: Final = (ProtocolError, ReadTimeoutError, DecodeError, *_AWAY)


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The metadata of an HTTP response."""

    address: str
    """The final URL after redirects."""
    headers: Mapping[str, str]


class AbsentPageError(SourceError):
    """The server responded with 404 or 410."""


class HttpClient:
    """Sends requests to a source's server and retries transient failures."""

    def __init__(self, source: Source, sleep: Callable[[float], None] = time.sleep) -> None:
        """Read a source's URL and headers, and substitute their environment variables.

        Raises:
            SecretError: A variable is not set.
        """
        self.name = strip_login(source.path)
        """The name used in messages, because the full URL may contain credentials."""
        self.address = fill_variables(source.path, in_address=True)
        self._limit = source.max_unpacked
        self._sleep = sleep
        self._home = self._find_server(self.address)
        self._headers = _read_login(self.address) | {
            name: fill_variables(value) for name, value in (source.http_headers or {}).items()
        }
        self._pool = _open_pool(self.address)
        self._has_answered = False

    def download(self, address: str, to: Path) -> Answer:
        """Download a URL to a file.

        Raises:
            AbsentPageError: The server responds with 404 or 410.
            SourceError: The server rejects the request, or the response exceeds the size limit.
            StoreUnavailableError: The server is unreachable, or still fails after several attempts.
        """
        for pause in (*PAUSES, None):
            wait = 0.0
            try:
                answer = self._ask(address)
                self._has_answered = True
                if answer.status not in _BUSY:
                    self._save(answer, to)
                    return Answer(address=_find_end(address, answer), headers=answer.headers)
                problem, wait = f"it returned {_name_status(answer)}", _read_pause(answer)
                answer.drain_conn()
            except _BROKEN_OFF as error:
                problem = _describe(error)
                if not self._has_answered:
                    break  # fail fast, because the URL may be wrong
            if wait > LONGEST_PAUSE:
                raise SourceError(
                    f"{self.name}: the server is busy: {problem} with a retry delay of"
                    f" {wait / 60:,.0f} minutes",
                    hint="try again later",
                    code="RetryAfterTooLong",
                )
            if pause is not None:
                self._sleep(max(pause, wait))
        raise StoreUnavailableError(
            f"{self.name}: the server is unavailable: {problem}",
            hint="check the URL, or try again later",
            code="ServerUnavailable",
        )

    def _ask(self, address: str) -> urllib3.BaseHTTPResponse:
        keys = self._headers if self._find_server(address) == self._home else {}
        headers = {"accept": "application/json, */*;q=0.8", **make_headers(accept_encoding="gzip")}
        redirects = Retry(
            _REDIRECTS,
            connect=0,
            read=0,
            status=0,
            other=0,
            respect_retry_after_header=False,
            remove_headers_on_redirect=[*keys],
        )
        try:
            return self._pool.request(
                "GET", address, headers=headers | keys, retries=redirects, preload_content=False
            )
        except MaxRetryError as error:
            if isinstance(error.reason, _BROKEN_OFF):
                raise error.reason from None
            raise SourceError(
                f"{self.name}: {_describe(error.reason)}", code="RequestFailed"
            ) from None
        except _BROKEN_OFF:
            raise
        except (HTTPError, ValueError) as error:
            raise SourceError(
                f"{self.name}: cannot send the request ({type(error).__name__})",
                hint="check the URL",
                code="InvalidAddress",
            ) from None

    def _save(self, answer: urllib3.BaseHTTPResponse, to: Path) -> None:
        self._require_success(answer)
        length = answer.headers.get("content-length", "")
        size = int(length) if length.isdecimal() else 0
        # A declared size may be large, but a response must not grow far beyond it.
        file = TableFile(name=self.name, open=to.open, size=size, limit=self._limit)
        written = 0
        with to.open("wb") as target:
            for block in answer.stream(_BLOCK_BYTES):
                written += target.write(block)
                file.require_size(written)

    def _require_success(self, answer: urllib3.BaseHTTPResponse) -> None:
        if answer.status in range(200, 300):
            return
        answer.close()
        said = _name_status(answer)
        if answer.status in _ABSENT:
            raise AbsentPageError(
                f"{self.name}: the server returned {said}",
                hint="check the URL",
                code="PageNotFound",
            )
        if answer.status in _NO_LOGIN:
            raise SourceError(
                f"{self.name}: the server returned {said}",
                hint="add credentials to the source with `http_headers: {Authorization: Bearer"
                " $SHOP_TOKEN}`, or check the token in the environment variable",
                code="AuthenticationFailed",
            )
        raise SourceError(
            f"{self.name}: the server returned {said}",
            hint="check the URL",
            code="UnexpectedStatus",
        )

    def _find_server(self, address: str) -> tuple[Any, ...]:
        try:
            url = parse_url(address)
        except HTTPError:
            raise SourceError(
                f"{self.name}: invalid URL",
                hint="check `path` of the source",
                code="InvalidAddress",
            ) from None
        return url.scheme, url.host, url.port or {"http": 80, "https": 443}.get(url.scheme or "")


def _open_pool(address: str) -> urllib3.PoolManager:
    """Create a connection pool that honors `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`."""
    place = urlsplit(address)
    proxy = getproxies().get(place.scheme) or getproxies().get("all")
    trust = accept_legacy_certificates(ssl.create_default_context())
    if proxy is None or proxy_bypass(place.hostname or ""):
        return urllib3.PoolManager(timeout=_TIMEOUT, ssl_context=trust)
    login = parse_url(proxy).auth
    headers = make_headers(proxy_basic_auth=unquote(login)) if login else None
    return urllib3.ProxyManager(proxy, timeout=_TIMEOUT, proxy_headers=headers, ssl_context=trust)


def _find_end(address: str, answer: urllib3.BaseHTTPResponse) -> str:
    """Return the final URL after redirects."""
    for step in answer.retries.history if answer.retries else ():
        address = urljoin(address, step.redirect_location or "")
    return address


def _read_login(address: str) -> dict[str, str]:
    """Return the basic authentication header for a URL like `https://user:password@host`."""
    login = parse_url(address).auth
    return make_headers(basic_auth=unquote(login)) if login else {}


def _read_pause(answer: urllib3.BaseHTTPResponse) -> float:
    """Return the `Retry-After` delay in seconds, or 0 if there is none."""
    try:
        return Retry().get_retry_after(answer) or 0.0
    except InvalidHeader:
        return 0.0


def _name_status(answer: urllib3.BaseHTTPResponse) -> str:
    try:
        return f"{answer.status} {HTTPStatus(answer.status).phrase}"
    except ValueError:
        return str(answer.status)


def _describe(broken: Exception | None) -> str:
    """Describe an error without urllib3's object prefix or any trailing response data."""
    said = str(broken.args[0]) if broken is not None and broken.args else ""
    if isinstance(broken, ProtocolError):
        said = said.partition("(")[0]
    return said.rpartition("): ")[2] or type(broken).__name__
