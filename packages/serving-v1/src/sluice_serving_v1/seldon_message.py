"""Converts a SeldonMessage to a V2 request, and the response back, as plain JSON values.

This only assigns values to columns. The worker validates them against the contract.

Source: Seldon Core v1.17.1, proto/prediction.proto.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from math import isnan
from typing import Any, TypeAlias

from sluice_serving_v1.errors import RejectedRequestError

Message: TypeAlias = dict[str, Any]
Rows: TypeAlias = list[list[Any]]
BYTES = "BYTES"
NAN = "NaN"
"""Protobuf's JSON encoding of NaN, which gRPC clients send for a missing value."""
PROBABILITIES = "probabilities"
"""The V2 output with a column per class, and the tag of a message that requests it."""
_SHOWN = 60
"""The maximum length of a value in an error message."""


def to_v2_request(message: object, datatypes: Mapping[str, str]) -> Message:
    """Convert a SeldonMessage to a V2 request.

    Args:
        message: `data` with `names` and `ndarray` or `tensor`, or `jsonData` with a V2 request.
        datatypes: V2 datatype of each column that the model knows.

    Raises:
        RejectedRequestError: The message is neither of these.
    """
    if not isinstance(message, dict):
        raise RejectedRequestError(
            "The message is not a JSON object; send a SeldonMessage", code="InvalidBody"
        )
    request = _from_json_data(message) if "jsonData" in message else _from_data(message, datatypes)
    meta = _parse_meta(message)
    puid, tags = meta.get("puid"), meta.get("tags")
    if isinstance(tags, dict) and tags.get(PROBABILITIES) is True:
        names = ("prediction", "confidence", "lower", "upper", PROBABILITIES)
        request = {"outputs": [{"name": name} for name in names], **request}
    return {"id": str(puid), **request} if puid else request


def to_seldon_message(request: Message, answer: Message) -> Message:
    """Convert a V2 response to the SeldonMessage that responds to `request`."""
    outputs: list[Message] = answer["outputs"]
    meta = {"puid": answer["id"], "tags": answer.get("parameters") or {}}
    if "jsonData" in request:
        return {"jsonData": answer, "meta": meta}
    columns = dict(column for output in outputs for column in _split_output(output))
    rows = [list(row) for row in zip(*columns.values(), strict=True)]
    return {"data": {"names": list(columns), "ndarray": rows}, "meta": meta}


def _split_output(output: Message) -> Iterator[tuple[str, list[Any]]]:
    """Yield the name and values of each column of a V2 output."""
    if output["name"] != PROBABILITIES:
        yield output["name"], output["data"]
        return
    classes = json.loads(output["parameters"]["classes"])
    for index, name in enumerate(classes):
        yield f"probability_{name}", output["data"][index :: len(classes)]


def _parse_meta(message: Message) -> Message:
    meta = message.get("meta") or {}
    if not isinstance(meta, dict):
        raise RejectedRequestError(
            "meta: is not a JSON object; omit it or send {}", code="InvalidField"
        )
    return meta


def _from_json_data(message: Message) -> Message:
    request = message["jsonData"]
    if not isinstance(request, dict) or not isinstance(request.get("inputs"), list):
        raise RejectedRequestError(
            "jsonData: is not a V2 request; send an object with inputs", code="InvalidField"
        )
    return request


def _from_data(message: Message, datatypes: Mapping[str, str]) -> Message:
    data = message.get("data")
    if not isinstance(data, dict):
        raise RejectedRequestError(
            "data: is missing; send data with names and ndarray, or jsonData with a V2 request",
            code="MissingField",
        )
    rows = _parse_rows(data)
    names = _parse_names(data, datatypes)
    for number, row in enumerate(rows):
        if len(row) != len(names):
            raise RejectedRequestError(
                f"data.ndarray: row {number} has {len(row)} value{'s' * (len(row) != 1)}, but"
                f" data.names has {len(names)}",
                code="LengthMismatch",
            )
    columns = zip(*rows, strict=True)
    return {"inputs": [_build_input(n, c, datatypes) for n, c in zip(names, columns, strict=True)]}


def _parse_names(data: Message, datatypes: Mapping[str, str]) -> list[str]:
    names = data.get("names")
    if not isinstance(names, list) or not names or not all(isinstance(n, str) for n in names):
        raise RejectedRequestError(
            "data.names: is missing; list the column names in the order of the values:"
            f" {', '.join(datatypes)}",
            code="MissingField",
        )
    return names


def _parse_rows(data: Message) -> Rows:
    if "tensor" in data:
        return _parse_tensor(data["tensor"])
    rows = data.get("ndarray")
    if not isinstance(rows, list):
        raise RejectedRequestError(
            "data.ndarray: is missing; send a list of rows", code="MissingField"
        )
    if not rows:
        raise RejectedRequestError("data.ndarray: has no rows; send at least one", code="NoRows")
    for number, row in enumerate(rows):
        if not isinstance(row, list):
            raise RejectedRequestError(
                f"data.ndarray: row {number} is {_format_value(row)}, not a list of values",
                code="NotAList",
            )
    return rows


def _parse_tensor(tensor: object) -> Rows:
    shape = tensor.get("shape") if isinstance(tensor, dict) else None
    values = tensor.get("values") if isinstance(tensor, dict) else None
    fits = (
        isinstance(shape, list)
        and isinstance(values, list)
        and len(shape) == 2  # noqa: PLR2004 - rows and columns
        and all(isinstance(size, int) and size > 0 for size in shape)
        and shape[0] * shape[1] == len(values)
    )
    if not fits:
        raise RejectedRequestError(
            "data.tensor: shape does not match values; send shape [rows, columns] and all values",
            code="ShapeMismatch",
        )
    assert isinstance(values, list)
    assert isinstance(shape, list)
    return [values[start : start + shape[1]] for start in range(0, len(values), shape[1])]


def _build_input(name: str, values: Sequence[Any], datatypes: Mapping[str, str]) -> Message:
    datatype = datatypes.get(name, BYTES)
    if name not in datatypes:
        is_nested = any(isinstance(value, list | dict) for value in values)
        values = [] if is_nested else list(map(_to_segment_text, values))
    elif datatype != BYTES:
        values = [None if _is_nan(value) else value for value in values]
    return {"name": name, "shape": [len(values)], "datatype": datatype, "data": list(values)}


def _to_segment_text(value: object) -> str | None:
    """Convert a value that is not a model input to text, so that it cannot fail the request."""
    if value is None or _is_nan(value):
        return None
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return str(value).encode(errors="replace").decode()


def _is_nan(value: object) -> bool:
    """Return whether the value is NaN, which is a string over gRPC and a float over REST."""
    return value == NAN or (isinstance(value, float) and isnan(value))


def _format_value(value: object) -> str:
    """Format a value for an error message, truncated so that the request is not echoed."""
    text = repr(value[:_SHOWN] if isinstance(value, str) else value)
    return text if len(text) <= _SHOWN else f"{text[:_SHOWN]}…"
