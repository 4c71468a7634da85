"""Encodes a response in the format of its request."""

from typing import Any

import orjson

from sluice_serving.json_rows import BodyFormat
from sluice_serving.messages import Output, Response
from sluice_serving.response import PREDICTION, PROBABILITIES

PREDICTIONS = "predictions"
"""The key that the clients of MLflow and KServe V1 read."""


def encode_response(response: Response, body_format: BodyFormat, model_name: str) -> bytes:
    """Return V2 tensors, one value per output for a single record, or else one list per output."""
    if body_format is BodyFormat.V2:
        return orjson.dumps(response.to_v2(model_name), default=bytes.decode)
    document: dict[str, Any] = {}
    for output in response.outputs:
        values = _read_values(output)
        if body_format is BodyFormat.RECORD:
            document[output.name] = values[0]
        else:
            document[PREDICTIONS if output.name == PREDICTION else output.name] = values
        if output.name == PROBABILITIES and output.parameters:
            document["classes"] = orjson.Fragment(output.parameters["classes"])
    document["id"] = response.id
    return orjson.dumps(document | response.parameters, default=bytes.decode)


def _read_values(output: Output) -> list[Any]:
    values = output.data
    if len(output.shape) == 1:
        return values
    width = output.shape[1]
    return [values[start : start + width] for start in range(0, len(values), width)]
