"""Converts records to the Open Inference Protocol (V2), and its responses to predictions."""

import json
import math
from collections.abc import Iterable, Mapping, Sequence
from datetime import date
from decimal import Decimal
from typing import Any, Final

from sluice_client.errors import InvalidInputError
from sluice_client.results import Prediction

Record = Mapping[Any, Any]
PROBABILITIES: Final = "probabilities"
_ALL_OUTPUTS: Final = ("prediction", "confidence", "lower", "upper", PROBABILITIES)
_MISSING_TYPES: Final = frozenset({"NoneType", "NAType", "NaTType"})
"""The names of the types of missing values. The client cannot import pandas to compare them."""


def to_json_value(value: Any, name: str = "value") -> Any:
    """Convert a Python, NumPy or pandas scalar to a JSON value. A missing value becomes None.

    Raises:
        InvalidInputError: The value is infinite, or is not a scalar.
    """
    if type(value).__name__ == "datetime64":
        value = value.astype("datetime64[us]")  # `item` would return nanoseconds as an integer
    if getattr(value, "ndim", None) == 0:
        value = value.item()
    if type(value).__name__ in _MISSING_TYPES:
        return None
    if isinstance(value, str | int):
        return value
    if isinstance(value, date):
        return value.isoformat()
    if not isinstance(value, float | Decimal):
        raise InvalidInputError(
            f"{name}: cannot send a value of type {type(value).__name__}",
            hint="use a number, a string, a Boolean, a date or None",
            code="InvalidValue",
        )
    if math.isinf(value):
        raise InvalidInputError(
            f"{name}: {value} is not finite", hint="use None for a missing value", code="NotFinite"
        )
    return None if math.isnan(value) else float(value)


def infer_datatype(values: Iterable[Any]) -> str | None:
    """Return the datatype of JSON values, or None if all of them are missing."""
    present = [value for value in values if value is not None]
    for kind, datatype in ((bool, "BOOL"), (int, "INT64"), (int | float, "FP64")):
        if present and all(isinstance(value, kind) for value in present):
            return datatype
    return "BYTES" if present else None


def build_tensor(name: str, datatype: str, values: list[Any]) -> dict[str, Any]:
    """Return an input tensor with one JSON value per row."""
    return {"name": name, "shape": [len(values)], "datatype": datatype, "data": values}


def build_inputs(record: Record, datatypes: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return a single-value tensor for each field that has a datatype."""
    return [
        build_tensor(name, datatype, [to_json_value(record[name], name)])
        for name, datatype in datatypes.items()
    ]


def build_request(inputs: list[dict[str, Any]], *, probabilities: bool) -> dict[str, Any]:
    """Return the body of an inference request."""
    outputs = {"outputs": [{"name": name} for name in _ALL_OUTPUTS]} if probabilities else {}
    return {"inputs": inputs, **outputs}


def build_columns(records: Sequence[Record]) -> dict[str, list[Any]]:
    """Return the JSON values of each field.

    Raises:
        InvalidInputError: There are no records, their fields differ, or a value is invalid.
    """
    if not records:
        raise InvalidInputError("there are no records", hint="send at least one", code="NoRows")
    for row, record in enumerate(records):
        _require_record(record)
        if different := sorted(map(str, record.keys() ^ records[0].keys())):
            raise InvalidInputError(
                f"records 0 and {row} differ in the fields {', '.join(different)}",
                hint="give all records the same fields, and use None for a missing value",
                code="MissingField",
            )
    return {
        str(name): [to_json_value(record[name], str(name)) for record in records]
        for name in records[0]
    }


def has_nested_fields(record: object) -> bool:
    """Return whether a record has a dict or a list among its values."""
    return isinstance(record, Mapping) and not {dict, list}.isdisjoint(map(type, record.values()))


def flatten_record(record: Record, inputs: Sequence[str], prefix: str = "") -> dict[Any, Any]:
    """Replace each dict or list that holds inputs of the model with fields such as `a.b`."""
    _require_record(record)
    flat: dict[Any, Any] = {}
    for key, value in record.items():
        name, is_nested = f"{prefix}{key}", isinstance(value, dict | list)
        inner = (
            [one for one in inputs if one.startswith(f"{name}.")]
            if is_nested or value is None
            else []
        )
        if inner and is_nested:
            items = value if isinstance(value, dict) else dict(enumerate(value))
            flat |= flatten_record(items, inner, f"{name}.")
        elif inner and name not in inputs:
            flat = dict.fromkeys(inner) | flat
        elif not (prefix and is_nested):
            flat[name] = value
    return flat


def _require_record(record: object) -> None:
    if not isinstance(record, Mapping):
        raise InvalidInputError(
            f"a record must be a dict of field names and values, not {type(record).__name__}",
            hint='use `predict_many` for a list, and `to_dict("records")` to convert a DataFrame',
            code="NotARecord",
        )


def read_predictions(
    document: Mapping[str, Any], rows: int, request_id: str, fallback: str
) -> list[Prediction]:
    """Return the prediction for each row of a response.

    Raises:
        LookupError, TypeError, ValueError, AttributeError: The response is not valid.
    """
    if document.get("id") not in {None, request_id}:
        raise ValueError("the response belongs to another request")
    columns = {output["name"]: _read_output(output, rows) for output in document["outputs"]}
    main = "prediction" if "prediction" in columns else document["outputs"][0]["name"]
    parameters = document.get("parameters") or {}
    return [
        Prediction(
            prediction=columns[main][row],
            confidence=columns["confidence"][row] if "confidence" in columns else None,
            request_id=request_id,
            row=row,
            revision=str(parameters.get("revision", "")),
            fallback=fallback,
            outputs={name: values[row] for name, values in columns.items()},
            parameters=parameters,
        )
        for row in range(rows)
    ]


def _read_output(output: Mapping[str, Any], rows: int) -> list[Any]:
    """Return one value per row. Probabilities are keyed by class."""
    values: list[Any] = output["data"]
    width, rest = divmod(len(values), rows)
    if rest or not width:
        raise ValueError("the number of values does not match the number of rows")
    classes = (output.get("parameters") or {}).get("classes")
    if width == 1 and not classes:
        return values
    parts = [values[start : start + width] for start in range(0, len(values), width)]
    if not classes:
        return parts
    names = json.loads(classes)
    return [dict(zip(names, part, strict=True)) for part in parts]
