"""Limits on the size of a request, which apply before its values are built in memory."""

import os
from typing import Final

import numpy as np

from sluice_serving.errors import RejectedRequestError, RequestProblem

BODY_BYTES: Final = "SLUICE_BODY_BYTES"
"""Environment variable for the maximum request body size, compressed or not."""
MAX_BODY_BYTES: Final = 64 << 20
MAX_ROWS: Final = 1_000_000
MAX_VALUES: Final = 8_000_000
"""Field names count too, because each can take as much memory as a value."""
VALUES_PER_CONTAINER: Final = 3
"""A parsed list or object takes about as much memory as this many values."""
_PART_BYTES: Final = 1 << 20
_NOT_STRUCTURE: Final = bytes(set(range(256)) - set(b'",:[{'))


def read_body_limit() -> int:
    """Return the body size limit from the environment, or the default."""
    return int(os.environ.get(BODY_BYTES) or MAX_BODY_BYTES)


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
        raise _reject(f"exceeds the limit of {most:,} values", code="TooManyValues")


def check_json_size(text: bytes) -> int:
    """Return an upper bound on the number of values in JSON, without parsing it.

    Raises:
        RejectedRequestError: There are too many.
    """
    if len(text) <= MAX_VALUES // 2:  # the densest JSON is `[[[…]]]`
        return 2 * len(text)
    values, is_in_string, backslash = 0, False, b""
    for start in range(0, len(text), _PART_BYTES):
        part = backslash + text[start : start + _PART_BYTES]
        if b"\\" in part:
            part = part.replace(b"\\\\", b"__").replace(b'\\"', b"__")
            backslash = b"\\" * part.endswith(b"\\")
        marks = np.frombuffer(part.translate(None, _NOT_STRUCTURE), np.uint8)
        if marks.size:
            is_quote = marks == ord('"')
            is_text = np.logical_xor.accumulate(is_quote) ^ is_in_string
            is_in_string, counts = bool(is_text[-1]), ~(is_text | is_quote)
            containers = np.count_nonzero(counts & (marks >= ord("[")))
            values += int(np.count_nonzero(counts) + (VALUES_PER_CONTAINER - 1) * containers)
            check_values(values)
    return values


def _scale(limit: int) -> int:
    """Raise a limit in proportion to the body limit."""
    return max(limit, limit * read_body_limit() // MAX_BODY_BYTES)


def _reject(problem: str, *, code: str) -> RejectedRequestError:
    text = f"{problem}; send fewer rows per request, or increase {BODY_BYTES}"
    return RejectedRequestError([RequestProblem(field="body", text=text, code=code)])
