"""Two patches for seldon-core 1.17, applied once when the component is created.

Over gRPC, the wrapper returns UNKNOWN for every failure and hides the request metadata from the
component. Also, its metrics cover only its own processes, although the model runs in the worker.
"""

from collections.abc import Callable
from typing import Any

from google.protobuf import json_format
from grpc import ServicerContext, StatusCode
from seldon_core.metrics import SeldonMetrics
from seldon_core.proto.prediction_pb2 import SeldonMessage
from seldon_core.wrapper import SeldonModelGRPC

from sluice_serving_v1.errors import AnswerError


def patch_seldon_core(worker_metrics: Callable[[], str]) -> None:
    """Map failures to gRPC's status codes, and add the worker's metrics to the wrapper's."""
    assert hasattr(SeldonModelGRPC, "Predict"), "seldon-core has moved Predict; update this patch"
    SeldonModelGRPC.Predict = predict
    wrapper_metrics = SeldonMetrics.generate_metrics

    def generate_metrics(metrics: SeldonMetrics) -> tuple[str, str]:
        text, kind = wrapper_metrics(metrics)
        return text + worker_metrics(), kind

    SeldonMetrics.generate_metrics = generate_metrics


def predict(servicer: Any, message: Any, context: ServicerContext) -> Any:
    """Handle one gRPC request, for any of the component's services."""
    headers = {str(key): str(value) for key, value in context.invocation_metadata()}
    try:
        answer = servicer.user_model.answer(json_format.MessageToDict(message), headers)
    except AnswerError as error:
        context.abort(StatusCode[error.grpc_status], str(error))
    return json_format.ParseDict(answer, SeldonMessage())
