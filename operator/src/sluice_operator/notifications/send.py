"""Sends one notification to one receiver.

Any part of a URL can be a secret, including the host, so errors are described only by their kind.
"""

import asyncio
import logging
import os
import socket
import ssl
import time
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from pathlib import Path

import httpx
from sluice_base.network import load_authorities, open_client
from sluice_core.api.status import NotificationStatus
from sluice_core.errors import SpecError

from sluice_operator.notifications.payload import encode, sign
from sluice_operator.notifications.receivers import Receiver

TIMEOUT_SECONDS = 15.0
"""The limit for a whole request. Source: Standard Webhooks 1.0, "Request timeouts"."""
MAX_RETRY_AFTER_SECONDS = 3600.0
_MAX_PORT = 65535
_CAUSES = (
    (ssl.SSLCertVerificationError, "the TLS certificate is not trusted; check SSL_CERT_FILE"),
    (ssl.SSLError, "the TLS handshake failed; check the URL's scheme and port"),
    (socket.gaierror, "the host name cannot be resolved; check the URL"),
    (httpx.ProxyError, "the proxy rejected the request; check HTTPS_PROXY and NO_PROXY"),
    (httpx.LocalProtocolError, "a header is invalid; check `headers`"),
    (httpx.ConnectError, "cannot connect; check the URL, and that the receiver is running"),
    (httpx.TransportError, "the connection ended without a valid response"),
)

_is_sending = ContextVar("is_sending", default=False)
logging.getLogger("httpx").addFilter(lambda _: not _is_sending.get())  # httpx logs each URL


@dataclass(frozen=True, slots=True, kw_only=True)
class SendResult:
    """The result of one request."""

    error: str = ""
    """Why the notification was not delivered, or empty if it was."""
    status: int | None = None
    """The HTTP status, if there was a response."""
    retry_after_seconds: float = 0.0


def send(
    receiver: Receiver,
    folder: Path,
    key: tuple[str, str],
    event: NotificationStatus,
    timeout_seconds: float = TIMEOUT_SECONDS,
) -> SendResult:
    """Post a notification once. `folder` is where relative paths of secrets start."""
    content_type, body = encode(receiver.format, key, event)
    try:
        url = _parse_url(receiver.url.read("url", folder))
        headers = _build_headers(receiver, folder, event.id, body)
    except SpecError as error:
        return SendResult(error=str(error))
    headers["content-type"] = content_type
    return asyncio.run(_post(url, headers, body, timeout_seconds))


def _parse_url(text: str) -> httpx.URL:
    try:
        url = httpx.URL(text)
        if url.scheme in {"http", "https"} and url.host and 0 <= (url.port or 0) <= _MAX_PORT:
            return url
    except (httpx.InvalidURL, ValueError):
        pass
    raise SpecError(
        "url: must be a valid URL that starts with https:// or http://", code="InvalidReceiver"
    )


def _build_headers(receiver: Receiver, folder: Path, event_id: str, body: bytes) -> dict[str, str]:
    timestamp, headers = int(time.time()), {"user-agent": "sluice"}
    for name, value in receiver.headers.items():
        text = headers[name.lower()] = value.read(f"headers.{name}", folder)
        if not (text.isascii() and text.isprintable()):
            raise SpecError(f"headers.{name}: must be one line of ASCII", code="InvalidReceiver")
    headers |= {"webhook-id": event_id, "webhook-timestamp": str(timestamp)}
    if receiver.signing_key is not None:
        keys = receiver.signing_key.read("signingKey", folder)
        headers["webhook-signature"] = sign(keys, event_id, timestamp, body)
    return headers


async def _post(
    url: httpx.URL, headers: dict[str, str], body: bytes, timeout_seconds: float
) -> SendResult:
    """Post without following redirects or reading the response body.

    The timeouts of httpx apply to each read, which would not stop a response that never ends.
    """
    _is_sending.set(True)
    try:
        async with (
            open_client(
                httpx.AsyncClient, timeout=None, trust_env=True, verify=load_authorities(os.environ)
            ) as client,
            asyncio.timeout(timeout_seconds),
            client.stream("POST", url, headers=headers, content=body) as response,
        ):
            return _read_response(response)
    except TimeoutError:
        return SendResult(error=f"no response within {timeout_seconds:g} s")
    except Exception as error:  # noqa: BLE001 - its message or traceback may contain the URL
        return SendResult(error=_describe_error(error))


def _read_response(response: httpx.Response) -> SendResult:
    status = response.status_code
    if response.is_success:
        return SendResult(status=status)
    error = f"HTTP {status} {httpx.codes.get_reason_phrase(status)}".strip()
    if response.is_redirect:
        error += "; redirects are not followed, so set the final URL"
    elif status == HTTPStatus.GONE:
        error += "; the receiver is disabled until the receivers file changes"
    wait = _parse_retry_after(response.headers.get("retry-after", ""))
    return SendResult(error=error, status=status, retry_after_seconds=wait)


def _parse_retry_after(text: str) -> float:
    try:
        now = datetime.now(UTC)
        wait = int(text) if text.isdigit() else (parsedate_to_datetime(text) - now).total_seconds()
    except (ValueError, TypeError, OverflowError):
        return 0.0
    return max(0.0, min(wait, MAX_RETRY_AFTER_SECONDS))


def _describe_error(error: BaseException) -> str:
    chain: list[BaseException] = [error]
    while (cause := chain[-1].__cause__ or chain[-1].__context__) and cause not in chain:
        chain.append(cause)
    known = (text for kind, text in _CAUSES if any(isinstance(one, kind) for one in chain))
    unknown = f"the request failed with {type(error).__name__}; check the proxy and TLS variables"
    return next(known, unknown)
