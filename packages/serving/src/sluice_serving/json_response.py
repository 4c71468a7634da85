"""Builds the response to a plain JSON request from the V2 response."""

from typing import Any

import orjson
from mlserver.types import InferenceResponse, ResponseOutput

from sluice_serving.json_rows import BodyFormat
from sluice_serving.response import PREDICTION, PROBABILITIES

PREDICTIONS = "predictions"
"""The key that the clients of MLflow and KServe V1 read."""


def encode_json_response(response: InferenceResponse, body_format: BodyFormat) -> bytes:
    """Return one value per output for a single record, and one list per output otherwise."""
    document: dict[str, Any] = {}
    for output in response.outputs:
        values = _read_values(output)
        if body_format is BodyFormat.RECORD:
            document[output.name] = values[0]
        else:
            document[PREDICTIONS if output.name == PREDICTION else output.name] = values
        if output.name == PROBABILITIES:
            document["classes"] = orjson.Fragment(output.parameters.classes)
    parameters = response.parameters.model_extra if response.parameters else {}
    return orjson.dumps(document | {"id": str(response.id)} | parameters, default=bytes.decode)


def _read_values(output: ResponseOutput) -> list[Any]:
    values: list[Any] = output.data.root
    if len(output.shape) == 1:
        return values
    width = output.shape[1]
    return [values[start : start + width] for start in range(0, len(values), width)]
