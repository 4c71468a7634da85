"""ASGI middleware that validates HTTP requests before MLServer handles them.

An invalid request must never look like a model failure, because gates count 5xx responses. Client
errors therefore get a 4xx response with a one-line message.
"""

import asyncio
import logging
import os
import re
import time
import zlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar
from functools import cache, partial
from http import HTTPStatus
from typing import Any, TypeAlias
from weakref import WeakValueDictionary

import orjson

from sluice_serving.body_limit import BODY_BYTES, read_body_limit
from sluice_serving.caller_guard import find_refusal
from sluice_serving.errors import OUT_OF_MEMORY
from sluice_serving.http_response import JSON, Message, ResponseSender, Send, rewrite_headers
from sluice_serving.record_batch import RecordBatch
from sluice_serving.request_body import InvalidBodyError, RequestBody, parse_body
from sluice_serving.request_id import RECORDS_HEADER
from sluice_serving.settings import is_under_seldon_v1
from sluice_serving.text import format_value
from sluice_serving.trace import TraceLog

ARRIVED_AT = ContextVar[float]("arrived_at")
"""The `time.perf_counter` value at which the current request's body was fully read."""
MAX_SMALL_BYTES = 256 << 10
TURN_SECONDS = 60.0
"""The maximum time that a large request waits for earlier ones, whose model may hang."""
BODY = "sluice.body"
"""The ASGI scope key of the parsed request, which avoids parsing it twice."""
_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})
_MODEL_PATH = r"/v2/models/(?P<name>[^/]+)(/versions/(?P<version>[^/]+))?"
_INFER_PATH = re.compile(rf"{_MODEL_PATH}/(infer|generate)(?P<stream>_stream)?")
_OPENAPI_PATH = re.compile(rf"{_MODEL_PATH}(/infer)?/openapi\.json")
"""The gateway adds `/infer`, because the agent of Seldon Core 2.10 rejects all other paths."""
_METADATA_PATH = re.compile(rf"({_MODEL_PATH})/infer")
"""A GET returns the model's metadata, whose standard path that agent rejects too."""
MAX_MEMBERS = 16
"""The maximum number of gzip members. Each one copies the rest of the body."""
_ENCODINGS = {"gzip": 31, "deflate": 47}
"""The supported content encodings and their zlib `wbits` values."""

Scope: TypeAlias = dict[str, Any]
Receive: TypeAlias = Callable[[], Awaitable[Message]]
App: TypeAlias = Callable[[Scope, Receive, Send], Awaitable[None]]
FindModel: TypeAlias = Callable[[str, str | None], Awaitable[Any]]
"""Returns the model with a name and version, or None."""
_turns = WeakValueDictionary[str, asyncio.Lock]()
_log = TraceLog(logging.getLogger("mlserver.sluice"))


class HttpError(Exception):
    """Ends a request with an HTTP status and a one-line message."""

    def __init__(self, status: HTTPStatus, line: str) -> None:
        super().__init__(line)
        self.status = status


class DisconnectedError(Exception):
    """The client disconnected before the whole request was received."""


async def handle_request(
    app: App, scope: Scope, receive: Receive, send: Send, find_model: FindModel
) -> None:
    """Handle one HTTP request. Other scope types pass through unchanged."""
    if scope["type"] != "http":
        await app(scope, receive, send)
        return
    sender = ResponseSender(send, partial(_find_examples, find_model, scope["path"]))
    try:
        if scope["method"] == "GET" and (path := _OPENAPI_PATH.fullmatch(scope["path"])):
            await sender.send_json(HTTPStatus.OK, await _find_openapi(find_model, path))
        else:
            await _forward_request(app, scope, receive, sender, find_model)
    except DisconnectedError:
        return
    except HttpError as error:
        await sender.send_error(error.status, str(error))
    except InvalidBodyError as error:
        sender.set_request({}, error.body_format)
        await sender.send_error(HTTPStatus.UNPROCESSABLE_ENTITY, str(error))
    except MemoryError as error:
        _log.note(f"{scope['method']} {scope['path']} failed: {OUT_OF_MEMORY}", error)
        await sender.send_error(HTTPStatus.INTERNAL_SERVER_ERROR, OUT_OF_MEMORY)
    except Exception as error:  # noqa: BLE001 - may quote client input, see TraceLog
        _log.note(f"{scope['method']} {scope['path']} failed", error)
        await sender.send_error(
            HTTPStatus.INTERNAL_SERVER_ERROR, "internal error; see the model server's log"
        )


async def _find_examples(find_model: FindModel, path: str) -> Mapping[Any, Any]:
    found = _INFER_PATH.fullmatch(path)
    model = found and await find_model(found["name"], found["version"])
    return {} if _accepts_only_v2() else getattr(model, "examples", {})


async def _find_openapi(find_model: FindModel, path: re.Match[str]) -> Any:
    model = await find_model(path["name"], path["version"])
    document = None if _accepts_only_v2() else getattr(model, "openapi", None)
    if document is None:
        raise HttpError(
            HTTPStatus.NOT_FOUND,
            f"no OpenAPI document for {format_value(path['name'])}; check the name, and that the"
            " model is ready",
        )
    return document


@cache
def _accepts_only_v2() -> bool:
    """Seldon Core 1 is frozen, and its wrapper can read only V2 responses."""
    return is_under_seldon_v1(os.environ)


async def _forward_request(
    app: App, scope: Scope, receive: Receive, sender: ResponseSender, find_model: FindModel
) -> None:
    if scope["method"] not in _METHODS:
        raise HttpError(
            HTTPStatus.METHOD_NOT_ALLOWED, f"method {format_value(scope['method'])} is not allowed"
        )
    if scope["method"] == "GET" and (path := _METADATA_PATH.fullmatch(scope["path"])):
        scope = scope | {"path": path[1]}
    if scope["method"] not in {"POST", "PUT", "PATCH"}:
        await app(scope, receive, sender.send)
        return
    headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
    if refusal := find_refusal(scope["path"], headers):
        raise HttpError(HTTPStatus.FORBIDDEN, refusal)
    body = await _read_body(receive, headers)
    asking = _INFER_PATH.fullmatch(scope["path"])
    if asking is None:
        unpacked = scope | {"headers": rewrite_headers(scope["headers"], body, {})}
        await app(unpacked, _replay_body(body), sender.send)
        return
    if asking["stream"]:
        raise HttpError(
            HTTPStatus.UNPROCESSABLE_ENTITY, "streaming is not supported; use …/infer instead"
        )
    if RECORDS_HEADER in headers and not _accepts_only_v2():
        await _score_records(await find_model(asking["name"], asking["version"]), body, sender)
    else:
        await _parse_and_infer(app, scope, body, headers, sender)


async def _score_records(model: Any, body: bytes, sender: ResponseSender) -> None:
    """Respond with 207, which Seldon passes on without a retry, and counts under that code."""
    if not hasattr(model, "score_records"):
        raise HttpError(HTTPStatus.NOT_FOUND, "this server has no Sluice model with that name")
    try:
        batch = RecordBatch(**orjson.loads(body))
    except (TypeError, ValueError) as error:
        line = f"body: is not a batch of records: {format_value(str(error))}"
        raise HttpError(HTTPStatus.BAD_REQUEST, line) from error
    await sender.send_json(HTTPStatus.MULTI_STATUS, await model.score_records(batch))


async def _parse_and_infer(
    app: App, scope: Scope, body: bytes, headers: Mapping[str, str], sender: ResponseSender
) -> None:
    ARRIVED_AT.set(time.perf_counter())
    asked = scope | {"headers": rewrite_headers(scope["headers"], body, {b"content-type": JSON})}
    parse = partial(parse_body, body, headers, only_v2=_accepts_only_v2())
    if len(body) <= MAX_SMALL_BYTES:
        await _infer(app, asked, parse(), sender)
        return
    async with _take_turn(scope["path"]):
        await _infer(app, asked, await asyncio.to_thread(parse), sender)


async def _infer(app: App, scope: Scope, body: RequestBody, sender: ResponseSender) -> None:
    sender.set_request(body.document, body.body_format)
    await app(scope | {BODY: body}, _replay_body(b"{"), sender.send)


@asynccontextmanager
async def _take_turn(path: str) -> AsyncGenerator[None]:
    """Queue large requests per model. As bytes, they need a sixth of their parsed size."""
    turn, has_turn = _turns.setdefault(path, asyncio.Lock()), False
    with suppress(TimeoutError):
        async with asyncio.timeout(TURN_SECONDS):
            has_turn = await turn.acquire()
    try:
        yield
    finally:
        if has_turn:
            turn.release()


def _replay_body(body: bytes) -> Receive:
    messages = [{"type": "http.request", "body": body, "more_body": False}]

    async def receive() -> Message:
        return messages.pop() if messages else {"type": "http.disconnect"}

    return receive


async def _read_body(receive: Receive, headers: Mapping[str, str]) -> bytes:
    """Read and decompress the body, rejecting it as soon as it exceeds the limit."""
    most = read_body_limit()
    announced = headers.get("content-length", "")
    if announced.isdecimal():
        _check_length(int(announced), most)
    parts, length = [], 0
    while True:
        message = await receive()
        if message["type"] == "http.disconnect":
            raise DisconnectedError
        parts.append(message.get("body", b""))
        length += len(parts[-1])
        _check_length(length, most)
        if not message.get("more_body", False):
            return _decompress(b"".join(parts), headers.get("content-encoding", ""), most)


def _decompress(body: bytes, encoding: str, most: int) -> bytes:
    form = encoding.strip().lower()
    if form in {"", "identity"}:
        return body
    if form not in _ENCODINGS:
        raise HttpError(
            HTTPStatus.UNSUPPORTED_MEDIA_TYPE,
            f"content-encoding is {format_value(encoding)}; send one of {', '.join(_ENCODINGS)},"
            " or none",
        )
    text = bytearray()
    for _ in range(MAX_MEMBERS):
        unpacking = zlib.decompressobj(_ENCODINGS[form])
        try:
            text += unpacking.decompress(body, most - len(text) + 1)
        except zlib.error as error:
            raise HttpError(
                HTTPStatus.BAD_REQUEST, f"body: is not valid {form}: {error}"
            ) from error
        _check_length(len(text), most)
        if not unpacking.eof:
            raise HttpError(HTTPStatus.BAD_REQUEST, f"body: the {form} data is truncated")
        if not (body := unpacking.unused_data).strip(b"\0\r\n"):
            return bytes(text)
    raise HttpError(
        HTTPStatus.BAD_REQUEST,
        f"body: the {form} data has more than {MAX_MEMBERS} members; compress it as one stream",
    )


def _check_length(length: int, most: int) -> None:
    if length > most:
        raise HttpError(
            HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
            f"body: exceeds the limit of {most} bytes; send fewer rows per request, or increase"
            f" {BODY_BYTES}",
        )
