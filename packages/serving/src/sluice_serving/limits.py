"""Limits on the size of a request, which apply before its values are built in memory."""

import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

import numpy as np
import orjson
from numpy.typing import NDArray

from sluice_serving.errors import RejectedRequestError, RequestProblem, SettingsError

BODY_BYTES: Final = "SLUICE_BODY_BYTES"
"""Environment variable for the maximum request body size, compressed or not."""
MAX_BODY_BYTES: Final = 64 << 20
MAX_ROWS: Final = 1_000_000
MAX_VALUES: Final = 8_000_000
"""In JSON, each string and field name adds one, because it takes about that much more memory."""
VALUES_PER_CONTAINER: Final = 3
"""A parsed list or object takes about as much memory as this many values."""
MAX_DEPTH: Final = 300
"""More than a stream record can have, and far below Python's recursion limit."""
_SHORT_BYTES: Final = 64 << 10
_PART_BYTES: Final = 1 << 20
_NOT_STRUCTURE: Final = bytes(set(range(256)) - set(b'",[]{}'))

HEAD_BYTES: Final = 4096
"""A list that starts later is counted only after parsing."""
_STRING: Final = rb'"(?:[^"\\]++|\\.)*+"'
_TOKEN: Final = re.compile(
    rb"(?P<key>%b)\s*+:|%b?|(?P<open>[\[{])|(?P<close>[\]}])" % (_STRING, _STRING)
)
_TENSOR_NAME: Final = re.compile(rb'"name"\s*+:\s*+("[^"]{0,1024}+")')
_ENVELOPE: Final = rb'{"(?:dataframe_records|instances|inputs)"'
_ROWS: Final = re.compile(rb'(?:%b|{"dataframe_split"{"(?:data|index)")?\[' % _ENVELOPE)
_COLUMN: Final = re.compile(rb"%b\[?{(%b)\[" % (_ENVELOPE, _STRING))
_TENSOR_DATA: Final = b'{"inputs"[{"data"['


def read_body_limit() -> int:
    """Return the body size limit from the environment, or the default.

    Raises:
        SettingsError: The variable is not a positive number.
    """
    text = os.environ.get(BODY_BYTES) or str(MAX_BODY_BYTES)
    with suppress(ValueError):
        if int(text) > 0:
            return int(text)
    raise SettingsError(
        f"{BODY_BYTES} is {text!r}",
        hint=f"set it to a number of bytes, such as {2 * MAX_BODY_BYTES}",
        code="InvalidSettings",
    )


def check_rows(rows: int, classes: int = 0) -> None:
    """Check the number of rows. A classifier computes a value for each row and class.

    Raises:
        RejectedRequestError: There are too many.
    """
    default = min(MAX_ROWS, 2 * MAX_VALUES // (classes or 1))
    if rows > default and rows > (most := _scale(default)):
        raise _reject(f"has {rows:,} rows, but the limit is {most:,}", code="TooManyRows")


def check_values(values: int) -> None:
    """Check the number of values in all inputs.

    Raises:
        RejectedRequestError: There are too many.
    """
    if values > MAX_VALUES and values > (most := _scale(MAX_VALUES)):
        raise _reject(f"exceeds the limit of {most:,} values", code="TooManyInputValues")


def check_json_size(text: bytes, inputs: Collection[str] | None = None) -> int:
    """Return an upper bound on the number of values in JSON, without parsing it.

    With the names of a model's `inputs`, the text is a prediction request whose rows are limited.

    Raises:
        RejectedRequestError: There are too many values or rows, or they are nested too deeply.
    """
    if 2 * len(text) <= MAX_VALUES and _estimate_depth(text) <= MAX_DEPTH:
        return 2 * len(text)  # the densest JSON is `[[[…]]]`
    values = depth = commas = 0
    rows = None if inputs is None or len(text) <= 2 * MAX_ROWS else _find_row_list(text, inputs)
    earlier = sum(map(len, _iter_punctuation(text[: rows.start]))) if rows else 0
    for marks in _iter_punctuation(text):
        opens, closes = _is_bracket(marks, "{"), _is_bracket(marks, "}")
        containers = int(np.count_nonzero(opens))
        values += (
            marks.size - int(np.count_nonzero(closes)) + (VALUES_PER_CONTAINER - 1) * containers
        )
        check_values(values)
        depths = depth + np.cumsum(opens.view(np.int8) - closes.view(np.int8))
        if depths.max() > MAX_DEPTH:
            problem = f"is nested more than {MAX_DEPTH} levels deep; send flat records"
            raise RejectedRequestError(
                [RequestProblem(field="body", text=problem, code="NestedTooDeeply")]
            )
        if rows:
            ends = np.flatnonzero(depths[earlier:] < rows.depth)
            is_between_rows = ((marks == ord(",")) & (depths == rows.depth))[earlier:]
            commas += int(np.count_nonzero(is_between_rows[: ends[0] if ends.size else None]))
            rows, earlier = None if ends.size else rows, max(0, earlier - marks.size)
        depth = int(depths[-1])
    check_rows(commas + 1)
    return values


def _estimate_depth(text: bytes) -> int:
    """Return a cheap upper bound: the opening brackets, except those after `},` or `}, `."""
    if len(text) <= _SHORT_BYTES and (count := text.count(b"[") + text.count(b"{")) <= MAX_DEPTH:
        return count
    codes = np.frombuffer(text, np.uint8)
    before = np.flatnonzero(_is_bracket(codes, "{")) - 1
    before -= codes[before] == ord(" ")
    is_sibling = (codes[before] == ord(",")) & _is_bracket(codes[before - 1], "}")
    return int(np.count_nonzero(~is_sibling))


def _iter_punctuation(text: bytes) -> Iterator[NDArray[np.uint8]]:
    """Yield the brackets and commas outside of strings, and closing quotes, in non-empty parts."""
    is_in_string, backslash = False, b""
    for start in range(0, len(text), _PART_BYTES):
        part = backslash + text[start : start + _PART_BYTES]
        if b"\\" in part:
            part = part.replace(b"\\\\", b"__").replace(b'\\"', b"__")
            backslash = b"\\" * part.endswith(b"\\")
        marks = np.frombuffer(part.translate(None, _NOT_STRUCTURE), np.uint8)
        is_text = np.logical_xor.accumulate(marks == ord('"')) ^ is_in_string
        is_in_string = bool(is_text[-1]) if marks.size else is_in_string
        if (outside := marks[~is_text]).size:
            yield outside


def _is_bracket(codes: NDArray[np.uint8], curly: str) -> NDArray[np.bool_]:
    """Match a curly bracket and the square one, whose code differs in one bit."""
    found: NDArray[np.bool_] = codes | 0x20 == ord(curly)
    return found


def _scale(limit: int) -> int:
    """Raise a limit in proportion to the body limit."""
    return max(limit, limit * read_body_limit() // MAX_BODY_BYTES)


def _reject(problem: str, *, code: str) -> RejectedRequestError:
    text = f"{problem}; send fewer rows per request, or increase {BODY_BYTES}"
    return RejectedRequestError([RequestProblem(field="body", text=text, code=code)])


class Container(NamedTuple):
    """A list or an object."""

    path: bytes
    """The keys and opening brackets that lead into it, such as `{"instances"[`."""
    start: int
    """The position of its opening bracket."""
    depth: int


def _find_row_list(text: bytes, inputs: Collection[str]) -> Container | None:
    """Return the first long list of rows, or of the values of one of the model's inputs.

    The body is not parsed.
    """
    containers = _list_open_containers(text)
    for one in reversed(containers):
        if one.path == _TENSOR_DATA:
            name = _TENSOR_NAME.search(text, containers[one.depth - 2].start)
        else:
            name = _COLUMN.fullmatch(one.path)
        with suppress(orjson.JSONDecodeError):
            if _ROWS.fullmatch(one.path) or (name and orjson.loads(name[1]) in inputs):
                return one
    return None


def _list_open_containers(text: bytes) -> list[Container]:
    """Return the containers that are open at `HEAD_BYTES`, outermost first."""
    containers: list[Container] = []
    key = b""
    for token in _TOKEN.finditer(text, 0, HEAD_BYTES):
        if token["open"]:
            path = (containers[-1].path if containers else b"") + key + token["open"]
            containers.append(Container(path, token.start(), len(containers) + 1))
        elif token["close"]:
            del containers[-1:]
        key = token["key"] or b""
    return containers
