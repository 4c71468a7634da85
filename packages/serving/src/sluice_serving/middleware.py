"""ASGI middleware that validates HTTP requests before either server routes them.

An invalid request must never look like a model failure, because gates count 5xx responses. Client
errors therefore get a 4xx response with a one-line message.
"""

import asyncio
import logging
import os
import re
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import cache, partial
from http import HTTPStatus
from typing import Any, TypeAlias

import orjson

from sluice_serving.admission import (
    ARRIVED_AT,
    MAX_TINY_BYTES,
    QUEUED_SECONDS,
    RECEIVED,
    RECEIVED_AT,
    Run,
    admit,
    read_limit,
)
from sluice_serving.agent_connections import CONNECTIONS
from sluice_serving.errors import OUT_OF_MEMORY, HttpError
from sluice_serving.http_body import (
    MAX_SMALL_BYTES,
    BodyTooLargeError,
    DisconnectedError,
    read_body,
    require_client,
)
from sluice_serving.http_response import (
    App,
    Message,
    Receive,
    ResponseSender,
    Scope,
    Send,
    rewrite_headers,
)
from sluice_serving.limits import check_json_size
from sluice_serving.memory_budget import Share
from sluice_serving.record_batch import RecordBatch
from sluice_serving.request_body import InvalidBodyError, parse_body
from sluice_serving.request_id import FALLBACK_HEADER, MODEL_HEADER, RECORDS_HEADER
from sluice_serving.settings import is_under_seldon_v1
from sluice_serving.text import format_value
from sluice_serving.trace import TraceLog

HEADERS = "sluice.headers"
"""The ASGI scope key of the decoded headers of an inference request."""
BODY = "sluice.body"
"""The ASGI scope key of the parsed request, which avoids parsing it twice."""
_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})
MODEL_PATH = r"/v2/models/(?P<name>[^/]+)(/versions/(?P<version>[^/]+))?"
_INFER_PATH = re.compile(rf"{MODEL_PATH}/(infer|generate)(?P<stream>_stream)?")
_OPENAPI_PATH = re.compile(rf"{MODEL_PATH}(/infer)?/openapi\.json")
"""The gateway adds `/infer`, because the agent of Seldon Core 2.10 rejects all other paths."""
_METADATA_PATH = re.compile(rf"({MODEL_PATH})/infer")
"""A GET returns the model's metadata, whose standard path that agent rejects too."""

FindModel: TypeAlias = Callable[[str, str | None], Awaitable[Any]]
"""Returns the `ServedModel` with a name and version, or None."""
_log = TraceLog(logging.getLogger("mlserver.sluice"))

GATEWAY_ONLY = "SLUICE_GATEWAY_ONLY"
"""Set to 1 if the local gateway is the server's only client."""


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
    sent = reversed(scope["headers"])  # the first of repeated headers wins
    headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in sent}
    if refusal := find_refusal(scope["path"], headers):
        raise HttpError(HTTPStatus.FORBIDDEN, refusal)
    with Share(RECEIVED) as share:
        body = await read_body(receive, headers, read_limit(), share)
        now = time.perf_counter()
        ARRIVED_AT.set(arrived := scope.get(RECEIVED_AT, now))
        QUEUED_SECONDS.set(now - arrived)
        handle = partial(_handle_body, app, scope, headers, sender, find_model)
        caller = _HttpCaller(scope["path"], headers, len(body), receive, sender, find_model)
        await admit(handle, caller, scope["path"], body, headers.get("content-encoding", ""))


@dataclass(slots=True)
class _HttpCaller:
    """A `Caller` whose request can give up its connection to Seldon's agent."""

    path: str
    headers: dict[str, str]
    size: int
    receive: Receive
    sender: ResponseSender
    find_model: FindModel

    @property
    def is_judged(self) -> bool:
        return FALLBACK_HEADER not in self.headers and RECORDS_HEADER not in self.headers

    async def supervise(self, run: Run) -> None:
        if MODEL_HEADER in self.headers and self.is_judged:
            detach = self.sender.detach if self.size <= MAX_SMALL_BYTES else None
            await CONNECTIONS.serve(self.headers, run, detach)
        else:
            await run()

    async def require_client(self) -> None:
        if not self.sender.is_detached:
            await require_client(self.receive)

    async def find_judged_model(self) -> Any:
        found = self.is_judged and not self.sender.has_request and _INFER_PATH.fullmatch(self.path)
        return await self.find_model(found["name"], found["version"]) if found else None


async def _handle_body(
    app: App,
    scope: Scope,
    headers: dict[str, str],
    sender: ResponseSender,
    find_model: FindModel,
    body: bytes,
) -> None:
    asking = _INFER_PATH.fullmatch(scope["path"])
    if asking is None:
        if scope["path"].startswith("/v2/repository/") and len(body) > MAX_SMALL_BYTES:
            raise BodyTooLargeError(MAX_SMALL_BYTES)
        unpacked = scope | {"headers": rewrite_headers(scope["headers"], body, {})}
        await app(unpacked, partial(_replay_body, [body]), sender.send)
        return
    if asking["stream"]:
        raise HttpError(
            HTTPStatus.UNPROCESSABLE_ENTITY, "streaming is not supported; use …/infer instead"
        )
    only_v2 = _accepts_only_v2()
    if RECORDS_HEADER in headers and not only_v2:
        await _score_records(await find_model(asking["name"], asking["version"]), body, sender)
        return
    reader = None
    if len(body) > MAX_TINY_BYTES:  # it saves nothing on a few rows
        service = getattr(await find_model(asking["name"], asking["version"]), "service", None)
        reader = service and service.parser.flat_records
    if len(body) <= MAX_SMALL_BYTES:
        parsed = parse_body(body, headers, reader, only_v2=only_v2)
    else:
        parsed = await asyncio.to_thread(parse_body, body, headers, reader, only_v2=only_v2)
    sender.set_request(parsed.document, parsed.body_format)
    await app(scope | {BODY: parsed, HEADERS: headers}, partial(_replay_body, [b"{"]), sender.send)


async def _score_records(model: Any, body: bytes, sender: ResponseSender) -> None:
    """Respond with 207, which Seldon passes on without a retry, and counts under that code."""
    if model is None:
        raise HttpError(HTTPStatus.NOT_FOUND, "this server has no Sluice model with that name")
    try:
        check_json_size(body)
        batch = RecordBatch(**orjson.loads(body))
    except (TypeError, ValueError) as error:
        line = f"body: is not a batch of records: {format_value(str(error))}"
        raise HttpError(HTTPStatus.BAD_REQUEST, line) from error
    await sender.send_json(HTTPStatus.MULTI_STATUS, await model.score_records(batch))


async def _replay_body(unread: list[bytes]) -> Message:
    if not unread:
        return {"type": "http.disconnect"}
    return {"type": "http.request", "body": unread.pop(), "more_body": False}


def find_refusal(path: str, headers: Mapping[str, str]) -> str:
    """Return why a POST is forbidden, or an empty string if it is allowed.

    Requests from web pages are rejected, because a page can post to any port on the user's machine.
    Browsers send `Origin` with every POST, also after DNS rebinding. The local gateway removes it
    from the requests that it accepts.
    """
    is_from_page, is_repository = "origin" in headers, path.startswith("/v2/repository/")
    if not (is_from_page or is_repository):
        return ""
    if os.environ.get(GATEWAY_ONLY) == "1":
        return "this port accepts only predictions from the gateway; use the port of `sluice up`"
    return "web pages cannot use the model repository API" if is_from_page and is_repository else ""
