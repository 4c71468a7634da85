"""Builds a response in the format of its request, and the metadata of a model."""

import json
from collections.abc import Sequence
from typing import Any, TypedDict

import orjson
from sluice_package.contract import Contract
from sluice_package.predictor import BasePredictor, Predictions
from sluice_package.schema import Column, ColumnType

from sluice_serving.json_rows import BodyFormat
from sluice_serving.messages import Output, Response

PREDICTION = "prediction"
CONFIDENCE = "confidence"
LOWER = "lower"
UPPER = "upper"
PROBABILITIES = "probabilities"
_DATATYPES = {
    ColumnType.INTEGER: "INT64",
    ColumnType.FLOAT: "FP64",
    ColumnType.STRING: "BYTES",
    ColumnType.BOOLEAN: "BOOL",
    ColumnType.TIMESTAMP: "BYTES",
}

PREDICTIONS = "predictions"
"""The key that the clients of MLflow and KServe V1 read."""


class TensorMetadata(TypedDict):
    """An input or output in the V2 metadata."""

    name: str
    datatype: str
    shape: list[int]


def build_outputs(
    predicted: Predictions, datatype: str, requested: Sequence[str] = ()
) -> list[Output]:
    """Build `prediction` and any `confidence`, `lower` and `upper` outputs.

    `probabilities` is added if it is requested and the model provides it.
    """
    predictions = predicted.predictions
    if datatype == "BYTES":
        predictions = [str(value).encode() for value in predictions]
    outputs = [build_output(PREDICTION, datatype, predictions)]
    if predicted.confidences is not None:
        outputs.append(build_output(CONFIDENCE, "FP64", predicted.confidences))
    if predicted.lower is not None:
        outputs.append(build_output(LOWER, "FP64", predicted.lower))
    if predicted.upper is not None:
        outputs.append(build_output(UPPER, "FP64", predicted.upper))
    if PROBABILITIES in requested and predicted.probabilities is not None:
        outputs.append(
            Output(
                name=PROBABILITIES,
                shape=list(predicted.probabilities.shape),
                datatype="FP64",
                # The protocol allows only scalar parameters.
                parameters=build_parameters(classes=json.dumps(predicted.classes)),
                data=predicted.probabilities.ravel().tolist(),
            )
        )
    return outputs


def build_output(name: str, datatype: str, values: list[Any]) -> Output:
    """Build an output tensor with one value per row."""
    return Output(name, [len(values)], datatype, values)


def describe_inputs(contract: Contract) -> list[TensorMetadata]:
    """Return the input metadata for `GET /v2/models/<name>`."""
    return [
        TensorMetadata(name=column.name, datatype=_DATATYPES[column.type], shape=[-1])
        for column in contract.input.columns
    ]


def describe_lookup(columns: Sequence[Column], time: Column | None) -> dict[str, str]:
    """Return the metadata parameters that name the looked-up inputs and the time field."""
    datatypes = {column.name: _DATATYPES[column.type] for column in columns}
    return {"looked_up": json.dumps(datatypes), "time_input": time.name if time else ""}


def describe_outputs(predictor: BasePredictor) -> list[TensorMetadata]:
    """Return the output metadata for `GET /v2/models/<name>`."""
    further = [CONFIDENCE] if predictor.has_confidence else []
    further += [LOWER, UPPER] if predictor.has_interval else []
    return [
        TensorMetadata(name=PREDICTION, datatype=predictor.datatype, shape=[-1]),
        *(TensorMetadata(name=name, datatype="FP64", shape=[-1]) for name in further),
    ]


def build_parameters(**values: str) -> dict[str, str]:
    """Build response parameters, omitting empty values."""
    return {name: value for name, value in values.items() if value}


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
