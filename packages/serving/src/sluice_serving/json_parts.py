"""Parses the JSON of a large request in parts, because orjson blocks all other threads."""

import re
from contextlib import suppress
from typing import Any
from uuid import uuid4

import orjson

PART_BYTES = 64 << 10
MAX_ARRAYS = 25_000
_DATA = re.compile(rb'"data"\s*+:\s*+\[')
"""In valid JSON this never matches inside a string, where the second quote would be escaped."""
_ROWS = re.compile(
    rb'(?:\A|"(?:dataframe_records|instances|inputs|data)"\s*+:)\s*+\[(?=\s*+([\[{]))'
)
"""The start of a list of objects or lists."""
_ONLY_ROWS = re.compile(rb'\s*+(\[|{\s*+"(dataframe_records|instances)")')
"""The start of a body that need not be searched for tensors."""
_ROW_ENDS = {b"{": re.compile(rb"}\s*+,"), b"[": re.compile(rb"]\s*+,")}


def load_request(text: bytes, part_bytes: int = PART_BYTES) -> Any:
    """Behave like `orjson.loads`, but parse tensor data or a list of rows in parts."""
    if len(text) > part_bytes:
        is_rows = _ONLY_ROWS.match(text)
        skeleton, arrays = (text, {}) if is_rows else _extract_arrays(text, part_bytes)
        with suppress(orjson.JSONDecodeError, TypeError, KeyError, AttributeError):
            if not arrays:
                return _load_rows(text, part_bytes)
            document = orjson.loads(skeleton)
            _restore_arrays(document["inputs"], arrays)
            if not arrays:
                return document
    return orjson.loads(text)


def _load_rows(text: bytes, part_bytes: int) -> Any:
    """Parse the leading rows in parts, and the rest with a placeholder instead of them."""
    if (found := _ROWS.search(text, 0, PART_BYTES)) is None:
        return orjson.loads(text)
    rows: list[Any] = []
    start = found.end()
    with suppress(orjson.JSONDecodeError):  # the split is inside a row, or after the last one
        while end := _ROW_ENDS[found[1]].search(text, start + part_bytes):
            rows += orjson.loads(b"[%b]" % text[start : end.end() - 1])
            start = end.end()
    name = uuid4().hex
    document = orjson.loads(b'%b"%b",%b' % (text[: found.end()], name.encode(), text[start:]))
    places = [document]
    if isinstance(document, dict):
        places = [*document.values(), document.get("dataframe_split", {}).get("data")]
    for place in places:
        if isinstance(place, list) and place[:1] == [name]:
            place[:1] = rows
            return document
    return orjson.loads(text)


def _extract_arrays(text: bytes, part_bytes: int) -> tuple[bytes, dict[str, list[Any]]]:
    """Replace each parsable array with a placeholder. Return the text and the arrays."""
    prefix, pieces, arrays = uuid4().hex, [], {}
    copied = end = 0
    for number in range(MAX_ARRAYS):
        found = _DATA.search(text, end)
        if found is None or (end := text.find(b"]", found.end())) < 0:
            break
        if values := _load_values(text[found.end() : end], part_bytes):
            name = f"{prefix}{number}"
            arrays[name] = values
            pieces += [text[copied : found.end() - 1], orjson.dumps(name)]
            copied = end + 1
    return b"".join([*pieces, text[copied:]]), arrays


def _load_values(text: bytes, part_bytes: int) -> list[Any] | None:
    """Parse array elements in parts. Return None if a split falls inside a value."""
    values: list[Any] = []
    start = 0
    while start <= len(text):
        comma = text.find(b",", start + part_bytes)
        end = len(text) if comma < 0 else comma
        try:
            part = orjson.loads(b"[%b]" % text[start:end])
        except orjson.JSONDecodeError:
            return None
        if not part:
            return None
        values += part
        start = end + 1
    return values


def _restore_arrays(tensors: Any, arrays: dict[str, list[Any]]) -> None:
    for tensor in tensors:
        if isinstance(name := tensor.get("data"), str) and name in arrays:
            tensor["data"] = arrays.pop(name)
