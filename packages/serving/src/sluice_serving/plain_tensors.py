"""Holds request tensors as parallel lists, which avoids a Python loop over hundreds of inputs."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from operator import itemgetter
from typing import Any

from sluice_serving.binary_tensors import DATATYPES

BINARY_SIZE = "binary_data_size"
"""The tensor parameter that gives the size of its binary data after the JSON."""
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
    """Inputs that `validate_v2` would neither reject nor change."""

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
