"""Starts and stops the exporters. OpenTelemetry is imported only if a signal is enabled.

A wrong setting or an unavailable collector is logged, and never stops or delays the process.
"""

import logging
import os
import threading
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from typing import Literal

from prometheus_client import CollectorRegistry

Signal = Literal["TRACES", "METRICS"]
PROTOCOLS = ("http/protobuf", "grpc")
FLUSH_SECONDS = 1.0
"""How long a process waits at shutdown for its last export."""
DEFAULT_INTERVAL_MS = 60_000
"""Source: OpenTelemetry specification, `OTEL_METRIC_EXPORT_INTERVAL`."""

_log = logging.getLogger(__name__)


def find_protocol(signal: Signal, environment: Mapping[str, str]) -> str | None:
    """Return the OTLP protocol for a signal, or None if the signal is not exported."""

    def read(setting: str) -> str:
        names = f"OTEL_EXPORTER_OTLP_{signal}_{setting}", f"OTEL_EXPORTER_OTLP_{setting}"
        return next(filter(None, map(environment.get, names)), "")

    exporters = environment.get(f"OTEL_{signal}_EXPORTER") or ("otlp" if read("ENDPOINT") else "")
    if "otlp" not in exporters or environment.get("OTEL_SDK_DISABLED", "").lower() == "true":
        return None
    protocol = read("PROTOCOL") or PROTOCOLS[0]
    if protocol not in PROTOCOLS:
        _log.error(
            "Not exporting %s: the protocol %s is not supported; set"
            " OTEL_EXPORTER_OTLP_PROTOCOL to %s",
            *(signal.lower(), protocol, " or ".join(PROTOCOLS)),
        )
        return None
    return protocol


@contextmanager
def export_metrics(registry: CollectorRegistry, service: str) -> Generator[None]:
    """Export a Prometheus registry periodically during the block, and once more at its end."""
    protocol = find_protocol("METRICS", os.environ)
    if protocol is None:
        yield
        return
    stop = threading.Event()
    thread = threading.Thread(
        target=_export_until, args=(stop, registry, service, protocol), name="otlp", daemon=True
    )
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join(FLUSH_SECONDS)


def flush(shut_down: Callable[[], object]) -> None:
    """Shut an exporter down, without waiting for an unavailable collector."""
    thread = threading.Thread(target=shut_down, name="otlp-flush", daemon=True)
    thread.start()
    thread.join(FLUSH_SECONDS)


def _export_until(
    stop: threading.Event, registry: CollectorRegistry, service: str, protocol: str
) -> None:
    from sluice_core.telemetry import otlp, prometheus  # noqa: PLC0415 - slow to import

    try:
        exporter = otlp.create_metric_exporter(protocol)
        converter = prometheus.Converter(otlp.build_resource(service))
    except Exception as error:  # noqa: BLE001 - the SDK's errors for bad settings have many types
        _log.error("Not exporting metrics: %s; check the OTEL_* variables", error)
        return
    interval, is_last = _read_interval_seconds(), False
    while not is_last:
        is_last = stop.wait(interval)
        try:
            exporter.export(converter.convert(registry))
        except Exception:  # noqa: BLE001 - the next export may succeed
            _log.exception("Unexpected error while exporting metrics")
    exporter.shutdown()


def _read_interval_seconds() -> float:
    text = os.environ.get("OTEL_METRIC_EXPORT_INTERVAL") or str(DEFAULT_INTERVAL_MS)
    if text.isdecimal() and int(text) > 0:
        return min(int(text) / 1000, threading.TIMEOUT_MAX)
    _log.warning("Ignoring OTEL_METRIC_EXPORT_INTERVAL, which must be a number of milliseconds")
    return DEFAULT_INTERVAL_MS / 1000
