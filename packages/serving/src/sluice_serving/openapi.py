"""Builds the OpenAPI document of a deployment from the contract of one revision."""

from collections.abc import Mapping, Sequence
from typing import Any, TypeAlias

from sluice_package.contract import Contract
from sluice_package.schema import Column, ColumnType
from sluice_package.views import PackagedViews

from sluice_serving.json_rows import ENVELOPES, BodyFormat
from sluice_serving.request_id import (
    REQUEST_ID_HEADER,
    SUBJECT_COLUMN_HEADER,
    SUBJECT_HEADER,
    USER_HEADER,
)
from sluice_serving.response import PREDICTION, PREDICTIONS, TensorMetadata
from sluice_serving.served_features import UNKNOWN_ENTITY
from sluice_serving.settings import RuntimeSettings

Json: TypeAlias = dict[str, Any]
_STRING = {"type": "string"}
_COLUMN_TYPES = {
    ColumnType.INTEGER: "integer",
    ColumnType.FLOAT: "number",
    ColumnType.STRING: "string",
    ColumnType.BOOLEAN: "boolean",
    ColumnType.TIMESTAMP: "string",
}
_OUTPUT_TYPES = {"INT64": "integer", "FP64": "number", "BYTES": "string", "BOOL": "boolean"}
_LOOKUP_TIME = {
    "type": ["string", "null"],
    "description": "The ISO 8601 timestamp for which features are looked up. Defaults to now.",
}
_HEADERS = {
    REQUEST_ID_HEADER: "The ID that joins the predictions with their labels. Generated if absent.",
    USER_HEADER: "A user key. Requests with the same key go to the same revision in a rollout.",
    SUBJECT_HEADER: "The person that the rows are about, for erasure, if that is not the user.",
    SUBJECT_COLUMN_HEADER: "The name of the input that has each row's subject.",
}


def build_openapi(
    settings: RuntimeSettings,
    contract: Contract,
    outputs: Sequence[TensorMetadata],
    examples: Mapping[BodyFormat, Any],
    views: PackagedViews | None = None,
) -> Json:
    """Return an OpenAPI 3.1 document with the paths that the gateway serves."""
    name = settings.deployment
    requests = _describe_requests(contract.input.columns, views.time if views else None)
    if views is not None:
        mark = TensorMetadata(name=UNKNOWN_ENTITY, datatype="BOOL", shape=[-1])
        outputs = [*outputs, mark]
    operations = {
        f"/v2/models/{name}/infer": _describe_operation(
            "infer",
            "Predict one record, a list of records or V2 tensors",
            (BodyFormat.RECORD, BodyFormat.RECORDS, BodyFormat.V2),
            ("Prediction", "Predictions", "V2Response"),
            examples,
        ),
        f"/v2/models/{name}/invocations": _describe_operation(
            "invocations", "Predict rows in MLflow's formats", ENVELOPES, ("Predictions",), examples
        ),
        f"/v1/models/{name}:predict": _describe_operation(
            "predict",
            "Predict rows in KServe's V1 format",
            (BodyFormat.INSTANCES,),
            ("Predictions",),
            examples,
        ),
    }
    return {
        "openapi": "3.1.0",
        "info": {
            "title": name,
            "version": settings.revision,
            "description": f"Predicts `{contract.target}`.",
        },
        "paths": {path: {"post": operation} for path, operation in operations.items()},
        "security": [{}, {"token": []}],
        "components": {
            "schemas": requests | _describe_responses(outputs),
            "securitySchemes": {
                "token": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "Required if the deployment's `spec.access` requires a token.",
                }
            },
        },
    }


def _describe_operation(
    name: str,
    summary: str,
    formats: Sequence[BodyFormat],
    responses: Sequence[str],
    examples: Mapping[BodyFormat, Any],
) -> Json:
    shown = {str(one): {"value": examples[one]} for one in formats if one in examples}
    return {
        "operationId": name,
        "summary": summary,
        "parameters": [
            {"name": header, "in": "header", "description": text, "schema": _STRING}
            for header, text in _HEADERS.items()
        ],
        "requestBody": {"required": True}
        | _describe_content([_name_schema(one) for one in formats], examples=shown),
        "responses": {
            "200": {"description": "The predictions, in the order of the rows."}
            | _describe_content(responses),
            "422": {"description": "The request is invalid."} | _describe_content(["Error"]),
            "default": {"description": "The request was not served."},
        },
    }


def _describe_content(schemas: Sequence[str], **more: Any) -> Json:
    choices = [_refer_to(name) for name in schemas]
    schema = choices[0] if len(choices) == 1 else {"anyOf": choices}
    return {"content": {"application/json": {"schema": schema, **more}}}


def _describe_requests(columns: Sequence[Column], time: Column | None) -> Json:
    fields = {column.name: _describe_column(column) for column in columns}
    optional = {time.name: _LOOKUP_TIME} if time and time.name not in fields else {}
    records = _array(_refer_to("Record"))
    values = {
        "type": "array",
        "description": "The values of one row, in the order of the record's fields.",
        "prefixItems": list(fields.values()),
        "minItems": len(fields),
        "maxItems": len(fields),
    }
    envelopes = {
        BodyFormat.DATAFRAME_RECORDS: records,
        BodyFormat.DATAFRAME_SPLIT: _object(
            {"columns": _array(_STRING), "data": _array(_array({}))}
        ),
        BodyFormat.INSTANCES: _array({"anyOf": [_refer_to("Record"), values]}),
        BodyFormat.INPUTS: _object(
            {name: _array(one) for name, one in fields.items()},
            **{name: _array(one) for name, one in optional.items()},
        ),
    }
    return {
        "Record": _object(fields, **optional),
        "Records": records,
        **{_name_schema(key): _object({str(key): v}, id=_STRING) for key, v in envelopes.items()},
        "V2": _object({"inputs": _array(_refer_to("Tensor"))}, id=_STRING),
        "Tensor": _object(
            {
                "name": _STRING,
                "shape": _array({"type": "integer"}),
                "datatype": _STRING,
                "data": _array({}),
            }
        ),
    }


def _describe_responses(outputs: Sequence[TensorMetadata]) -> Json:
    """Only the predictions are required, because a default fallback response has no more."""
    others = {one["name"]: {"type": _OUTPUT_TYPES[one["datatype"]]} for one in outputs}
    prediction = others.pop(PREDICTION)
    common = dict.fromkeys(("id", "revision", "digest", "fallback"), _STRING)
    lists = {name: _array(one) for name, one in others.items()}
    return {
        "Prediction": _object({PREDICTION: prediction}, **others, **common),
        "Predictions": _object({PREDICTIONS: _array(prediction)}, **lists, **common),
        "V2Response": _object({"outputs": _array(_refer_to("Tensor"))}, id=_STRING),
        "Error": _object({"error": _STRING}, example={"description": "A valid request body."}),
    }


def _describe_column(column: Column) -> Json:
    kind = _COLUMN_TYPES[column.type]
    schema: Json = {"type": [kind, "null"] if column.nullable else kind}
    if column.type is ColumnType.TIMESTAMP:
        schema["description"] = "An ISO 8601 timestamp, in UTC if it has no time zone."
    elif column.type is ColumnType.STRING and column.categories is not None:
        schema["enum"] = [*column.categories, *[None] * column.nullable]
    bounds = {"minimum": column.minimum, "maximum": column.maximum}
    return schema | {name: value for name, value in bounds.items() if value is not None}


def _name_schema(body_format: BodyFormat) -> str:
    return body_format.title().replace("_", "")


def _refer_to(schema: str) -> Json:
    return {"$ref": f"#/components/schemas/{schema}"}


def _array(items: Json) -> Json:
    return {"type": "array", "items": items}


def _object(required: Json, /, **optional: Json) -> Json:
    return {"type": "object", "required": list(required), "properties": required | optional}


def build_examples(tensors: Sequence[dict[str, Any]]) -> dict[BodyFormat, Any]:
    """Return the same request in every format. `tensors` are the inputs of a one-row request."""
    record = {tensor["name"]: tensor["data"][0] for tensor in tensors}
    split = {"columns": list(record), "data": [list(record.values())]}
    return {
        BodyFormat.RECORD: record,
        BodyFormat.RECORDS: [record],
        BodyFormat.DATAFRAME_RECORDS: {"dataframe_records": [record]},
        BodyFormat.DATAFRAME_SPLIT: {"dataframe_split": split},
        BodyFormat.INSTANCES: {"instances": [record]},
        BodyFormat.INPUTS: {"inputs": {name: [value] for name, value in record.items()}},
        BodyFormat.V2: {"inputs": list(tensors)},
    }
