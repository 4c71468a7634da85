"""Builds V2 responses from predictions."""

import json
from collections.abc import Sequence
from typing import Any

from mlserver.types import (
    Datatype,
    InferenceResponse,
    MetadataTensor,
    Parameters,
    RequestOutput,
    ResponseOutput,
)
from sluice_package.contract import Contract
from sluice_package.predictor import BasePredictor, Predictions
from sluice_package.schema import Column, ColumnType

PREDICTION = "prediction"
CONFIDENCE = "confidence"
LOWER = "lower"
UPPER = "upper"
PROBABILITIES = "probabilities"
_DATATYPES = {
    ColumnType.INTEGER: Datatype.INT64,
    ColumnType.FLOAT: Datatype.FP64,
    ColumnType.STRING: Datatype.BYTES,
    ColumnType.BOOLEAN: Datatype.BOOL,
    ColumnType.TIMESTAMP: Datatype.BYTES,
}


def build_response(
    predicted: Predictions,
    model_name: str,
    datatype: str,
    requested: Sequence[RequestOutput] | None = None,
) -> InferenceResponse:
    """Build a response with `prediction` and any `confidence`, `lower` and `upper` outputs.

    `probabilities` is added if it is requested and the model provides it.
    """
    predictions = predicted.predictions
    if datatype == "BYTES":
        predictions = [str(value).encode() for value in predictions]
    outputs = [build_output(PREDICTION, datatype, predictions)]
    further = {CONFIDENCE: predicted.confidences, LOWER: predicted.lower, UPPER: predicted.upper}
    outputs += [build_output(n, "FP64", v) for n, v in further.items() if v is not None]
    is_requested = any(output.name == PROBABILITIES for output in requested or ())
    if is_requested and predicted.probabilities is not None:
        outputs.append(
            ResponseOutput(
                name=PROBABILITIES,
                shape=list(predicted.probabilities.shape),
                datatype="FP64",
                # The protocol allows only scalar parameters.
                parameters=build_parameters(classes=json.dumps(predicted.classes)),
                data=predicted.probabilities.ravel().tolist(),
            )
        )
    return InferenceResponse(model_name=model_name, outputs=outputs)


def build_output(name: str, datatype: str, values: list[Any]) -> ResponseOutput:
    """Build an output tensor with one value per row."""
    return ResponseOutput(name=name, shape=[len(values)], datatype=datatype, data=values)


def describe_inputs(contract: Contract) -> list[MetadataTensor]:
    """Return the input metadata for `GET /v2/models/<name>`."""
    return [
        MetadataTensor(name=column.name, datatype=_DATATYPES[column.type], shape=[-1])
        for column in contract.input.columns
    ]


def describe_lookup(columns: Sequence[Column], time: Column | None) -> dict[str, str]:
    """Return the metadata parameters that name the looked-up inputs and the time field."""
    datatypes = {column.name: _DATATYPES[column.type].value for column in columns}
    return {"looked_up": json.dumps(datatypes), "time_input": time.name if time else ""}


def describe_outputs(predictor: BasePredictor) -> list[MetadataTensor]:
    """Return the output metadata for `GET /v2/models/<name>`."""
    further = [CONFIDENCE] if predictor.has_confidence else []
    further += [LOWER, UPPER] if predictor.has_interval else []
    return [
        MetadataTensor(name=PREDICTION, datatype=Datatype(predictor.datatype), shape=[-1]),
        *(MetadataTensor(name=name, datatype=Datatype.FP64, shape=[-1]) for name in further),
    ]


def build_parameters(**values: str) -> Parameters:
    """Build response parameters, omitting empty values."""
    return Parameters(**{name: value for name, value in values.items() if value})
