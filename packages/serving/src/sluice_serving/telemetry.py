"""One OpenTelemetry span for each prediction request, which continues the caller's trace.

OpenTelemetry is imported only if the `OTEL_*` variables enable traces.
"""

import atexit
import logging
import os
import threading
from collections.abc import Callable, Mapping
from functools import cache
from http import HTTPStatus
from importlib import import_module
from typing import Any

from sluice_serving.http_response import App, Message, Receive, Scope, Send
from sluice_serving.request_id import is_mirrored
from sluice_serving.served_model import ServedModel

PROTOCOLS = ("http/protobuf", "grpc")
FLUSH_SECONDS = 1.0
"""How long the server waits at shutdown for its last export."""
SPAN_NAME = "predict"

_log = logging.getLogger("mlserver.sluice")


@cache
def find_tracer() -> Any:
    """Return the tracer, or None if traces are off. A wrong setting is only logged."""
    try:
        protocol = find_protocol(os.environ)
        return _create_tracer(protocol) if protocol else None
    except Exception as error:  # noqa: BLE001 - the SDK's errors for bad settings have many types
        _log.error("Not exporting traces: %s; check the OTEL_* variables", error)
        return None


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


def _create_tracer(protocol: str) -> Any:
    from opentelemetry.sdk.resources import SERVICE_NAME, OTELResourceDetector, Resource
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor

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


def start_span(headers: Mapping[str, Any]) -> Any:
    """Start a span that omits exceptions, because their messages can quote a client's input."""
    from opentelemetry import propagate, trace

    return find_tracer().start_as_current_span(
        SPAN_NAME,
        propagate.extract(headers),
        trace.SpanKind.SERVER,
        record_exception=False,
        set_status_on_exception=False,
    )


def set_status(span: Any, status: int) -> None:
    """Record the outcome that an HTTP status stands for."""
    from opentelemetry import trace

    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        span.set_status(trace.StatusCode.ERROR)
    if status >= HTTPStatus.BAD_REQUEST:
        is_rejected = status < HTTPStatus.INTERNAL_SERVER_ERROR
        span.set_attribute("sluice.outcome", "rejected" if is_rejected else "failed")
    else:
        span.set_attribute("sluice.outcome", "ok")


def trace_http(app: App, suffix: str = "/infer") -> App:
    """Wrap an application so that each prediction request has a span, if traces are enabled."""

    async def traced(scope: Scope, receive: Receive, send: Send) -> None:
        if scope.get("method") != "POST" or not scope["path"].endswith(suffix):
            await app(scope, receive, send)
            return

        async def send_traced(message: Message) -> None:
            if message["type"] == "http.response.start":
                span.set_attribute("http.request.method", "POST")
                span.set_attribute("http.response.status_code", int(message["status"]))
                set_status(span, message["status"])
            await send(message)

        headers = {key.decode("latin-1"): one.decode("latin-1") for key, one in scope["headers"]}
        with start_span(headers) as span:
            await app(scope, receive, send_traced)

    return app if find_tracer() is None else traced


def describe_prediction(
    model: ServedModel | None, headers: Mapping[str, Any], request_id: str | None
) -> None:
    """Add the revision to the current span, and the ID if the request succeeded."""
    from opentelemetry import trace

    span = trace.get_current_span()
    if model and model.settings:
        span.set_attribute("sluice.deployment", model.settings.deployment)
        span.set_attribute("sluice.revision", model.settings.revision)
    span.set_attribute("sluice.mirrored", is_mirrored(headers))
    if request_id is not None:
        span.set_attribute("sluice.request_id", str(request_id))
