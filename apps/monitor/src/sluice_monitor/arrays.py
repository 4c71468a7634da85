"""NumPy arrays as serializable fields of the monitor state."""

import base64
import zlib
from typing import Annotated, Any

import numpy as np
from pydantic import PlainSerializer, PlainValidator
from sluice_package.shares import Floats


def _pack(array: Floats) -> tuple[tuple[int, ...], str]:
    packed = zlib.compress(array.astype("<f8").tobytes(), level=1)
    return array.shape, base64.b64encode(packed).decode()


def _unpack(value: Any) -> Floats:
    if isinstance(value, np.ndarray):
        return value
    shape, text = value
    try:
        return np.frombuffer(zlib.decompress(base64.b64decode(text)), dtype="<f8").reshape(shape)
    except zlib.error as error:
        raise ValueError(str(error)) from error


Array = Annotated[Floats, PlainValidator(_unpack), PlainSerializer(_pack)]
"""An array that is serialized to JSON as its shape and compressed bytes. Never mutate it."""
