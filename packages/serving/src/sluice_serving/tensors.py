"""Reads the tensors of a V2 request, in JSON or in the binary encoding.

The binary encoding is used after the JSON of a V2 request and in gRPC raw contents. Elements are
little-endian, in row-major order and without padding. Each BYTES element has a four-byte length
prefix.

Source: Open Inference Protocol, binary tensor data extension.
"""

import math
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from operator import itemgetter
from typing import Any

import numpy as np
from pydantic import BaseModel, ValidationError

from sluice_serving.errors import MAX_PROBLEMS, RejectedRequestError, RequestProblem
from sluice_serving.text import format_value

BINARY_SIZE = "binary_data_size"
"""The tensor parameter that gives the size of its binary data after the JSON."""

_TYPES = {
    "BOOL": np.dtype("?"),
    "UINT8": np.dtype("u1"),
    "UINT16": np.dtype("<u2"),
    "UINT32": np.dtype("<u4"),
    "UINT64": np.dtype("<u8"),
    "INT8": np.dtype("i1"),
    "INT16": np.dtype("<i2"),
    "INT32": np.dtype("<i4"),
    "INT64": np.dtype("<i8"),
    "FP16": np.dtype("<f2"),
    "FP32": np.dtype("<f4"),
    "FP64": np.dtype("<f8"),
}
MAX_DIMENSIONS = 8
_TEXT = "BYTES"
DATATYPES = (*_TYPES, _TEXT)
_LENGTH = struct.Struct("<I")

_DATATYPES = frozenset(DATATYPES)
_FIELDS = tuple(map(itemgetter, ("name", "shape", "datatype", "data")))
_FIRST = itemgetter(0)


@dataclass(slots=True)
class PlainTensor:
    """One input. Not frozen, for speed."""

    name: str
    shape: list[int]
    datatype: str
    data: Any


class PlainTensors:
    """Inputs that `validate_v2` would neither reject nor change.

    Parallel lists avoid a Python loop over hundreds of inputs.
    """

    __slots__ = ("data", "datatypes", "names", "rows", "shapes")

    def __init__(
        self, names: list[str], shapes: list[list[int]], datatypes: list[str], data: list[Any]
    ) -> None:
        self.names, self.shapes, self.datatypes, self.data = names, shapes, datatypes, data
        self.rows = self._count_rows()
        """The row count if all inputs are flat lists that match one shape, otherwise 0."""

    def __iter__(self) -> Iterator[PlainTensor]:
        """Iterate over the individual tensors, which is slow."""
        return map(PlainTensor, self.names, self.shapes, self.datatypes, self.data)

    def __len__(self) -> int:
        """Return the number of inputs."""
        return len(self.names)

    def _count_rows(self) -> int:
        if set(map(type, self.data)) != {list}:
            return 0
        rows, shape = len(self.data[0]), self.shapes[0]
        if not rows or set(map(len, self.data)) != {rows} or shape not in ([rows], [rows, 1]):
            return 0
        is_flat = list not in set(map(type, map(_FIRST, self.data)))
        return rows if is_flat and self.shapes.count(shape) == len(self.shapes) else 0


def read_plain_tensors(inputs: list[Any], *, has_binary_data: bool) -> PlainTensors | None:
    """Return the inputs as plain tensors, or None if they need full validation.

    `has_binary_data` means that binary data has already been decoded into the tensors.
    """
    try:
        names, shapes, datatypes, data = (list(map(field, inputs)) for field in _FIELDS)
        are_plain = (
            set(map(type, names)) <= {str}
            and _DATATYPES.issuperset(datatypes)
            and set(map(len, shapes)) <= {1, 2}
            and set(map(type, chain.from_iterable(shapes))) <= {int}
        )
    except (TypeError, KeyError):
        return None
    parameters = [one["parameters"] for one in inputs if "parameters" in one]
    if are_plain and all(_are_plain(one, filled=has_binary_data) for one in parameters):
        return PlainTensors(names, shapes, datatypes, data)
    return None


def _are_plain(parameters: Any, *, filled: bool) -> bool:
    return parameters is None or (
        isinstance(parameters, dict)
        and isinstance(parameters.get("content_type", ""), str)
        and "headers" not in parameters
        and (filled or BINARY_SIZE not in parameters)
    )


class InvalidBytesError(Exception):
    """The bytes do not match the tensor's shape and datatype."""


def count_values(shape: Sequence[Any]) -> int:
    """Return the number of values in a shape, or 0 if `unpack_tensor` rejects it."""
    return math.prod(shape) if _is_valid(shape) else 0


def _is_valid(shape: Sequence[Any]) -> bool:
    return len(shape) <= MAX_DIMENSIONS and all(type(one) is int and one >= 0 for one in shape)


def unpack_tensor(datatype: str, shape: Sequence[int], raw: bytes) -> list[Any]:
    """Decode the values of a tensor in row-major order.

    Raises:
        InvalidBytesError: There are too few or too many bytes, or the datatype is unknown.
    """
    if not _is_valid(shape):
        raise InvalidBytesError(f"shape is {format_value(list(shape))}; send [rows]")
    count = math.prod(shape)
    if datatype == _TEXT:
        values = _unpack_texts(raw, count)
    elif datatype not in _TYPES:
        raise InvalidBytesError(f"datatype {datatype[:20]!r} is unknown")
    else:
        kind = _TYPES[datatype]
        if len(raw) != count * kind.itemsize:
            raise InvalidBytesError(
                f"binary data has {len(raw)} bytes, but the shape requires {count} x"
                f" {kind.itemsize} bytes of {datatype}"
            )
        values = np.frombuffer(raw, dtype=kind).tolist()
    if len(values) != count:
        raise InvalidBytesError(
            f"the number of values in the binary data is {len(values)}, but the shape requires"
            f" {count}"
        )
    return values


def pack_tensor(datatype: str, values: Iterable[Any]) -> bytes:
    """Encode a tensor as bytes. A missing float becomes NaN."""
    if datatype == _TEXT:
        texts = [value if isinstance(value, bytes) else str(value).encode() for value in values]
        return b"".join(part for text in texts for part in (_LENGTH.pack(len(text)), text))
    kind = _TYPES[datatype]
    if kind.kind == "f":
        values = [math.nan if value is None else value for value in values]
    return np.array(values, dtype=kind).tobytes()


def _unpack_texts(raw: bytes, count: int) -> list[bytes]:
    texts, place = list[bytes](), 0
    while place < len(raw):
        if len(texts) > count:
            raise InvalidBytesError(f"binary data has more values than the {count} of its shape")
        begin = place + _LENGTH.size
        if begin > len(raw):
            raise InvalidBytesError("binary data ends inside the length prefix of a string")
        (length,) = _LENGTH.unpack_from(raw, place)
        place = begin + length
        if place > len(raw):
            raise InvalidBytesError("binary data ends inside a string")
        texts.append(raw[begin:place])
    return texts


class _Parameters(BaseModel):
    content_type: str | None = None
    headers: dict[str, Any] | None = None


class _Output(BaseModel):
    parameters: _Parameters | None = None


class _Input(BaseModel):
    name: str
    shape: list[int]
    datatype: str
    parameters: _Parameters | None = None
    data: Any


class _Request(BaseModel):
    parameters: _Parameters | None = None
    inputs: list[_Input]
    outputs: list[_Output] | None = None


def validate_v2(document: dict[str, Any]) -> list[PlainTensor]:
    """Return the inputs of a request, with their shapes as integers.

    Raises:
        RejectedRequestError: A field has the wrong type.
    """
    try:
        inputs = _Request.model_validate(document).inputs
    except ValidationError as error:
        raise RejectedRequestError(list_field_problems(error.errors(include_url=False))) from None
    return [PlainTensor(one.name, one.shape, one.datatype, one.data) for one in inputs]


def list_field_problems(errors: Sequence[Mapping[str, Any]]) -> list[RequestProblem]:
    """Convert the first of Pydantic's errors, without their inputs."""
    return [
        RequestProblem(
            field=".".join(str(part) for part in one["loc"] if part != "body") or "body",
            text=str(one["msg"]),
            code="InvalidField",
        )
        for one in errors[: MAX_PROBLEMS + 1]
    ]
