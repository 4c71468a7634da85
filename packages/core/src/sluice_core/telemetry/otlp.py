"""Creates the SDK's exporters, which read their endpoint, headers and TLS settings themselves."""

import os
from importlib import import_module

from opentelemetry.sdk.metrics.export import MetricExporter
from opentelemetry.sdk.resources import SERVICE_NAME, OTELResourceDetector, Resource
from opentelemetry.sdk.trace.export import SpanExporter
from opentelemetry.sdk.util.instrumentation import InstrumentationScope

SCOPE = InstrumentationScope("sluice")


def build_resource(service: str) -> Resource:
    """Describe this process. The variables take precedence over the default service name."""
    defaults = {SERVICE_NAME: service, "service.instance.id": f"{os.uname()[1]}-{os.getpid()}"}
    return Resource.create(defaults).merge(OTELResourceDetector().detect())


def create_span_exporter(protocol: str) -> SpanExporter:
    """Create the span exporter for `grpc` or `http/protobuf`."""
    exporter: SpanExporter = import_module(_locate(protocol, "trace")).OTLPSpanExporter()
    return exporter


def create_metric_exporter(protocol: str) -> MetricExporter:
    """Create the metric exporter for `grpc` or `http/protobuf`."""
    exporter: MetricExporter = import_module(_locate(protocol, "metric")).OTLPMetricExporter()
    return exporter


def _locate(protocol: str, signal: str) -> str:
    return f"opentelemetry.exporter.otlp.proto.{protocol.partition('/')[0]}.{signal}_exporter"
