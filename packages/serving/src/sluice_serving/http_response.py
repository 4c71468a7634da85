"""Rewrites HTTP responses: binary outputs on request, and rejections with an example."""

import gzip
from collections.abc import Awaitable, Callable, Mapping, Sequence
from http import HTTPStatus
from typing import Any, TypeAlias

import orjson

from sluice_serving.errors import format_problems
from sluice_serving.json_rows import BodyFormat
from sluice_serving.request_body import JSON_LENGTH_HEADER, Document
from sluice_serving.tensors import BINARY_SIZE, list_field_problems, pack_tensor

Message: TypeAlias = dict[str, Any]
Send: TypeAlias = Callable[[Message], Awaitable[None]]
Scope: TypeAlias = dict[str, Any]
Receive: TypeAlias = Callable[[], Awaitable[Message]]
App: TypeAlias = Callable[[Scope, Receive, Send], Awaitable[None]]
FindExamples: TypeAlias = Callable[[], Awaitable[Mapping[BodyFormat, Any]]]
JSON = b"application/json"
RETRY_SECONDS = b"1"
_UNPROCESSED = frozenset({HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE})


class ResponseSender:
    """Forwards the application's response, converting it if the client needs another format."""

    def __init__(self, send: Send, find_examples: FindExamples) -> None:
        self._send = send
        self._find_examples = find_examples
        self._body_format = BodyFormat.RECORD
        self._document: Document = {}
        self._start: Message | None = None
        self._body = b""
        self._begun = False
        self.is_detached = False
        self.has_request = False

    def set_request(self, document: Document, body_format: BodyFormat) -> None:
        """Remember the request, which may specify binary outputs, and its format."""
        self._document, self._body_format = document, body_format
        self.has_request = True

    async def send(self, message: Message) -> None:
        """Forward an ASGI message. A response that needs conversion is buffered first."""
        if message["type"] == "http.response.start" and self._needs_change(message["status"]):
            self._start = message
        elif self._start is None:
            self._begun = True
            await self._send(_add_retry_after(message))
        else:
            self._body += message.get("body", b"")
            if not message.get("more_body", False):
                await self._finish(self._start)

    async def send_error(self, status: HTTPStatus, line: str) -> None:
        """Send an error response, unless a response has already started."""
        is_rejection = status == HTTPStatus.UNPROCESSABLE_ENTITY
        error = {"error": line}
        await self.send_json(status, await self._add_example(error) if is_rejection else error)

    async def send_json(self, status: HTTPStatus, document: Document) -> None:
        """Send a JSON response, unless a response has already started."""
        if not self._begun:
            start = {"type": "http.response.start", "status": int(status), "headers": []}
            await self._send_whole(
                _add_retry_after(start), orjson.dumps(document), {b"content-type": JSON}
            )

    async def detach(self) -> None:
        """Respond now, and discard the application's response. Seldon does not retry a 429."""
        if not self._begun:
            early = ResponseSender(self._send, self._find_examples)
            self._send, self.is_detached = _discard, True
            await early.send_error(HTTPStatus.TOO_MANY_REQUESTS, "the shadow is busy; try again")

    async def _add_example(self, error: Document) -> Document:
        """Add a valid body in the format that the client used."""
        example = (await self._find_examples()).get(self._body_format)
        return error if example is None else error | {"example": example}

    def _needs_change(self, status: int) -> bool:
        if status == HTTPStatus.OK:
            return _wants_binary(self._document)
        return status == HTTPStatus.UNPROCESSABLE_ENTITY

    async def _finish(self, start: Message) -> None:
        is_packed = (b"content-encoding", b"gzip") in start["headers"]
        text = gzip.decompress(self._body) if is_packed else self._body
        document = orjson.loads(text)
        if start["status"] == HTTPStatus.OK:
            body, head = _encode_binary(document, self._document)
            length = str(head).encode()
            kind = b"application/octet-stream"
            changes = {b"content-type": kind, JSON_LENGTH_HEADER.encode(): length}
            await self._send_whole(start, body, changes)
            return
        if isinstance(document.get("detail"), list):  # FastAPI would echo the request
            document = {"error": format_problems(list_field_problems(document["detail"]))}
        await self._send_whole(start, orjson.dumps(await self._add_example(document)), {})

    async def _send_whole(
        self, start: Message, body: bytes, changes: Mapping[bytes, bytes]
    ) -> None:
        self._begun = True
        await self._send(start | {"headers": rewrite_headers(start["headers"], body, changes)})
        await self._send({"type": "http.response.body", "body": body})


async def _discard(_: Message) -> None:
    pass


def _add_retry_after(message: Message) -> Message:
    """Add a Retry-After header to the response for a request that reached no model."""
    if message.get("status") not in _UNPROCESSED:
        return message
    return message | {"headers": [*message["headers"], (b"retry-after", RETRY_SECONDS)]}


def rewrite_headers(
    headers: Sequence[tuple[bytes, bytes]], body: bytes, changes: Mapping[bytes, bytes]
) -> list[tuple[bytes, bytes]]:
    """Return the headers with `changes` applied, for a complete, uncompressed body."""
    stale = {b"content-encoding", b"content-length", b"transfer-encoding", *changes}
    kept = [(name, value) for name, value in headers if name.lower() not in stale]
    return [*kept, (b"content-length", str(len(body)).encode()), *changes.items()]


def _wants_binary(document: Document) -> bool:
    """Return whether any output is requested as binary data."""
    if "parameters" not in document and "outputs" not in document:
        return False
    return _is_binary_by_default(document) or any(_find_binary_outputs(document).values())


def _is_binary_by_default(document: Document) -> bool:
    return bool((document.get("parameters") or {}).get("binary_data_output"))


def _find_binary_outputs(document: Document) -> dict[str, bool]:
    """Return the per-output binary settings, which override the request's default.

    Source: Open Inference Protocol, binary tensor data extension.
    """
    parameters = {one["name"]: one.get("parameters") or {} for one in document.get("outputs") or ()}
    return {
        name: bool(said["binary_data"])
        for name, said in parameters.items()
        if "binary_data" in said
    }


def _encode_binary(answer: Document, request: Document) -> tuple[bytes, int]:
    """Return the response with binary outputs after the JSON, and the JSON's length."""
    default, said = _is_binary_by_default(request), _find_binary_outputs(request)
    tensors = []
    for output in answer["outputs"]:
        if said.get(output["name"], default):
            raw = pack_tensor(output["datatype"], output.pop("data"))
            output["parameters"] = (output.get("parameters") or {}) | {BINARY_SIZE: len(raw)}
            tensors.append(raw)
    head = orjson.dumps(answer)
    return b"".join([head, *tensors]), len(head)
