"""Forwards the requests below the base path. All other routes are those of a model server."""

import asyncio
import os
import re
import time
from collections.abc import Awaitable
from concurrent.futures import ThreadPoolExecutor
from functools import lru_cache, partial
from http import HTTPStatus
from urllib.parse import unquote_to_bytes

import orjson
from typing_extensions import override

from sluice_serving.admission import MAX_SHARED_BYTES, MAX_TINY_BYTES
from sluice_serving.asgi.app import ModelApp
from sluice_serving.errors import HttpError, RejectedRequestError
from sluice_serving.http_body import (
    MAX_SMALL_BYTES,
    BodyTooLargeError,
    DisconnectedError,
    read_body,
)
from sluice_serving.http_response import JSON, Receive, Scope, Send
from sluice_serving.interpreter import release_memory
from sluice_serving.memory_budget import MemoryBudget, Share
from sluice_serving.metrics import Outcome
from sluice_serving.middleware import GATEWAY_ONLY, find_refusal
from sluice_serving.model_service import check_request_id
from sluice_serving.relay.links import LINK_HEADERS
from sluice_serving.relay.model import REJECTIONS, RESPONSES, RelayedModel
from sluice_serving.relay.service import RelayService
from sluice_serving.relay.streams import (
    SILENCE_SECONDS,
    Caller,
    JudgedTransfer,
    Transfer,
    is_streamed,
)
from sluice_serving.relay.upstream import (
    SUCCESSES,
    WITHOUT_BODY,
    Headers,
    Reply,
    Upload,
    UpstreamError,
)
from sluice_serving.request_id import (
    MIRROR_HEADER,
    REQUEST_ID_HEADER,
    RequestIdentity,
    identify_request,
)
from sluice_serving.telemetry import describe_prediction
from sluice_serving.text import encode_header

STATUS_HEADER = b"x-sluice-status"
"""The server's status in a response that gates must count as failed. The gateway restores it."""
PROBLEM_HEADER = b"x-sluice-problem"
ID_HEADER = b"x-sluice-request-id"
SERVER_ID_HEADER = b"x-sluice-server-id"
"""The server's own `x-request-id`, which the gateway returns instead of the request's."""
STREAM_HEADER = b"x-sluice-stream"
"""Makes the local gateway look for error events in a response."""
TIMED_HEADER = b"x-sluice-timed"
"""Makes the local gateway record the time until a response begins, for the named revision."""
ROOT_HEADER = "x-sluice-root"
"""Set by the gateway if the caller's base URL has no path."""
COPY_GRACE_SECONDS = 0.25
"""A mirrored stream has no caller to end it. It is left this long after the timeout."""
COPY_WAIT_SECONDS = 1.0
"""How long a mirrored body waits for memory. Meanwhile, Envoy holds up the user's request."""
_OWN = (b"x-sluice-", b"x-envoy-", b"x-seldon-", b"seldon-")
_HOP_BY_HOP = frozenset(
    b"connection keep-alive proxy-authenticate proxy-authorization proxy-connection te trailer"
    b" transfer-encoding upgrade http2-settings expect content-length".split()
)
"""Source: RFC 9110, section 7.6.1. The relay itself handles the last two."""
_READ = frozenset({b"content-length", b"origin", b"x-request-id"})
_READING, _REFUSED = {"GET", "HEAD", "OPTIONS"}, {"TRACE", "TRACK", "CONNECT"}
_PARENT = re.compile(rb"[/\\]\.\.([/\\;?#\s\0]|$)")
_TEMPLATE = "/v2/models/{model_name}/server"
_REQUESTS = MemoryBudget(64 << 20, HTTPStatus.SERVICE_UNAVAILABLE)


class RelayApp(ModelApp):
    """An ASGI application. Its owner loads and unloads the model."""

    _model: RelayedModel

    def __init__(self, model: RelayedModel, server_name: str) -> None:
        super().__init__(model, server_name)
        self._request = model.server.request
        self.prediction_path = model.base_path + self._request.path
        self._base, self._path = model.base_path.encode(), self._request.path.encode()
        self._writable = tuple(f"{one.rstrip('/')}/".encode() for one in self._request.other_paths)
        self._reads_body = model.server.reads_body
        self._is_local = os.environ.get(GATEWAY_ONLY) == "1"
        self._parsing = ThreadPoolExecutor(1, "parser")
        """Parses one large body at a time, because that takes many times its size in memory."""

    @override
    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        before, base, path = scope["raw_path"].partition(self._base)
        if before == b"/v2/health/upstream":
            relay = self._model.relay
            is_up = self._model.ready and relay and not relay.problems.waiting
            await _send_reply(send, Reply(200 if is_up else 503, [], b""), is_head=False)
            return
        if before or not base or path[:1] not in b"/":
            await super().__call__(scope, receive, send)
            return
        with Share(_REQUESTS) as received, Share(RESPONSES) as returned:
            try:
                reply = await self._answer(
                    Caller(scope, receive, send), path or b"/", received, returned
                )
            except DisconnectedError:
                return
            except RejectedRequestError as error:
                reply = _build_error(HTTPStatus.UNPROCESSABLE_ENTITY, str(error))
            except HttpError as error:
                reply = _build_error(error.status, str(error))
            except UpstreamError as error:
                reply = _describe_failure(error)
            if isinstance(reply, Reply):
                await _send_reply(send, reply, is_head=scope["method"] == "HEAD")
                return
        await reply  # a stream must not hold the memory that other requests wait for

    @override
    async def export_metrics(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._model.backlog.flush()
        await super().export_metrics(scope, receive, send)

    async def _answer(
        self, caller: Caller, path: bytes, received: Share, returned: Share
    ) -> Reply | Awaitable[None]:
        """Return a complete response, or the work that sends a streamed one."""
        model, scope = self._model, caller.scope
        if (relay := model.relay) is None:
            raise HttpError(HTTPStatus.SERVICE_UNAVAILABLE, f"Model {model.name} is not ready yet")
        own = {
            name.decode(): value.decode("latin-1")
            for name, value in reversed(scope["headers"])
            if name in _READ or name.startswith(b"x-sluice-")
        }
        if refusal := find_refusal("", own):
            raise HttpError(HTTPStatus.FORBIDDEN, refusal)
        headers = _keep_end_to_end(scope["headers"])
        received.wait_seconds = returned.wait_seconds = self._request.timeout_seconds
        if MIRROR_HEADER in own:
            _remove_gateway_address(headers)
            received.wait_seconds = COPY_WAIT_SECONDS
        if origin := own.get("x-sluice-origin"):
            headers.append((b"origin", origin.encode("latin-1")))
        query = scope["query_string"] and b"?" + scope["query_string"]
        if scope["method"] != self._request.method or path != self._path:
            self._check_other_path(scope["method"], path)
            length = int(own.get("content-length", 0))
            sent = (
                Upload(length, caller.read_parts())
                if length > MAX_SMALL_BYTES
                else await read_body(caller.receive, own, relay.limit, received)
            )
            return await self._pass_through(caller, own, path + query, headers, sent, returned)
        try:
            body = await read_body(caller.receive, own, relay.limit, received)
        except HttpError as error:
            if error.status == HTTPStatus.SERVICE_UNAVAILABLE:
                problem = "has too many large requests in progress"
                relay.problems.count_failure(UpstreamError(problem, code="UpstreamBacklog"))
                relay.count(Outcome.FAILED, 0)
            raise
        return await self._predict(caller, relay, own, query, headers, body, returned)

    async def _pass_through(
        self,
        caller: Caller,
        own: dict[str, str],
        target: bytes,
        headers: Headers,
        body: bytes | Upload,
        share: Share,
    ) -> Reply | Awaitable[None]:
        upstream, method = self._model.upstream, caller.scope["method"]
        seconds = self._request.timeout_seconds
        send = partial(upstream.send, signs_in=self._model.signs_in(own))
        sending = send(method, target, headers, body, seconds, share, lambda *_: True)
        sent: Reply = await (sending if isinstance(body, Upload) else caller.attend(sending))
        reply = Reply(sent.status, _keep_end_to_end(sent.headers), sent.body, sent.stream)
        if reply.status not in WITHOUT_BODY:
            reply.headers.extend(one for one in sent.headers if one[0] == b"content-length")
        if server_id := dict(reply.headers).get(b"x-request-id"):
            reply.headers.append((SERVER_ID_HEADER, server_id))
        self._model.links.adapt(reply.headers, self._get_prefix(own), target, is_prediction=False)
        if reply.stream is None:
            return reply
        reply.stream.set_timeout(time.monotonic(), SILENCE_SECONDS)
        return Transfer(reply, caller).send()

    def _get_prefix(self, own: dict[str, str]) -> bytes:
        return b"" if ROOT_HEADER in own else self._base

    def _check_other_path(self, method: str, path: bytes) -> None:
        """Also reject the spellings of `..` that a server or its proxies may decode."""
        if _PARENT.search(unquote_to_bytes(unquote_to_bytes(unquote_to_bytes(path)))):
            raise HttpError(HTTPStatus.BAD_REQUEST, "the path must not contain `..`")
        is_writable = method not in _REFUSED and (path + b"/").startswith(self._writable)
        if method not in _READING and not is_writable:
            raise HttpError(
                HTTPStatus.METHOD_NOT_ALLOWED,
                f"this path is read-only; POST to {self._request.path}, or list the path in"
                " spec.model.request.otherPaths",
            )

    async def _predict(
        self,
        caller: Caller,
        relay: RelayService,
        own: dict[str, str],
        query: bytes,
        headers: Headers,
        body: bytes,
        share: Share,
    ) -> Reply | Awaitable[None]:
        identity = identify_request(None, own)
        check_request_id(identity.request_id, REQUEST_ID_HEADER)
        began = self._metrics.begin_request("POST")
        try:
            reply, failure = await self._forward(relay, identity, own, query, headers, body, share)
        except BaseException:
            self._count(relay, identity, HTTPStatus.INTERNAL_SERVER_ERROR.value, None, began)
            raise
        if relay.is_judged_on_feedback:
            await self._await_feedback(relay, identity, headers, body, reply)
        if self._is_traced:
            describe_prediction(self._model, own, None if failure else identity.request_id)
        request_id = encode_header(identity.request_id).encode()
        if not LINK_HEADERS.isdisjoint(named := dict(reply.headers)):
            prefix, target = self._get_prefix(own), self._model.server_path
            self._model.links.adapt(reply.headers, prefix, target, is_prediction=True)
        if b"x-request-id" not in named:
            reply.headers.append((b"x-request-id", request_id))
        elif b"/" in self._writable:  # callers of older drafts read the ID for labels from it
            reply.headers.append((SERVER_ID_HEADER, named[b"x-request-id"]))
        reply.headers.append((ID_HEADER, request_id))
        if reply.stream:
            small = body if len(body) <= MAX_SMALL_BYTES else b""
            return self._stream(caller, relay, identity, small, reply, began)
        self._count(relay, identity, reply.status, failure, began)
        return reply

    async def _await_feedback(
        self,
        relay: RelayService,
        identity: RequestIdentity,
        headers: Headers,
        body: bytes,
        reply: Reply,
    ) -> None:
        """Record a request however it ends, because users also rate failures."""
        if not reply.stream:
            await self._read_id(relay, identity, dict(headers), body)
        self._model.backlog.add(partial(relay.record_request, identity))
        if self._is_local and self._model.settings and not identity.fallback:
            reply.headers.append((TIMED_HEADER, self._model.settings.revision.encode()))

    async def _read_id(
        self, relay: RelayService, identity: RequestIdentity, named: dict[bytes, bytes], body: bytes
    ) -> None:
        if self._request.id:
            loop = asyncio.get_running_loop()
            found = await loop.run_in_executor(self._parsing, relay.find_id, body, named)
            identity.request_id = found or identity.request_id

    async def _stream(
        self,
        caller: Caller,
        relay: RelayService,
        identity: RequestIdentity,
        body: bytes,
        reply: Reply,
        began: float,
    ) -> None:
        """Send a stream, and count it with the time until its first part."""
        if self._is_local:
            reply.headers.append((STREAM_HEADER, b"1"))
        transfer = JudgedTransfer(
            reply, caller, is_copy=identity.mirrored, is_timed=relay.is_judged_on_feedback
        )
        left = began + self._request.timeout_seconds + COPY_GRACE_SECONDS - time.perf_counter()
        try:
            await transfer.send(left if identity.mirrored else None)
        finally:
            failure = transfer.failure
            status = failure.status if failure else reply.status
            self._count(relay, identity, status, failure, began, transfer.first_at)
        end = "failed" if failure else "complete" if transfer.is_complete else "abandoned"
        relay.problems.count_stream(end)
        if end == "complete" and transfer.body and not relay.is_judged_on_feedback:
            whole = Reply(reply.status, reply.headers, bytes(transfer.body))
            await self._record(relay, identity, dict(caller.scope["headers"]), body, whole)

    def _count(
        self,
        relay: RelayService,
        identity: RequestIdentity,
        status: int,
        failure: UpstreamError | None,
        began: float,
        answered: float | None = None,
    ) -> None:
        self._metrics.end_request("POST", _TEMPLATE, status, began)
        seconds = (answered or time.perf_counter()) - began
        self._model.backlog.add(
            lambda: relay.count(None if identity.fallback else _find_outcome(status), seconds)
        )
        if failure and not identity.fallback:
            relay.problems.count_failure(failure)

    async def _forward(
        self,
        relay: RelayService,
        identity: RequestIdentity,
        own: dict[str, str],
        query: bytes,
        headers: Headers,
        body: bytes,
        share: Share,
    ) -> tuple[Reply, UpstreamError | None]:
        """Return the relay's response, and why it has no recorded predictions."""
        model, named = self._model, dict(headers)
        if b"accept-encoding" in named:
            headers = [(k, _keep_readable(v) if k == b"accept-encoding" else v) for k, v in headers]
        try:
            seconds, target = self._find_timeout(identity), model.server_path + query
            reply = await model.upstream.send(
                self._request.method,
                target,
                headers,
                body,
                seconds,
                share,
                partial(is_streamed, query, body, reads_body=self._reads_body),
                signs_in=model.signs_in(own),
            )
        except UpstreamError as error:
            return _describe_failure(error), error.with_traceback(None)
        reply.headers = _keep_end_to_end(reply.headers)
        if reply.stream:
            relay.identity.note_version(dict(reply.headers), None)
            await self._read_id(relay, identity, named, body)
            return reply, None
        if reply.status in SUCCESSES:
            failure = await self._record(relay, identity, named, body, reply)
        else:
            failure = model.describe_status(reply.status, signs_in=model.signs_in(own))
        if not failure or failure.code == "UpstreamRejected" or reply.status >= REJECTIONS.stop:
            return reply, failure
        marks = [(STATUS_HEADER, b"%d" % reply.status), (PROBLEM_HEADER, failure.code.encode())]
        return Reply(failure.status, reply.headers + marks, reply.body), failure

    def _find_timeout(self, identity: RequestIdentity) -> float:
        if identity.deadline is None:
            return self._request.timeout_seconds
        if (left := identity.deadline - time.time()) <= 0:
            raise UpstreamError(
                "was not called within spec.fallback.timeout", code="UpstreamTimeout"
            )
        return min(left, self._request.timeout_seconds)

    async def _record(
        self,
        relay: RelayService,
        identity: RequestIdentity,
        headers: dict[bytes, bytes],
        body: bytes,
        reply: Reply,
    ) -> UpstreamError | None:
        if relay.is_judged_on_feedback:
            return relay.find_error(reply)
        if (size := len(body) + len(reply.body)) <= MAX_SMALL_BYTES:
            is_tiny = size <= MAX_TINY_BYTES and b"content-encoding" not in headers
            most = min(MAX_SMALL_BYTES, relay.limit)
            try:
                return self._read(relay, identity, headers, body, reply, most, is_tiny=is_tiny)
            except BodyTooLargeError:
                pass
        loop = asyncio.get_running_loop()
        read = partial(self._read, relay, identity, headers, body, reply, relay.limit)
        failure = await loop.run_in_executor(self._parsing, read)
        if size > MAX_SHARED_BYTES:
            loop.call_soon(release_memory)
        return failure

    def _read(
        self,
        relay: RelayService,
        identity: RequestIdentity,
        headers: dict[bytes, bytes],
        body: bytes,
        reply: Reply,
        most: int,
        *,
        is_tiny: bool = False,
    ) -> UpstreamError | None:
        try:
            task = relay.read(identity, headers, body, reply, most)
        except UpstreamError as error:  # its traceback would keep the parsed bodies in memory
            return self._model.hide_credentials(UpstreamError(str(error), code=error.code), reply)
        if is_tiny:
            self._model.backlog.add(task)
        else:
            task()
        return None


def _keep_end_to_end(headers: Headers) -> Headers:
    dropped = _HOP_BY_HOP
    for name, value in headers:
        if name == b"connection":
            dropped = dropped.union(value.lower().replace(b",", b" ").split())
    return [one for one in headers if one[0] not in dropped and not one[0].startswith(_OWN)]


def _remove_gateway_address(headers: Headers) -> None:
    """Envoy adds its address only to a mirrored copy, but both servers need the same request."""
    for place, (name, value) in enumerate(headers):
        if name == b"x-forwarded-for":
            others = value.rpartition(b",")[0]
            headers[place : place + 1] = [(name, others)] if others else []
            return


@lru_cache(maxsize=16)
def _keep_readable(encodings: bytes) -> bytes:
    """Remove encodings such as Brotli, in which a healthy server's response would be unreadable."""
    known = (b"gzip", b"deflate", b"identity")
    kept = (one for one in encodings.split(b",") if one.strip().lower().startswith(known))
    return b",".join(kept).strip() or b"identity"


def _find_outcome(status: int) -> Outcome:
    if status in SUCCESSES:
        return Outcome.OK
    return Outcome.REJECTED if status in REJECTIONS else Outcome.FAILED


def _build_error(status: int, line: str) -> Reply:
    return Reply(int(status), [(b"content-type", JSON)], orjson.dumps({"error": line}))


def _describe_failure(error: UpstreamError) -> Reply:
    reply = _build_error(error.status, f"the model's server {error.problem}")
    reply.headers.append((PROBLEM_HEADER, error.code.encode()))
    return reply


async def _send_reply(send: Send, reply: Reply, *, is_head: bool) -> None:
    """Send a large body in parts, so that it stays in its budget until the client has read it."""
    status, headers, body = reply.status, reply.headers, reply.body
    if not is_head and status not in WITHOUT_BODY:
        headers.append((b"content-length", b"%d" % len(body)))
    await send({"type": "http.response.start", "status": status, "headers": headers})
    if len(body) <= MAX_SMALL_BYTES:
        await send({"type": "http.response.body", "body": body})
        return
    for end in range(MAX_SMALL_BYTES, len(body) + MAX_SMALL_BYTES, MAX_SMALL_BYTES):
        part = body[end - MAX_SMALL_BYTES : end]
        await send({"type": "http.response.body", "body": part, "more_body": end < len(body)})
