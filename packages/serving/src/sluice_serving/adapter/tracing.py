"""Traces MLServer's inference calls.

Its own tracing adds a middleware that disables the fast path, and exports only over gRPC without
TLS.
"""

from http import HTTPStatus
from typing import Any

from mlserver.errors import MLServerError
from mlserver.handlers.dataplane import DataPlane

from sluice_serving.adapter.infer_route import find_model, find_served
from sluice_serving.adapter.messages import to_request
from sluice_serving.admission import ARRIVED_AT
from sluice_serving.telemetry import describe_prediction, find_tracer, set_status, start_span


def patch_tracing() -> None:
    """Describe each prediction in its span, if traces are enabled."""
    if find_tracer() is None:
        return
    original = DataPlane.infer

    async def infer_described(self: Any, payload: Any, name: str, version: str | None) -> Any:
        model, response = await find_model(self, name, version), None
        try:
            response = await original(self, payload, name, version)
        finally:
            served = find_served(model)
            describe_prediction(
                served, to_request(payload).headers, response.id if response else None
            )
        return response

    async def infer(self: Any, payload: Any, name: str, version: str | None = None) -> Any:
        if ARRIVED_AT.get(None) is not None:  # an HTTP request already has its span
            return await infer_described(self, payload, name, version)
        with start_span(to_request(payload).headers) as span:
            span.set_attribute("rpc.system", "grpc")
            try:
                response = await infer_described(self, payload, name, version)
            except Exception as error:
                set_status(span, error.status_code if isinstance(error, MLServerError) else 500)
                raise
            set_status(span, HTTPStatus.OK)
            return response

    DataPlane.infer = infer
