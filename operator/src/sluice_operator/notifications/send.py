"""Builds, signs and sends a notification to a receiver."""

import asyncio
import base64
import hmac
import html
import json
import logging
import os
import re
import socket
import ssl
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any

import httpx
from sluice_base.network import load_authorities, open_client
from sluice_core.api.status import NotificationStatus
from sluice_core.errors import SpecError

from sluice_operator.notifications.events import DEPLOYMENT_TYPES, TEST, EventType, create_id
from sluice_operator.notifications.receivers import Format, Receiver, ReceiversFile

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

KEY_PREFIX = "whsec_"
KEY_BYTES = range(24, 65)
"""Source: Standard Webhooks 1.0, "Signature scheme"."""
MAX_SLACK_TEXT = 3000
"""Source: Slack's Block Kit reference, the field `text` of a section."""
_HEADLINES: Mapping[str, str] = {
    EventType.STARTED: "rollout started",
    EventType.WAITING: "rollout is waiting",
    EventType.PROMOTED: "model promoted",
    EventType.ROLLED_BACK: "model rolled back",
    EventType.FAILED: "first model failed to start",
    EventType.RECOMMENDED: "version recommended",
    EventType.NOT_RECOMMENDED: "version not recommended",
    EventType.INCIDENT_OPENED: "incident opened",
    EventType.INCIDENT_WORSENED: "labels confirm that the model has decayed",
    EventType.INCIDENT_CLOSED: "incident closed",
    EventType.TRAINING_FAILED: "retraining failed",
    EventType.IMPORT_FAILED: "label import failed",
    EventType.ARCHIVE_FAILED: "archive is incomplete",
    TEST: "test notification",
}

_KEY = ("default", "example")
_MESSAGE = "This is a test notification from Sluice. No rollout was affected."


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
    """Post a notification once. `folder` is where relative paths of secrets start.

    Any part of a URL can be a secret, including the host, so errors are described only by their
    kind.
    """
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


def encode(form: Format, key: tuple[str, str], event: NotificationStatus) -> tuple[str, bytes]:
    """Return the content type and body of a notification about a namespace's deployment."""
    if form is Format.SLACK:
        content_type, body = "application/json", _build_slack_message(key, event)
    else:
        content_type, body = "application/cloudevents+json", _build_cloud_event(key, event)
    return f"{content_type}; charset=utf-8", json.dumps(body, separators=(",", ":")).encode()


def sign(keys: str, event_id: str, timestamp: int, body: bytes) -> str:
    """Return the `webhook-signature` header, with one signature for each of the listed keys.

    Raises:
        SpecError: A key is invalid.
    """
    content = f"{event_id}.{timestamp}.".encode() + body
    digests = (hmac.digest(_decode_key(key), content, "sha256") for key in keys.split())
    return " ".join(f"v1,{base64.b64encode(digest).decode()}" for digest in digests)


def _decode_key(text: str) -> bytes:
    encoded = text.removeprefix(KEY_PREFIX).rstrip("=")
    try:
        key = base64.b64decode(encoded + "=" * (-len(encoded) % 4), validate=True)
    except ValueError:
        key = b""
    if not text.startswith(KEY_PREFIX) or len(key) not in KEY_BYTES:
        raise SpecError(
            f"signingKey: must be {KEY_PREFIX} followed by 24 to 64 random bytes in Base64",
            code="InvalidReceiver",
        )
    return key


def _build_cloud_event(key: tuple[str, str], event: NotificationStatus) -> dict[str, Any]:
    """Source: CloudEvents 1.0, JSON event format."""
    assert event.time is not None
    namespace, name = key
    if event.type in DEPLOYMENT_TYPES:
        kind = event.type.replace("_", ".")
        details = event.model_dump(include={"revision", "model", "reason", "message"})
    else:
        kind = f"rollout.{event.type}"
        details = event.model_dump(by_alias=True, exclude={"id", "type", "time", "delivered_to"})
    return {
        "specversion": "1.0",
        "id": event.id,
        "source": f"/apis/sluice.dev/namespaces/{namespace}/modeldeployments/{name}",
        "type": f"dev.sluice.{kind}",
        "subject": event.subject or event.revision or name,
        "time": event.time.astimezone(UTC).isoformat().replace("+00:00", "Z"),
        "datacontenttype": "application/json",
        "data": {"namespace": namespace, "deployment": name, **details},
    }


def _build_slack_message(key: tuple[str, str], event: NotificationStatus) -> dict[str, Any]:
    """Build a message in which only `plain_text` blocks contain text that users control.

    Slack and compatible services interpret mentions and links in `text`, so it has only the
    validated names of the namespace and deployment.
    """
    headline = f"{'/'.join(key)}: {_HEADLINES.get(event.type, event.type)}"
    facts = {"Model": event.model, "Baseline": event.baseline, "Attempt": event.attempt}
    summary = " | ".join(f"{label}: {value}" for label, value in facts.items() if value)
    return {
        "text": headline,
        "blocks": [
            {"type": "header", "text": _build_plain_text(headline)},
            *(
                {"type": "section", "text": _build_plain_text(text)}
                for text in (event.message, summary)
                if text
            ),
        ],
        "unfurl_links": False,
        "unfurl_media": False,
    }


def _build_plain_text(text: str) -> dict[str, Any]:
    escaped = re.sub(r"&\w*$", "", html.escape(text, quote=False)[:MAX_SLACK_TEXT])
    return {"type": "plain_text", "text": escaped, "emoji": False}


def send_tests(file: ReceiversFile, names: Sequence[str] = ()) -> dict[str, SendResult]:
    """Send one test notification to each named receiver, or to all, without retries.

    Raises:
        SpecError: The file is unreadable or invalid, or does not define the receivers.
    """
    receivers = file.parse(file.read())
    if not receivers:
        raise SpecError(
            f"no receivers are defined; list them under `receivers` in {file.path}",
            code="NoReceivers",
        )
    if unknown := [name for name in names if name not in receivers]:
        raise SpecError(
            f"{file.path}: receiver {unknown[0]} not found; defined receivers:"
            f" {', '.join(receivers)}",
            code="UnknownReceiver",
        )
    now = datetime.now(UTC)
    event = NotificationStatus(
        id=create_id(),
        type=TEST,
        time=now,
        revision="example-00000000",
        reason="Test",
        message=_MESSAGE,
    )
    with ThreadPoolExecutor() as pool:
        sent = {
            name: pool.submit(send, receivers[name], file.path.parent, _KEY, event)
            for name in dict.fromkeys(names or receivers)
        }
    return {name: result.result() for name, result in sent.items()}
