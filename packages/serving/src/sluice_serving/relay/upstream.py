"""An HTTP/1.1 client for one server, which sends each request exactly once and as it is.

General clients add headers, normalize paths, repeat requests and cost more CPU than the relay.
"""

import asyncio
import os
import ssl
import time
from collections import deque
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple, TypeAlias, cast
from urllib.parse import urlsplit

import httptools
from sluice_base.allowlist import format_host, is_url_listed
from sluice_base.network import accept_legacy_certificates
from sluice_base.relay_secret import AUTHORITY, HEADER_RULE, HEADERS, HOSTS, TOKEN, parse_headers
from typing_extensions import override

from sluice_serving.errors import ServingError, SettingsError
from sluice_serving.http_body import MAX_SMALL_BYTES
from sluice_serving.limits import BODY_BYTES, read_body_limit
from sluice_serving.memory_budget import Share

IDLE_SECONDS = 0.75
"""Far below the idle timeouts of servers (gunicorn: 2 s), so none closes as a request arrives."""
CONNECT_SECONDS = 5.0
MAX_HEAD_BYTES = 64 << 10
MAX_UNREAD_BYTES = 32 << 10
"""A stream pauses while its caller is this far behind."""
SUCCESSES = range(200, 300)
WITHOUT_BODY = frozenset({204, 304})
_STATUSES, _ERRORS = range(200, 600), range(500, 600)
Headers: TypeAlias = list[tuple[bytes, bytes]]
IsStream: TypeAlias = Callable[[int, Headers], bool]


@dataclass(frozen=True, slots=True, repr=False)
class Credentials:
    """Headers that replace the caller's, and the only certificates to trust, if there are any."""

    headers: dict[bytes, bytes] = field(default_factory=dict)
    authority: str = ""

    def occur_in(self, text: bytes) -> bool:
        """Return whether a text repeats the value of a header, with or without its scheme."""
        return any(value.split()[-1] in text for value in self.headers.values())


def read_credentials(folder: Path, url: str) -> Credentials:
    """Read a Secret that has a file for each key.

    Raises:
        SettingsError: It is not marked for this URL, or is invalid. No value is quoted.
    """
    hosts, token, lines, authority = (
        _read_key(folder, key) for key in (HOSTS, TOKEN, HEADERS, AUTHORITY)
    )
    if not is_url_listed(url, hosts.replace(",", " ").split()):
        raise _refuse(folder, f"is missing, or its key {HOSTS} does not list {format_host(url)}")
    if not (token or lines or authority):
        raise _refuse(folder, f"has none of the keys {TOKEN}, {HEADERS} and {AUTHORITY}")
    if (headers := parse_headers(token, lines)) is None:
        raise _refuse(folder, f"has an invalid header; {HEADER_RULE}")
    return Credentials({name.encode(): one.encode() for name, one in headers.items()}, authority)


def _read_key(folder: Path, key: str) -> str:
    try:
        return (folder / key).read_text(encoding="utf-8-sig", errors="replace").strip()
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise _refuse(folder, f"has the unreadable key {key}: {error.strerror}") from None


def _refuse(folder: Path, problem: str) -> SettingsError:
    return SettingsError(f"the Secret {folder.name} {problem}", code="InvalidRelaySecret")


class UpstreamError(ServingError):
    """The server failed. The message continues a sentence that begins with its name."""

    @property
    def status(self) -> int:
        """The status of the relay's response."""
        is_late = self.code == "UpstreamTimeout"
        return int(HTTPStatus.GATEWAY_TIMEOUT if is_late else HTTPStatus.BAD_GATEWAY)


@dataclass(slots=True)
class Reply:
    """A response, whose header names are in lower case."""

    status: int
    headers: Headers
    body: bytes
    stream: "_Connection | None" = None
    """Has the body instead, as it arrives. Release it in the end."""


class Upload(NamedTuple):
    """A request's body that is forwarded as it arrives."""

    length: int
    parts: AsyncIterator[bytes]


class Upstream:
    """Keeps connections to the server. Use it only from the event loop."""

    def __init__(self, url: str, credentials: Credentials) -> None:
        """Prepare the client.

        Raises:
            SettingsError: The URL or the certificates are invalid.
        """
        try:
            parts = urlsplit(url)
            self.is_encrypted = parts.scheme == "https"
            self._address = parts.hostname or "", parts.port or (443 if self.is_encrypted else 80)
            self._address[0].encode("idna")
        except ValueError as error:
            raise SettingsError(f"{url} is invalid: {error}", code="InvalidSettings") from error
        self.credentials = credentials
        self.answered_at = 0.0
        self._tls = _build_tls(credentials.authority) if self.is_encrypted else None
        self._base = parts.path.rstrip("/").encode()
        self._host = {b"host": parts.netloc.encode()}
        self._limit = read_body_limit()
        self._idle = deque[tuple[float, _Connection]]()

    async def send(
        self,
        method: str,
        target: bytes,
        headers: Headers,
        body: bytes | Upload,
        seconds: float,
        share: Share,
        is_stream: IsStream | None = None,
        *,
        signs_in: bool,
    ) -> Reply:
        """Send a request to a path below the base URL, with the credentials if `signs_in`.

        `share` accounts for a large response.

        Raises:
            UpstreamError: There is no complete response, or head of a stream, in time.
        """
        own = self._host | self.credentials.headers if signs_in else self._host
        others = (pair for pair in headers if pair[0] not in own)
        lines = [b"%b: %b\r\n" % pair for pair in (*own.items(), *others)]
        if isinstance(body, Upload):
            lines.append(b"content-length: %d\r\n" % body.length)
        elif body or method in {"POST", "PUT", "PATCH"}:
            lines.append(b"content-length: %d\r\n" % len(body))
        start = b"%b %b%b HTTP/1.1\r\n" % (method.encode(), self._base, target)
        began = time.monotonic()
        link = self._take_idle(began) or await self._connect(min(seconds, CONNECT_SECONDS))
        link.set_timeout(began, seconds)
        try:
            head = b"".join((start, *lines, b"\r\n"))
            if isinstance(body, Upload):
                link.start(head, b"", is_stream)
                await link.upload(body)
            else:
                link.start(head, body, is_stream)
            reply = await link.read(share)
        except BaseException:
            link.transport.abort()
            raise
        self.answered_at = time.monotonic()
        if reply.stream is None:
            link.release()
        return reply

    async def check_connection(self) -> None:
        """Connect without sending a request.

        Raises:
            UpstreamError: The server is unreachable, or its certificate is not trusted.
        """
        (await self._connect(CONNECT_SECONDS)).transport.close()

    def close_idle(self, seconds: float = IDLE_SECONDS) -> None:
        """Close the connections that have been idle for this long."""
        while self._idle and time.monotonic() - self._idle[0][0] >= seconds:
            self._idle.popleft()[1].transport.close()

    def _take_idle(self, now: float) -> "_Connection | None":
        while self._idle:
            since, link = self._idle.pop()
            if now - since < IDLE_SECONDS and not link.transport.is_closing():
                return link
            link.transport.close()
        return None

    async def _connect(self, seconds: float) -> "_Connection":
        link = _Connection(self._limit, self._idle)
        try:
            async with asyncio.timeout(seconds):
                await link.open(*self._address, self._tls)
        except ssl.SSLCertVerificationError as error:
            raise UpstreamError(
                f"has an untrusted certificate ({error.verify_message})",
                hint=f"put its CA in the key {AUTHORITY} of the Secret",
                code="UpstreamUnreachable",
            ) from None
        except OSError as error:
            is_refused = isinstance(error, ConnectionError) and error.errno
            cause = os.strerror(error.errno or 0) if is_refused else str(error) or "no response"
            raise UpstreamError(f"is unreachable ({cause})", code="UpstreamUnreachable") from None
        return link


def _build_tls(authority: str) -> ssl.SSLContext:
    try:  # the comments of a bundle need not be ASCII
        known = authority.encode("ascii", "replace").decode() or None
        return accept_legacy_certificates(ssl.create_default_context(cadata=known))
    except ssl.SSLError:
        problem = f"the key {AUTHORITY} of the Secret has no certificate in PEM format"
        raise SettingsError(problem, code="InvalidRelaySecret") from None


class _Connection(asyncio.Protocol):
    """Has one request at a time. httptools calls the methods that begin with `on_`."""

    transport: asyncio.Transport
    _socket: asyncio.Transport
    """Reading pauses here, because a paused TLS transport loses data when the server closes."""

    def __init__(self, limit: int, idle: "deque[tuple[float, _Connection]]") -> None:
        self._loop = asyncio.get_running_loop()
        self.is_reusable = False
        self._limit, self._idle = limit, idle
        self._timer: asyncio.TimerHandle | None = None
        self._began = self._seconds = self._done_at = 0.0
        self._parser = httptools.HttpResponseParser(self)
        self._is_done, self._is_head = True, False
        self._is_stream: IsStream | None = None
        self._is_streaming = self._is_full = False
        self._unsent = 0
        self._error: UpstreamError | None = None
        self._progress: asyncio.Future[None] = self._loop.create_future()
        self._headers: Headers = []
        self._parts: list[bytes] = []
        self._status = self._size = self._granted = self._overhead = 0

    async def open(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        await self._loop.create_connection(lambda: self, host, port)
        if tls:
            secured = await self._loop.start_tls(self._socket, self, tls, server_hostname=host)
            if secured is None:
                raise ConnectionResetError
            self.transport = secured

    def start(self, head: bytes, body: bytes, is_stream: IsStream | None) -> None:
        self._headers, self._parts, self._is_stream = [], [], is_stream
        self._is_done = self.is_reusable = self._is_streaming = False
        self._status = self._size = self._granted = self._overhead = 0
        self._is_head = head.startswith(b"HEAD ")
        if self.transport.is_closing():
            self.connection_lost(None)
        elif len(body) <= MAX_SMALL_BYTES:
            self.transport.write(head + body)
        else:
            self.transport.writelines((head, body))

    async def upload(self, body: Upload) -> None:
        """Send the body, unless the server refuses it first. Each part renews the timeout."""
        self._unsent = body.length
        async for part in body.parts:
            while self._is_full and not self._is_done:
                await self._wait()
            if self._is_done or self.transport.is_closing():
                return
            self.transport.write(part)
            self._unsent, self._began = self._unsent - len(part), time.monotonic()

    async def read(self, share: Share) -> Reply:
        try:
            while not (self._is_done or self._is_streaming):
                await self._wait()
                if self._size - self._granted > MAX_SMALL_BYTES:
                    await self._grant(share)
            if self._is_streaming:
                return Reply(self._status, self._headers, b"", self)
            if self._error:
                raise self._error
            return Reply(self._status, self._headers, b"".join(self._parts))
        finally:
            if not self._is_streaming:
                self._headers, self._parts, self._error = [], [], None

    async def read_part(self) -> bytes:
        """Return what has arrived of a stream, or nothing at its end.

        Raises:
            UpstreamError: The stream broke or timed out.
        """
        while not (self._parts or self._is_done):
            await self._wait()
        if self._error and not self._parts:
            raise self._error
        if self._size > MAX_UNREAD_BYTES and not self._socket.is_closing():
            self._socket.resume_reading()
        part, self._parts, self._size = b"".join(self._parts), [], 0
        return part

    def release(self) -> None:
        """Keep the connection if its response is complete, and otherwise close it."""
        if self.is_reusable and not self._parts:
            self._idle.append((self._done_at, self))
        else:
            self.transport.abort()

    def _wait(self) -> asyncio.Future[None]:
        self._progress = self._loop.create_future()
        return self._progress

    async def _grant(self, share: Share) -> None:
        if not (self._error or self._is_streaming):
            await share.take(self._size - self._granted)
            self._granted = self._size
            if not self._socket.is_closing():
                self._socket.resume_reading()

    def set_timeout(self, began: float, seconds: float) -> None:
        """Keep an earlier timer, which is much cheaper than one for each request."""
        is_sooner = began + seconds < self._began + self._seconds
        self._began, self._seconds = began, seconds
        if self._timer is None or is_sooner:
            self._stop_timer()
            self._timer = self._loop.call_later(
                began + seconds - time.monotonic(), self._check_time
            )

    def _check_time(self) -> None:
        self._timer = None
        if self._is_done:
            return
        if time.monotonic() < self._began + self._seconds:
            self.set_timeout(self._began, self._seconds)
        elif self._is_streaming and self._parts:  # the caller is slow, not the server
            self.set_timeout(time.monotonic(), self._seconds)
        elif self._is_streaming:
            self._fail(f"streamed nothing for {self._seconds:.4g} s", code="UpstreamTimeout")
        else:
            action = "was still streaming its response" if self._status else "had not responded"
            self._fail(f"{action} after {self._seconds:.3g} s", code="UpstreamTimeout")

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = self._socket = cast("asyncio.Transport", transport)

    @override
    def pause_writing(self) -> None:
        self._is_full = True

    @override
    def resume_writing(self) -> None:
        self._is_full = False
        self._wake()

    @override
    def data_received(self, data: bytes) -> None:
        self._overhead += len(data)
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            self._fail("did not respond with valid HTTP/1.1", code="InvalidUpstreamResponse")
        if self._overhead > MAX_HEAD_BYTES:
            self._fail("sent more than 64 KiB of headers", code="ResponseTooLarge")
        if self._is_streaming:
            if self._size > MAX_UNREAD_BYTES and not (self._is_done or self._unsent):
                self._socket.pause_reading()
            self._wake()
        elif self._size - self._granted > MAX_SMALL_BYTES and not self._is_done:
            self._socket.pause_reading()
            self._wake()

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_timer()
        ends_here = {b"content-length", b"transfer-encoding"}.isdisjoint(dict(self._headers))
        if self._status and ends_here and exc is None:
            self._finish()
        self._fail("closed the connection without a complete response", code="UpstreamDisconnected")

    def on_message_begin(self) -> None:
        if self._is_done:  # the next caller must not receive it
            raise ValueError("a response without a request")

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self._status:  # otherwise it is a trailer
            self._headers.append((name.lower(), value.strip()))

    def on_headers_complete(self) -> None:
        if (status := self._parser.get_status_code()) in _STATUSES:
            self._status = status
            if self._is_head:  # the parser would wait for a body
                self._finish()
            elif self._is_stream and status not in WITHOUT_BODY:
                self._is_streaming = self._is_stream(status, self._headers)
        elif status < _STATUSES.start:
            self._headers = []
        else:
            raise ValueError("an unknown status")

    def on_body(self, part: bytes) -> None:
        self._size, self._overhead = self._size + len(part), 0
        if self._size > self._limit:
            self._fail(
                f"sent more than {self._limit} bytes ({BODY_BYTES})", code="ResponseTooLarge"
            )
        elif self._parts and len(self._parts[-1]) < 1 << 10:  # tiny objects would waste memory
            self._parts[-1] += part
        elif not self._is_done:
            self._parts.append(part)

    def on_message_complete(self) -> None:
        if self._status and not self._is_done:
            is_sent = not (self._unsent or self.transport.get_write_buffer_size())
            # After an exception, uvicorn closes the connection without announcing it.
            is_open = self._parser.should_keep_alive() and self._status not in _ERRORS
            self.is_reusable = is_sent and is_open
            self._finish()

    def _fail(self, problem: str, *, code: str) -> None:
        if not self._is_done:
            self._error = UpstreamError(problem, code=code)
            self._finish()
        self.is_reusable = False
        self.transport.abort()

    def _finish(self) -> None:
        self._is_done, self._done_at = True, time.monotonic()
        self._wake()

    def _wake(self) -> None:
        if not self._progress.done():
            self._progress.set_result(None)
