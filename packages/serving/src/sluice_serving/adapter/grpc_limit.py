"""Limits the size of gRPC messages, and the memory that concurrent inference calls use.

gRPC reveals the length of a message only after receiving all of it, and cannot pause a read. Only a
few calls therefore read at a time, while flow control holds back the others. A large message that
has no room to wait in is rejected, because keeping its place would block small ones.
"""

import asyncio
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from types import SimpleNamespace
from typing import Any

from grpc import StatusCode, aio, stream_stream_rpc_method_handler, stream_unary_rpc_method_handler
from mlserver.grpc import server as grpc_server
from mlserver.grpc.dataplane_pb2 import ModelReadyRequest

from sluice_serving.adapter.infer_route import find_model, find_served
from sluice_serving.admission import ARRIVED_AT, RECEIVED, Run, admit
from sluice_serving.errors import HttpError, RejectedRequestError
from sluice_serving.grpc_size import check_message_size, reject_malformed
from sluice_serving.http_body import MAX_SMALL_BYTES, DisconnectedError
from sluice_serving.limits import read_body_limit
from sluice_serving.memory_budget import WAIT_SECONDS, MemoryBudget, Share
from sluice_serving.request_id import FALLBACK_HEADER
from sluice_serving.scheduler import shield_quietly

_INFER = "/inference.GRPCInferenceService/ModelInfer"
_STREAM = "/inference.GRPCInferenceService/ModelStreamInfer"
_READERS = MemoryBudget(2, HTTPStatus.TOO_MANY_REQUESTS)
"""In calls. One more can read for `_LAST_READER_SECONDS`, so slow uploads cannot block the rest."""
_LAST_READER_SECONDS = 2.0
_GRACE_SECONDS = (0.025,) * 4
"""Separate waits, so that a blocked event loop uses up only one."""
_STATUS_CODES = {
    HTTPStatus.TOO_MANY_REQUESTS: StatusCode.RESOURCE_EXHAUSTED,
    HTTPStatus.SERVICE_UNAVAILABLE: StatusCode.UNAVAILABLE,
}


def limit_grpc_messages() -> None:
    """Apply the limits. Seldon's ServerConfig would allow a gigabyte per message.

    Call this before MLServer creates its gRPC server, which happens before any model is loaded.
    """
    original = grpc_server.GRPCServer._create_server  # noqa: SLF001

    def create_server(self: Any) -> Any:
        grpc_server.aio = SimpleNamespace(server=partial(_build_server, self._data_plane))
        return original(self)

    grpc_server.GRPCServer._create_server = create_server  # noqa: SLF001


def _build_server(data_plane: Any, pool: Any, interceptors: list[Any], options: list[Any]) -> Any:
    limits = {
        "grpc.max_receive_message_length": read_body_limit(),
        "grpc.http2.bdp_probe": 0,  # probing lets each unread call buffer megabytes
        "grpc.http2.lookahead_bytes": MAX_SMALL_BYTES,
    }
    return aio.server(
        pool,
        interceptors=[_MemoryInterceptor(data_plane), *interceptors],
        options=[*(dict(options) | limits).items()],
    )


class _MemoryInterceptor(aio.ServerInterceptor):  # type: ignore[misc]  # gRPC ships no types
    """Reads and decodes the message itself. MLServer's interceptors still see a unary call."""

    def __init__(self, data_plane: Any) -> None:
        self._data_plane = data_plane

    async def intercept_service(self, continuation: Any, details: Any) -> Any:
        if details.method == _STREAM:
            return stream_stream_rpc_method_handler(_reject_stream)
        handler = await continuation(details)
        if details.method != _INFER:
            return handler
        serve = _Call(self._data_plane, handler).serve
        return stream_unary_rpc_method_handler(serve, None, handler.response_serializer)


async def _reject_stream(_: object, context: Any) -> None:
    """Reject the call without reading a message, which no budget would cover."""
    await context.abort(
        StatusCode.INVALID_ARGUMENT, "streaming is not supported; use ModelInfer instead"
    )


class _Call:
    """One inference call, as a `Caller`. It waits in the same queues as an HTTP request."""

    def __init__(self, data_plane: Any, handler: Any) -> None:
        self._data_plane = data_plane
        self._handler = handler
        self._context: Any = None
        self._model = "", ""
        self._has_ended = False

    async def serve(self, _: object, context: Any) -> Any:
        self._context = context
        try:
            # the model continues after a cancellation, so its memory must remain reserved
            return await shield_quietly(self._infer(await _read_message(context)))
        except (HttpError, RejectedRequestError) as error:
            code, line = _describe_error(error)
            traceback.clear_frames(error.__traceback__)  # reference cycles would keep the message
        finally:
            self._has_ended = True
        return await context.abort(code, line)

    async def _infer(self, message: bytes) -> Any:
        response, token = None, ARRIVED_AT.set(time.perf_counter())

        async def handle(body: bytes) -> None:
            nonlocal response
            ARRIVED_AT.reset(token)  # it would mark the request as HTTP
            if len(body) > MAX_SMALL_BYTES:
                await asyncio.to_thread(check_message_size, body)
            request = _decode(self._handler.request_deserializer, body)
            try:
                response = await self._handler.unary_unary(request, self._context)
            except aio.BaseError as error:  # the call has ended, and gRPC keeps this error
                error.__traceback__ = error.__context__ = None

        with Share(RECEIVED) as share, suppress(DisconnectedError):
            await _reserve(share, len(message))
            self._model = _read_model(message)
            await admit(handle, self, f"/v2/models/{self._model[0]}/infer", message)
        return response

    async def supervise(self, run: Run) -> None:
        await run()

    async def require_client(self) -> None:
        if self._has_ended:
            raise DisconnectedError

    async def find_judged_model(self) -> Any:
        if FALLBACK_HEADER in dict(self._context.invocation_metadata()):
            return None
        return find_served(await find_model(self._data_plane, *self._model))


def _describe_error(error: Exception) -> tuple[StatusCode, str]:
    if isinstance(error, HttpError):
        return _STATUS_CODES[error.status], str(error)
    return StatusCode.INVALID_ARGUMENT, str(error)


def _decode(parse: Callable[[bytes], Any], message: bytes) -> Any:
    try:
        return parse(message)
    except MemoryError:
        raise
    except Exception as error:  # protobuf's DecodeError, which MLServer does not export
        raise reject_malformed() from error


async def _read_message(context: Any) -> bytes:
    """Return the serialized request.

    Raises:
        HttpError: Too many calls are waiting, or the message did not arrive in time.
    """
    started = time.monotonic()
    with Share(_READERS) as share:
        await share.take(1)
        limit = _LAST_READER_SECONDS if _READERS.overdraft.locked() else WAIT_SECONDS
        reading = asyncio.ensure_future(context.read())  # ends with the call at the latest
        reading.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
        for seconds in (started + limit - time.monotonic(), *_GRACE_SECONDS):
            if (await asyncio.wait([reading], timeout=seconds))[0]:
                break
    if not reading.done():
        line = "the message did not arrive in time; send fewer requests at once, or try again later"
        raise HttpError(HTTPStatus.TOO_MANY_REQUESTS, line)
    if not isinstance(message := reading.result(), bytes):
        raise asyncio.CancelledError  # the client left, or the message was too large
    return message


async def _reserve(share: Share, size: int) -> None:
    """Add a large message to the received bytes. It is already in memory, so it cannot wait."""
    if size <= MAX_SMALL_BYTES:
        return
    if size > RECEIVED.free and RECEIVED.overdraft.locked():
        line = "too many large requests are waiting; try again later"
        raise HttpError(HTTPStatus.TOO_MANY_REQUESTS, line)
    await share.take(size)


def _read_model(message: bytes) -> tuple[str, str]:
    """Return the model's name and version without decoding the tensors."""
    model = _decode(ModelReadyRequest.FromString, message)  # has the same first two fields
    return model.name, model.version
