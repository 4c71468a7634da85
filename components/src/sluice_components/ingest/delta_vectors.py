"""Read the deletion vectors of a Delta table.

The `deltalake` package expands the vectors of all files at once to one flag per row, and refuses
tables with widened columns.

Source: "Deletion Vector Format" in the Delta Transaction Log Protocol
"""

import base64
import string
import zlib
from collections.abc import Callable, Mapping
from typing import Any, Final
from uuid import UUID

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap64

_MAGIC: Final = (1681511377).to_bytes(4, "little")
_UUID_LENGTH: Final = 20
_Z85_TO_BASE85: Final = str.maketrans(
    f"{string.digits}{string.ascii_letters}.-:+=^!/*?&<>()[]{{}}@%$#",
    f"{string.digits}{string.ascii_letters.swapcase()}!#$%&()*+-;<=>?@^_`{{|}}~",
)


def read_deleted(vector: Mapping[str, Any], open_file: Callable[[str], Any]) -> NDArray[np.int64]:
    """Return the deleted positions in ascending order.

    Args:
        vector: The descriptor in the log.
        open_file: Opens a path as the log writes it, relative to the table or absolute.

    Raises:
        ValueError: The vector is corrupt.
    """
    kind, text, size = vector["storageType"], vector["pathOrInlineDv"], vector["sizeInBytes"]
    if kind == "i":
        content = _decode(text)[:size]
    else:
        with open_file(text if kind == "p" else _find_path(text)) as stream:
            stream.seek((vector["offset"] or 0) + 4)  # the size comes first
            content, checksum = bytes(stream.read(size)), bytes(stream.read(4))
        if zlib.crc32(content).to_bytes(4, "big") != checksum:
            raise ValueError("a deletion vector has a wrong checksum")
    if not content.startswith(_MAGIC):
        raise ValueError("a deletion vector has an unknown format")
    positions = np.array(BitMap64.deserialize(content[len(_MAGIC) :]).to_array(), np.int64)
    if len(positions) != vector["cardinality"]:
        raise ValueError("a deletion vector has a wrong number of rows")
    return positions


def _find_path(text: str) -> str:
    folder, name = text[:-_UUID_LENGTH], UUID(bytes=_decode(text[-_UUID_LENGTH:]))
    return f"{folder}/deletion_vector_{name}.bin".removeprefix("/")


def _decode(text: str) -> bytes:
    return base64.b85decode(text.translate(_Z85_TO_BASE85))
