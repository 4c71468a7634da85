"""Passes a response to its caller as it arrives, and reports how it ended."""

import asyncio
import re
import time
from collections.abc import AsyncIterator, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from typing_extensions import override

from sluice_serving.asgi.protocol import TRANSPORT
from sluice_serving.http_body import MAX_SMALL_BYTES, DisconnectedError, receive_in_time
from sluice_serving.http_response import Receive, Scope, Send
from sluice_serving.relay.upstream import SUCCESSES, Headers, Reply, UpstreamError

SILENCE_SECONDS = 3500.0
"""The longest pause within a stream. The gateway allows an hour."""
FLUSH_SECONDS = 0.05
"""Envoy drops the data that it reads together with a break."""
_EVENTS = b"text/event-stream"
_SEQUENCE = re.compile(rb"nd-?json|json-?l|json-seq|stream\+json|eventstream|x-mixed|^audio/")
_ASKS_FOR_STREAM = re.compile(rb'\bstream(ing)?"?\s*[:=]\s*"?([Tt]rue|1)\b')
_ERROR_EVENT = re.compile(
    rb"\n(event: ?(error|response\.failed)[\r\n]"
    rb'|(data: ?)?\{ ?("error": ?("[^"]|\{ ?"|true)|"type": ?"error"))'
)
"""The gateway's `server.lua` has the same rules, for callers that leave before the mark."""
_OVERLAP = 32
_LAST_CHUNK, _FAILURE_MARK = b"0\r\n\r\n", b"stream failed\r\n"
"""Envoy has counted the status already. It counts the mark as a protocol error of this revision,
which the gates of local mode read. No caller receives the mark."""


def is_streamed(
    query: bytes, body: bytes, status: int, headers: Headers, *, reads_body: bool
) -> bool:
    """Return whether the response to a prediction request is a stream, instead of one document.

    Unless the relay reads a value from the body, only JSON is worth waiting for.
    """
    named = dict(headers)
    kind = named.get(b"content-type", b"").lower()
    if status not in SUCCESSES or (b"content-length" in named and not kind.startswith(_EVENTS)):
        return False
    if kind.startswith(_EVENTS) or _SEQUENCE.search(kind) or not (reads_body or b"json" in kind):
        return True
    return any(b"stream" in one and _ASKS_FOR_STREAM.search(one) for one in (query, body))


@dataclass(slots=True)
class Caller:
    """The ASGI interface of one request."""

    scope: Scope
    receive: Receive
    send: Send

    async def read_parts(self) -> AsyncIterator[bytes]:
        """Yield the request's body."""
        while (message := await receive_in_time(self.receive))["type"] != "http.disconnect":
            yield message.get("body", b"")
            if not message.get("more_body"):
                return
        raise DisconnectedError

    async def attend(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Return the result of the work. It must not read the request's body.

        Raises:
            DisconnectedError: The caller has left, so the work was cancelled.
        """
        working, leaving = asyncio.create_task(work), asyncio.create_task(self._wait_until_gone())
        try:
            await asyncio.wait((working, leaving), return_when=asyncio.FIRST_COMPLETED)
            if not working.done():
                raise DisconnectedError
            return working.result()
        finally:
            working.cancel()
            leaving.cancel()

    async def hang_up(self, last: bytes = b"") -> None:
        """Close the connection after these raw bytes, for which ASGI has no message."""
        await asyncio.sleep(FLUSH_SECONDS)
        if not (transport := self.scope["state"][TRANSPORT]).is_closing():
            transport.write(last)
            transport.close()
        await self._wait_until_gone()

    async def _wait_until_gone(self) -> None:
        while (await self.receive())["type"] != "http.disconnect":
            pass


class Transfer:
    """A streamed response on its way to the caller."""

    def __init__(self, reply: Reply, caller: Caller) -> None:
        assert reply.stream is not None
        self._reply, self._stream, self._caller = reply, reply.stream, caller
        self.failure: UpstreamError | None = None
        self.is_complete = self._has_begun = self._waits_for_part = False

    async def send(self, seconds: float | None = None) -> None:
        """End the response as the server does, unless the caller leaves or the time is up first."""
        try:
            if not self._waits_for_part:
                await self._begin()
            with suppress(DisconnectedError, TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._caller.attend(self._pass_parts())
        except UpstreamError as error:
            self.failure = error.with_traceback(None)
        finally:
            self._stream.release()
        await self._begin()
        if self.failure:
            await self._caller.hang_up(self._mark_failure())
        else:
            await self._caller.send({"type": "http.response.body"})

    async def _begin(self) -> None:
        if not self._has_begun:
            self._has_begun = True
            head = {"status": self._reply.status, "headers": self._reply.headers}
            await self._caller.send({"type": "http.response.start", **head})

    async def _pass_parts(self) -> None:
        while part := await self._stream.read_part():
            self._stream.set_timeout(time.monotonic(), SILENCE_SECONDS)
            await self._pass_part(part)
        self.is_complete = True

    async def _pass_part(self, part: bytes) -> None:
        await self._begin()
        await self._caller.send({"type": "http.response.body", "body": part, "more_body": True})

    def _mark_failure(self) -> bytes:
        return b""


class JudgedTransfer(Transfer):
    """The streamed response to a prediction request, which gates count."""

    def __init__(self, reply: Reply, caller: Caller, *, is_copy: bool, is_timed: bool) -> None:
        """With `is_timed`, the head waits for the first part, as the gateway times the head."""
        super().__init__(reply, caller)
        self._waits_for_part = is_timed
        reply.headers.append((b"connection", b"close"))  # no later response may follow the mark
        self._is_copy, self._tail = is_copy, b"\n"
        self.first_at: float | None = None
        has_events = dict(reply.headers).get(b"content-type", b"").startswith(_EVENTS)
        self.body = None if has_events else bytearray()
        """The parts so far, while they can still be one small document with predictions."""

    @override
    async def _pass_part(self, part: bytes) -> None:
        self.first_at = self.first_at or time.perf_counter()
        text = self._tail + part
        if not self.failure and _ERROR_EVENT.search(text):
            self.failure = UpstreamError("sent an error within a stream", code="UpstreamFailed")
        self._tail = text[-_OVERLAP:]
        if self.body is not None and len(self.body) + len(part) <= MAX_SMALL_BYTES:
            self.body += part
        else:
            self.body = None
        if not self._is_copy:
            await super()._pass_part(part)

    @override
    def _mark_failure(self) -> bytes:
        return _LAST_CHUNK * self.is_complete + _FAILURE_MARK
