"""Binary tensor encoding, used after the JSON of a V2 request and in gRPC raw contents.

Source: Open Inference Protocol, binary tensor data extension. Elements are little-endian, in
row-major order and without padding. Each BYTES element has a four-byte length prefix.
"""

import math
import struct
from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np

from sluice_serving.text import format_value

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
