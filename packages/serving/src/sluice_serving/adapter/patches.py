"""Patches for MLServer 1.7, applied once when the runtime is imported.

MLServer has already built its application by then, so each patch changes a class or a name that is
looked up on every request. Without the patches, MLServer:

- Assigns an ID to every request, so the model cannot distinguish client IDs from generated ones.
- Returns FAILED_PRECONDITION for a rejected gRPC request and logs a traceback. That status implies
  that the server state must change instead of the request.
- Copies the request ID into headers unencoded, which fails for non-Latin characters.
- Returns a client error while a model is starting. Seldon's agent responds to that by loading the
  model, but direct clients need a status that they can retry.
- Keeps metrics for every model name and version that a client requests.
- Fails on malformed parameters and raw contents of a gRPC request.
- Validates each tensor and response, which takes longer than running a compiled model.
- Cancels a gRPC request when the client disconnects, which would count as a model failure.
- Keeps the last value of repeated gRPC metadata, but the gateway routes by the first user.
- Does not know how long a request has waited in its socket.
- Reports itself as live regardless of the state of its models.
"""

import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import cache, partial
from http import HTTPStatus
from typing import Any

from fastapi import FastAPI
from grpc import StatusCode
from mlserver.cloudevents import CloudEventsMiddleware
from mlserver.errors import MLServerError
from mlserver.grpc import converters, servicers
from mlserver.grpc.logging import logger as grpc_logger
from mlserver.grpc.utils import STATUS_CODE_MAPPING
from mlserver.handlers import dataplane
from mlserver.rest import app as rest
from mlserver.types import TensorData
from pydantic import ValidationError
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from sluice_serving import middleware
from sluice_serving.adapter.infer_route import answer_request, find_model, find_served, read_request
from sluice_serving.adapter.shortcut import Shortcut
from sluice_serving.adapter.tracing import patch_tracing
from sluice_serving.admission import ARRIVED_AT
from sluice_serving.asgi.protocol import note_arrival
from sluice_serving.errors import RejectedRequestError, RequestProblem, format_problems
from sluice_serving.http_parser import HttpProtocol
from sluice_serving.http_response import JSON, App, rewrite_headers
from sluice_serving.interpreter import tune_interpreter
from sluice_serving.json_rows import MAX_INPUTS
from sluice_serving.limits import check_values
from sluice_serving.request_id import USER_HEADER, generate_request_id
from sluice_serving.scheduler import has_too_many_abandoned_threads, shield_quietly
from sluice_serving.served_model import ServedModel
from sluice_serving.telemetry import trace_http
from sluice_serving.tensors import InvalidBytesError, count_values, unpack_tensor
from sluice_serving.text import encode_header, format_value
from sluice_serving.trace import TraceLog

_PATCHED = "corrected_by_sluice"
LOADED = set[ServedModel]()
"""The models that share this process."""


def patch_mlserver() -> None:
    """Apply all patches. Repeated calls have no effect."""
    if getattr(FastAPI, _PATCHED, False):
        return
    assert hasattr(dataplane, "generate_uuid"), (
        "MLServer has moved generate_uuid; update this patch"
    )
    dataplane.generate_uuid = generate_request_id
    STATUS_CODE_MAPPING[HTTPStatus.UNPROCESSABLE_ENTITY] = StatusCode.INVALID_ARGUMENT
    STATUS_CODE_MAPPING[HTTPStatus.SERVICE_UNAVAILABLE] = StatusCode.UNAVAILABLE
    STATUS_CODE_MAPPING[HTTPStatus.GATEWAY_TIMEOUT] = StatusCode.DEADLINE_EXCEEDED
    converters.inject_raw = fill_raw_contents
    _patch_grpc_conversion()
    _patch_grpc_metadata()
    rest.Request = _build_request_class(rest.Request)
    _patch_headers()
    _patch_inference()
    _patch_http()
    HttpToolsProtocol.data_received = _receive_data  # type: ignore[method-assign, assignment]
    _patch_route()
    patch_tracing()
    _patch_grpc_cancellation()
    dataplane.DataPlane.live = _is_live
    tune_interpreter()
    grpc_logger.addFilter(_GrpcLogFilter())
    setattr(FastAPI, _PATCHED, True)


def _receive_data(protocol: Any, data: bytes) -> None:
    HttpProtocol.data_received(protocol, data)
    if len(LOADED) == 1:  # otherwise, a request may have waited for another model
        note_arrival(protocol)


async def _is_live(data_plane: Any) -> bool:
    models = await data_plane._model_registry.get_models()  # noqa: SLF001
    is_stuck = any(one and one.is_stuck for one in map(find_served, models))
    return not (is_stuck or has_too_many_abandoned_threads())


def _patch_grpc_cancellation() -> None:
    original = dataplane.DataPlane.infer

    def infer(self: Any, *arguments: Any, **named: Any) -> Any:
        answering = original(self, *arguments, **named)
        is_http = ARRIVED_AT.get(None) is not None
        return answering if is_http else shield_quietly(answering)

    dataplane.DataPlane.infer = infer


def _patch_route() -> None:
    original = rest.APIRoute.handle

    async def handle(self: Any, scope: Any, receive: Any, send: Any) -> None:
        if middleware.BODY in scope and scope["method"] in self.methods:
            data_plane = self.endpoint.__self__._data_plane  # noqa: SLF001
            if (request := await read_request(data_plane, scope)) is not None:
                response = await answer_request(data_plane, scope, request)
                await response(scope, receive, send)
                return
        await original(self, scope, receive, send)

    rest.APIRoute.handle = handle


def _patch_http() -> None:
    original = FastAPI.__call__

    @cache
    def wrap(api: Any) -> App:
        shortcut = Shortcut(api)

        async def app(scope: Any, receive: Any, send: Any) -> None:
            if await shortcut.answer(scope, receive, send):
                return
            if middleware.BODY in scope:
                scope["headers"] = rewrite_headers(scope["headers"], b"{", {b"content-type": JSON})
            await original(api, scope, receive, send)

        async def find(name: str, version: str | None) -> ServedModel | None:
            route = next((one for one in api.routes if one.path.endswith("/infer")), None)
            data_plane = route and route.endpoint.__self__._data_plane  # noqa: SLF001
            return find_served(data_plane and await find_model(data_plane, name, version))

        return trace_http(partial(middleware.handle_request, app, find_model=find))

    async def call(self: Any, scope: Any, receive: Any, send: Any) -> None:
        await wrap(self)(scope, receive, send)

    FastAPI.__call__ = call  # type: ignore[method-assign]


def _build_request_class(original: Any) -> Any:
    class Request(original):  # type: ignore[misc]  # MLServer ships no types
        """A request that reuses the body that the middleware has parsed."""

        async def json(self) -> Any:
            body = self.scope.get(middleware.BODY)
            return await super().json() if body is None else body.document

    return Request


def _patch_grpc_conversion() -> None:
    original = converters.ModelInferRequestConverter.to_types

    def to_types(message: Any) -> Any:
        if max(len(message.inputs), len(message.outputs)) > MAX_INPUTS:
            line = f"body: has too many tensors; send at most {MAX_INPUTS}"
            raise MLServerError(line, HTTPStatus.UNPROCESSABLE_ENTITY)
        for tensor in message.inputs:
            if len(fields := tensor.contents.ListFields()) > 1:  # MLServer would read the first
                names = " and ".join(field.name for field, _ in fields)
                line = (
                    f"{format_value(tensor.name)}: has {names}; send only the field that matches"
                    " its datatype"
                )
                raise MLServerError(line, HTTPStatus.UNPROCESSABLE_ENTITY)
        try:
            check_values(sum(map(_count_grpc_values, message.inputs)))
            return original(message)
        except RejectedRequestError as error:
            raise MLServerError(str(error), HTTPStatus.UNPROCESSABLE_ENTITY) from error
        except ValidationError as error:
            line = format_problems(
                [
                    RequestProblem(field="parameters", text=e["msg"], code="InvalidField")
                    for e in error.errors()
                ]
            )
            raise MLServerError(line, HTTPStatus.UNPROCESSABLE_ENTITY) from error

    converters.ModelInferRequestConverter.to_types = staticmethod(to_types)


def _count_grpc_values(tensor: Any) -> int:
    listed = sum(len(values) for _, values in tensor.contents.ListFields())
    listed += len(tensor.contents.bytes_contents)  # a string counts twice, as in JSON
    return len(tensor.shape) + (listed or count_values(tensor.shape))


def _patch_grpc_metadata() -> None:
    original = servicers.to_headers

    def to_headers(context: Any) -> dict[str, str]:
        headers: dict[str, str] = original(context)
        if USER_HEADER in headers:
            sent = context.invocation_metadata()
            headers[USER_HEADER] = next(value for key, value in sent if key == USER_HEADER)
        return headers

    servicers.to_headers = to_headers


def _patch_headers() -> None:
    original = CloudEventsMiddleware._get_headers  # noqa: SLF001

    def get_headers(self: Any, ce_type: Any, settings: Any, ce_id: str | None) -> dict[str, str]:
        headers: dict[str, str] = original(self, ce_type, settings, encode_header(ce_id or ""))
        return headers

    CloudEventsMiddleware._get_headers = get_headers  # noqa: SLF001


def _patch_inference() -> None:
    original = dataplane.DataPlane._infer_contextmanager  # noqa: SLF001

    @asynccontextmanager
    async def infer_contextmanager(
        self: Any, name: str, version: str | None = None
    ) -> AsyncIterator[Any]:
        served = find_served(await self._model_registry.get_model(name, version))
        if served and served.is_standalone and not served.ready:
            raise MLServerError(f"Model {name} is not ready yet", HTTPStatus.SERVICE_UNAVAILABLE)
        async with original(self, name, version) as model:
            yield model

    dataplane.DataPlane._infer_contextmanager = infer_contextmanager  # noqa: SLF001


def fill_raw_contents(tensors: Sequence[Any], contents: Sequence[bytes]) -> Sequence[Any]:
    """Fill the tensors of a gRPC request from its raw contents.

    Raises:
        MLServerError: The raw contents do not match the tensors.
    """
    empty = [tensor for tensor in tensors if not tensor.data]
    if len(empty) != len(contents):
        raise MLServerError(
            f"raw_input_contents: expected one entry per input without contents ({len(empty)}),"
            f" but got {len(contents)}",
            HTTPStatus.UNPROCESSABLE_ENTITY,
        )
    for tensor, raw in zip(empty, contents, strict=True):
        datatype = str(getattr(tensor.datatype, "value", tensor.datatype))
        try:
            tensor.data = TensorData(unpack_tensor(datatype, tensor.shape, raw))
        except InvalidBytesError as error:
            line = f"{tensor.name}: {error}"
            raise MLServerError(line, HTTPStatus.UNPROCESSABLE_ENTITY) from error
    return tensors


class _GrpcLogFilter(logging.Filter):
    """Suppresses errors that the client has received, and escapes line breaks in the others."""

    def __init__(self) -> None:
        super().__init__()
        self._trace = TraceLog(logging.getLogger("mlserver.sluice"))

    def filter(self, record: logging.LogRecord) -> bool:
        failure = record.exc_info[1] if record.exc_info else None
        if failure is None:
            return True
        if not isinstance(failure, MLServerError):
            self._trace.note(f"gRPC request failed: {type(failure).__name__}", failure)
        return False
