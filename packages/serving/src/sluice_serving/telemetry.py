"""One OpenTelemetry span for each prediction request, which continues the caller's trace.

MLServer's own tracing adds a middleware that disables the fast path, and exports only over gRPC
without TLS. These wrappers are installed only if the `OTEL_*` variables enable traces.
"""

import atexit
import logging
import os
import threading
from collections.abc import Callable, Mapping
from http import HTTPStatus
from importlib import import_module
from typing import Any

from fastapi import FastAPI
from mlserver.errors import MLServerError
from mlserver.handlers.dataplane import DataPlane
from opentelemetry import propagate, trace
from opentelemetry.sdk.resources import SERVICE_NAME, OTELResourceDetector, Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

from sluice_serving.http_response import Message, Send
from sluice_serving.infer_route import find_model
from sluice_serving.middleware import ARRIVED_AT, Receive, Scope
from sluice_serving.model_service import read_headers
from sluice_serving.request_id import is_mirrored

PROTOCOLS = ("http/protobuf", "grpc")
FLUSH_SECONDS = 1.0
"""How long the server waits at shutdown for its last export."""
SPAN_NAME = "predict"

_log = logging.getLogger("mlserver.sluice")


def patch_tracing() -> None:
    """Trace prediction requests if traces are enabled. A wrong setting is only logged."""
    try:
        protocol = find_protocol(os.environ)
        tracer = _create_tracer(protocol) if protocol else None
    except Exception as error:  # noqa: BLE001 - the SDK's errors for bad settings have many types
        _log.error("Not exporting traces: %s; check the OTEL_* variables", error)
        return
    if tracer is not None:
        _patch_http(tracer)
        _patch_inference(tracer)


def find_protocol(environment: Mapping[str, str]) -> str | None:
    """Return the OTLP protocol, or None if traces are not exported. The operator has the same rule.

    Raises:
        ValueError: The protocol is not supported.
    """

    def read(setting: str) -> str:
        names = f"OTEL_EXPORTER_OTLP_TRACES_{setting}", f"OTEL_EXPORTER_OTLP_{setting}"
        return next(filter(None, map(environment.get, names)), "")

    exporters = environment.get("OTEL_TRACES_EXPORTER") or ("otlp" if read("ENDPOINT") else "")
    if "otlp" not in exporters or environment.get("OTEL_SDK_DISABLED", "").lower() == "true":
        return None
    protocol = read("PROTOCOL") or PROTOCOLS[0]
    if protocol not in PROTOCOLS:
        raise ValueError(f"the protocol must be {' or '.join(PROTOCOLS)}, not {protocol}")
    return protocol


def _create_tracer(protocol: str) -> trace.Tracer:
    module = f"opentelemetry.exporter.otlp.proto.{protocol.partition('/')[0]}.trace_exporter"
    resource = Resource.create({SERVICE_NAME: "sluice-model-server"})
    provider = TracerProvider(
        resource=resource.merge(OTELResourceDetector().detect()), shutdown_on_exit=False
    )
    provider.add_span_processor(BatchSpanProcessor(import_module(module).OTLPSpanExporter()))
    _flush_at_exit(provider.shutdown)
    return provider.get_tracer("sluice")


def _flush_at_exit(shut_down: Callable[[], object]) -> None:
    """Limit the wait for an unavailable collector. Python 3.12 cannot start a thread at exit."""
    is_exiting = threading.Event()
    thread = threading.Thread(target=lambda: is_exiting.wait() and shut_down(), daemon=True)
    thread.start()
    atexit.register(thread.join, FLUSH_SECONDS)
    atexit.register(is_exiting.set)  # runs first


def _start_span(tracer: trace.Tracer, headers: Mapping[str, Any]) -> Any:
    """Exceptions are not recorded, because their messages can quote a client's input."""
    return tracer.start_as_current_span(
        SPAN_NAME,
        propagate.extract(headers),
        trace.SpanKind.SERVER,
        record_exception=False,
        set_status_on_exception=False,
    )


def _set_status(span: trace.Span, status: int) -> None:
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        span.set_status(trace.StatusCode.ERROR)
    if status >= HTTPStatus.BAD_REQUEST:
        is_rejected = status < HTTPStatus.INTERNAL_SERVER_ERROR
        span.set_attribute("sluice.outcome", "rejected" if is_rejected else "failed")
    else:
        span.set_attribute("sluice.outcome", "ok")


def _patch_http(tracer: trace.Tracer) -> None:
    original = FastAPI.__call__

    async def call(self: Any, scope: Scope, receive: Receive, send: Send) -> None:
        if scope.get("method") != "POST" or not scope["path"].endswith("/infer"):
            await original(self, scope, receive, send)  # type: ignore[arg-type]
            return

        async def send_traced(message: Message) -> None:
            if message["type"] == "http.response.start":
                span.set_attribute("http.request.method", "POST")
                span.set_attribute("http.response.status_code", int(message["status"]))
                _set_status(span, message["status"])
            await send(message)

        headers = {key.decode("latin-1"): one.decode("latin-1") for key, one in scope["headers"]}
        with _start_span(tracer, headers) as span:
            await original(self, scope, receive, send_traced)  # type: ignore[arg-type]

    FastAPI.__call__ = call  # type: ignore[method-assign, assignment]


def _patch_inference(tracer: trace.Tracer) -> None:
    original = DataPlane.infer

    async def infer_described(self: Any, payload: Any, name: str, version: str | None) -> Any:
        span = trace.get_current_span()
        if not span.is_recording():
            return await original(self, payload, name, version)
        if service := getattr(await find_model(self, name, version), "_service", None):
            span.set_attribute("sluice.deployment", service.settings.deployment)
            span.set_attribute("sluice.revision", service.settings.revision)
        span.set_attribute("sluice.mirrored", is_mirrored(read_headers(payload)))
        response = await original(self, payload, name, version)
        span.set_attribute("sluice.request_id", str(response.id or ""))
        return response

    async def infer(self: Any, payload: Any, name: str, version: str | None = None) -> Any:
        if ARRIVED_AT.get(None) is not None:  # an HTTP request already has its span
            return await infer_described(self, payload, name, version)
        with _start_span(tracer, read_headers(payload)) as span:
            span.set_attribute("rpc.system", "grpc")
            try:
                response = await infer_described(self, payload, name, version)
            except Exception as error:
                _set_status(span, error.status_code if isinstance(error, MLServerError) else 500)
                raise
            _set_status(span, HTTPStatus.OK)
            return response

    DataPlane.infer = infer
