"""Reads OTLP exports with the official protobuf definitions."""

from collections.abc import Generator, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import grpc  # type: ignore[import-untyped]
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2 as metrics
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as traces

from support.servers.receiver import Endpoint, Request

_SERVICES = {"trace.v1.TraceService": "/v1/traces", "metrics.v1.MetricsService": "/v1/metrics"}


def read_attributes(attributes: Iterable[Any]) -> dict[str, Any]:
    """Return OTLP attributes as a dict."""
    return {one.key: getattr(one.value, one.value.WhichOneof("value")) for one in attributes}


def read_traces(collector: Endpoint) -> list[Any]:
    """Return all received `ResourceSpans`."""
    bodies = (one.body for one in collector.accepted if one.path == "/v1/traces")
    exports = map(traces.ExportTraceServiceRequest.FromString, bodies)
    return [one for export in exports for one in export.resource_spans]


def read_spans(collector: Endpoint) -> list[Any]:
    """Return all received spans."""
    scopes = (scope for one in read_traces(collector) for scope in one.scope_spans)
    return [span for scope in scopes for span in scope.spans]


def read_metrics(collector: Endpoint) -> dict[str, Any]:
    """Return the last export of each metric, by name."""
    bodies = (one.body for one in collector.accepted if one.path == "/v1/metrics")
    exports = map(metrics.ExportMetricsServiceRequest.FromString, bodies)
    scopes = (scope for e in exports for one in e.resource_metrics for scope in one.scope_metrics)
    return {metric.name: metric for scope in scopes for metric in scope.metrics}


@contextmanager
def run_grpc_collector() -> Generator[Endpoint]:
    """Run an OTLP/gRPC server, which records exports under their OTLP/HTTP paths."""
    collector = Endpoint()

    def build_handler(service: str, path: str) -> Any:
        def export(body: bytes, context: Any) -> bytes:
            collector.requests.append(Request(path, dict(context.invocation_metadata()), body, 200))
            return b""

        methods = {"Export": grpc.unary_unary_rpc_method_handler(export)}
        name = f"opentelemetry.proto.collector.{service}"
        return grpc.method_handlers_generic_handler(name, methods)

    with ThreadPoolExecutor(1) as pool:
        server = grpc.server(pool, [build_handler(*one) for one in _SERVICES.items()])
        collector.origin = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        try:
            yield collector
        finally:
            server.stop(None).wait()
