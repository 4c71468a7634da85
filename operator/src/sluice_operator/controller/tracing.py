"""Exports one trace for each rollout attempt, if OpenTelemetry is configured."""

import logging
import os
from collections.abc import Callable, Generator
from contextlib import contextmanager

from sluice_core.telemetry.export import find_protocol, flush
from sluice_kube.resources import Object

RunListener = Callable[[Object, Object], None]
"""Receives a RolloutRun before and after a write."""

_log = logging.getLogger(__name__)


def ignore_run(_before: Object, _after: Object) -> None:
    """Do nothing, which is the listener while tracing is disabled."""


@contextmanager
def export_traces(service: str) -> Generator[RunListener]:
    """Yield a listener that queues spans for a background thread, and never raises or waits."""
    protocol = find_protocol("TRACES", os.environ)
    if protocol is None:
        yield ignore_run
        return
    # slow to import
    from opentelemetry.sdk.trace.export import BatchSpanProcessor  # noqa: PLC0415
    from sluice_core.telemetry.otlp import build_resource, create_span_exporter  # noqa: PLC0415

    from sluice_operator.controller.rollout_spans import build_spans  # noqa: PLC0415

    def queue_spans(before: Object, after: Object) -> None:
        try:
            for span in build_spans(before, after, resource):
                processor.on_end(span)
        except Exception:  # noqa: BLE001 - the record is written, and must not be written again
            _log.exception("Unexpected error while tracing a rollout")

    try:
        resource = build_resource(service)
        processor = BatchSpanProcessor(create_span_exporter(protocol))
    except Exception as error:  # noqa: BLE001 - the SDK's errors for bad settings have many types
        _log.error("Not exporting traces: %s; check the OTEL_* variables", error)
    else:
        try:
            yield queue_spans
        finally:
            flush(processor.shutdown)
        return
    yield ignore_run
