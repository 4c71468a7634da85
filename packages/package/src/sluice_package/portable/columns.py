"""Validated columns by name. A small request stores its numeric columns in one matrix.

Creating an array for each of hundreds of columns would take longer than running the model.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import repeat
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

Array: TypeAlias = NDArray[Any]
Columns: TypeAlias = Mapping[str, Array]


class MatrixLayout:
    """Which columns of a contract are stored in the matrix."""

    def __init__(
        self, names: Sequence[str], numbers: Sequence[str], int64: Collection[str]
    ) -> None:
        """Take `numbers` in matrix order. The columns in `int64` are returned as int64."""
        self.names = list(names)
        self.numbers = list(numbers)
        self.places = {name: place for place, name in enumerate(numbers)}
        self.others = [name for name in names if name not in self.places]
        self.int64 = frozenset(int64)


class MatrixColumns(Mapping[str, Array]):
    """Columns in contract order. `matrix` has one float64 row per numeric column."""

    # `override` is unavailable: Python 3.11 lacks it, and edge bundles cannot import a backport.
    __slots__ = ("layout", "matrix", "others")

    def __init__(self, layout: MatrixLayout, matrix: Array, others: Columns) -> None:
        """Wrap the arrays without copying them."""
        self.layout, self.matrix, self.others = layout, matrix, others

    def __getitem__(self, name: str) -> Array:  # type: ignore[explicit-override]
        """Return the values of one column."""
        if name in self.others:
            return self.others[name]
        values: Array = self.matrix[self.layout.places[name]]
        return values.astype(np.int64) if name in self.layout.int64 else values

    def __iter__(self) -> Iterator[str]:  # type: ignore[explicit-override]
        """Iterate over the column names."""
        return iter(self.layout.names)

    def __len__(self) -> int:  # type: ignore[explicit-override]
        """Return the number of columns."""
        return len(self.layout.names)


def count_rows(columns: Columns) -> int:
    """Return the length of the columns."""
    if type(columns) is MatrixColumns:
        return int(columns.matrix.shape[1])
    return len(next(iter(columns.values()), ()))


def stack_columns(columns: Columns, names: Sequence[str], dtype: str) -> Array:
    """Stack the named columns into a new matrix of shape [rows, names]."""
    if not isinstance(columns, MatrixColumns) or dtype != "float64":
        values = np.concatenate([columns[name] for name in names], dtype=dtype)
        return np.ascontiguousarray(values.reshape(len(names), -1).T)
    if list(names) == columns.layout.numbers:
        return columns.matrix.T.copy()
    matrix = columns.matrix.take(list(map(columns.layout.places.get, names, repeat(0))), axis=0)
    for name in columns.others.keys() & names:
        matrix[names.index(name)] = columns.others[name]
    return np.ascontiguousarray(matrix.T)


def join_columns(parts: Sequence[Columns], names: Collection[str]) -> dict[str, Array]:
    """Concatenate the named columns of several requests, in request order."""
    if len(parts) == 1:
        return {name: parts[0][name] for name in names}
    alike = [one for one in parts if isinstance(one, MatrixColumns)]
    if len(alike) == len(parts) and len({one.layout for one in alike}) == 1:
        others = {
            name: np.concatenate([one.others[name] for one in alike])
            for name in alike[0].others
            if name in names
        }
        whole = MatrixColumns(alike[0].layout, np.hstack([one.matrix for one in alike]), others)
        return {name: whole[name] for name in names}
    return {name: np.concatenate([one[name] for one in parts]) for name in names}
