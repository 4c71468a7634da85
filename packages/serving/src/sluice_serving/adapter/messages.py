"""Converts between MLServer's messages and Sluice's."""

from mlserver.types import InferenceRequest, InferenceResponse

from sluice_serving.messages import Output, Request, Response


def to_request(payload: InferenceRequest) -> Request:
    """Return a request with the same inputs, which are not copied."""
    headers = (payload.parameters and payload.parameters.headers) or {}
    return Request(payload.inputs, headers, payload.id, [one.name for one in payload.outputs or ()])


def to_response(answer: InferenceResponse) -> Response:
    """Return the response of a model, which a subclass of `SluiceModel` may have changed."""
    outputs = [
        Output(
            one.name,
            one.shape,
            one.datatype,
            one.data.root,
            one.parameters and one.parameters.model_extra,
        )
        for one in answer.outputs
    ]
    return Response(
        str(answer.id), outputs, answer.parameters.model_extra if answer.parameters else {}
    )
