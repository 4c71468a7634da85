"""Arrays as fields of what the monitor remembers."""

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
    except zlib.error as damaged:
        raise ValueError(str(damaged)) from damaged


Array = Annotated[Floats, PlainValidator(_unpack), PlainSerializer(_pack)]
"""In JSON its shape and its compressed bytes; never changed in place."""
