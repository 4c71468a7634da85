"""Track each row's source file and line in the frame's metadata.

The metadata survives a Parquet round trip, and changes neither the columns nor the digest.
"""

import base64
import zlib
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_topics.address import is_topic

from sluice_components.table.read import LoadedTable
from sluice_components.table.topic_file import format_places

ORIGIN_KEY: Final = "source"


def save_origin(frame: pd.DataFrame, loaded: LoadedTable) -> pd.DataFrame:
    """Attach the table's files and line numbers to a frame with the same rows, and return it."""
    frame.attrs[ORIGIN_KEY] = {
        "files": list(loaded.names),
        "file": _pack(loaded.file),
        "line": _pack(loaded.line),
    }
    return frame


def select_rows(frame: pd.DataFrame, is_kept: NDArray[np.bool_]) -> pd.DataFrame:
    """Return the rows of a mask with a new index, and with their origins if those were saved."""
    rows = frame[is_kept].reset_index(drop=True)
    if kept := frame.attrs.get(ORIGIN_KEY):
        places = {name: _pack(_unpack(kept[name])[is_kept]) for name in ("file", "line")}
        rows.attrs = {**frame.attrs, ORIGIN_KEY: kept | places}
    return rows


def read_origin(frame: pd.DataFrame, rows: Any = slice(None)) -> "pd.Series[str] | None":
    """Return the origin of the rows at some positions, such as `customers.csv:57`, if saved."""
    kept = frame.attrs.get(ORIGIN_KEY)
    if not kept:
        return None
    start = kept["files"][0].rfind("/") + 1
    while not all(name.startswith(kept["files"][0][:start]) for name in kept["files"]):
        start = kept["files"][0].rfind("/", 0, start - 1) + 1  # keep the names of subfolders
    names = np.array([name[start:] for name in kept["files"]], dtype=object)
    if is_topic(kept["files"][0]):
        return pd.Series(format_places(names[0], _unpack(kept["line"])[rows]), dtype="str")
    lines: pd.Series[Any] = pd.Series(_unpack(kept["line"])[rows]).astype("str")
    files = pd.Series(names[_unpack(kept["file"])[rows]], dtype="str")
    return files.where(lines == "0", files + ":" + lines).astype("str")


def _pack(numbers: NDArray[np.int64]) -> str:
    """Delta-encode and compress the numbers, because most rows are on consecutive lines."""
    steps = np.diff(numbers, prepend=0).astype("<i8")
    return base64.b85encode(zlib.compress(steps.tobytes())).decode()


def _unpack(text: str) -> NDArray[np.int64]:
    steps = np.frombuffer(zlib.decompress(base64.b85decode(text)), "<i8")
    return np.cumsum(steps)
