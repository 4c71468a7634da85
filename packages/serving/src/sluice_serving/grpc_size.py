"""Limits the contents of a serialized `ModelInferRequest`, before protobuf decodes it.

Two bytes encode an empty tensor, parameter or string, which takes up to 44 times as much memory.

Source: https://protobuf.dev/programming-guides/encoding/
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from sluice_serving.errors import RejectedRequestError, RequestProblem
from sluice_serving.json_rows import MAX_INPUTS
from sluice_serving.limits import MAX_VALUES, check_values

MAX_FIELDS: Final = 16 * MAX_INPUTS
"""Of the request and all its tensors, apart from their values."""
_VARINT, _SIZED = 0, 2
_FIXED_BYTES: Final = {1: 8, 5: 4}
_INPUTS, _OUTPUTS = 5, 6
_SHAPE, _CONTENTS = 3, 5
_FLOAT_BYTES: Final = {6: 4, 7: 8}
_STRINGS: Final = 8
_PART_BYTES: Final = 1 << 20
_CHECK_EVERY: Final = 1 << 16
_MORE: Final = 0x80
"""The bit that is set in each byte of a varint except its last."""


def check_message_size(message: bytes) -> None:
    """Count the tensors, fields and values, and stop at the first limit.

    Raises:
        RejectedRequestError: There are too many, or the message is malformed.
    """
    counter = _Counter(message)
    try:
        counter.count_request()
    except (IndexError, KeyError):
        raise reject_malformed() from None


def reject_malformed() -> RejectedRequestError:
    """Return the error for bytes that protobuf cannot decode."""
    return _reject("is not a valid ModelInferRequest", code="InvalidField")


class _Counter:
    def __init__(self, message: bytes) -> None:
        self._message = message
        self._fields = self._values = 0

    def count_request(self) -> None:
        tensors = {_INPUTS: 0, _OUTPUTS: 0}
        for number, is_sized, start, end in self._iter_counted(0, len(self._message)):
            if is_sized and number in tensors:
                tensors[number] += 1
                if tensors[number] > MAX_INPUTS:
                    problem = f"has too many tensors; send at most {MAX_INPUTS}"
                    raise _reject(problem, code="InvalidField")
                self._count_tensor(start, end, is_input=number == _INPUTS)

    def _count_tensor(self, first: int, last: int, *, is_input: bool) -> None:
        # A value takes at least one byte, so a shorter message cannot have too many.
        counts_values = is_input and len(self._message) > MAX_VALUES
        for number, is_sized, start, end in self._iter_counted(first, last):
            if counts_values and is_sized and number == _SHAPE:
                self._values += self._count_varints(start, end)
            elif counts_values and is_sized and number == _CONTENTS:
                self._count_contents(start, end)
        check_values(self._values)

    def _count_contents(self, first: int, last: int) -> None:
        fields = _iter_fields(self._message, first, last)
        for index, (number, is_sized, start, end) in enumerate(fields):
            if number == _STRINGS:
                self._values += 2  # as in JSON
            elif is_sized and number in _FLOAT_BYTES:
                self._values += (end - start) // _FLOAT_BYTES[number] or 1
            else:
                self._values += (is_sized and self._count_varints(start, end)) or 1
            if not index % _CHECK_EVERY:
                check_values(self._values)

    def _count_varints(self, start: int, end: int) -> int:
        if end - start <= 1:
            return end - start
        codes = np.frombuffer(self._message, np.uint8, end - start, start)
        parts = range(0, codes.size, _PART_BYTES)
        return sum(int(np.count_nonzero(codes[at : at + _PART_BYTES] < _MORE)) for at in parts)

    def _iter_counted(self, first: int, last: int) -> Iterator[tuple[int, bool, int, int]]:
        for field in _iter_fields(self._message, first, last):
            self._fields += 1
            if self._fields > MAX_FIELDS:
                problem = f"has over {MAX_FIELDS:,} fields; send fewer tensors and parameters"
                raise _reject(problem, code="InvalidField")
            yield field


def _iter_fields(message: bytes, at: int, last: int) -> Iterator[tuple[int, bool, int, int]]:
    """Yield each field's number, whether it has a length, and where its payload starts and ends."""
    while at < last:
        tag, start = _read_varint(message, at)
        if (kind := tag & 7) == _SIZED:
            size, start = _read_varint(message, start)
            at = start + size
        else:
            at = _read_varint(message, start)[1] if kind == _VARINT else start + _FIXED_BYTES[kind]
        if at > last:
            raise IndexError(at)
        yield tag >> 3, kind == _SIZED, start, at


def _read_varint(message: bytes, at: int) -> tuple[int, int]:
    """Return its value and the position after it."""
    if (value := message[at]) < _MORE:
        return value, at + 1
    value -= _MORE
    for index in range(1, 10):
        value |= (message[at + index] & ~_MORE) << 7 * index
        if message[at + index] < _MORE:
            return value, at + index + 1
    raise IndexError(at)


def _reject(problem: str, *, code: str) -> RejectedRequestError:
    return RejectedRequestError([RequestProblem(field="body", text=problem, code=code)])
