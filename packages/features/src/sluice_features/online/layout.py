"""The binary format of one key's value, and the rules that turn it into features at a time T.

A value has three little-endian parts:

1. The head holds the time of the latest event, a missing flag and a value for each latest feature,
   and the aggregates without a window. For a string, the value is its length.
2. The strings follow in UTF-8.
3. The tiles follow in time order. Each holds its start and, for every windowed aggregate, the
   result over this tile and all later ones. A read therefore needs one binary search per window.

Aggregates are stored as floats, and NaN means missing.
"""

import struct
from bisect import bisect_left
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import ArrayLike

from sluice_features.definition import Aggregate, Function, ViewSpec

_CODES = {"integer": "q", "timestamp": "q", "float": "d", "boolean": "?", "string": "I"}


class Layout:
    """Packs and reads the values of one view."""

    def __init__(self, spec: ViewSpec) -> None:
        self.spec = spec
        self.totals = [aggregate for aggregate in spec.aggregates if aggregate.over is None]
        self.windows = [aggregate for aggregate in spec.aggregates if aggregate.over is not None]
        self.tile_size = 8 * (1 + len(self.windows))
        kinds = [spec.types[latest.column] for latest in spec.latest]
        self._strings = [index for index, kind in enumerate(kinds) if kind == "string"]
        codes = [*(_CODES[kind] for kind in kinds), *"d" * len(self.totals)]
        self._head = struct.Struct(f"<q{len(kinds)}s{''.join(codes)}")
        self._head_type = np.dtype(
            [("", f"<{code}") for code in ("q", *"?" * len(kinds), *codes)],
        )
        self._names = [latest.name for latest in spec.latest]
        self._names += [aggregate.name for aggregate in (*self.totals, *self.windows)]
        self._unknown = [None] * len(spec.latest) + [np.nan] * len(spec.aggregates)
        self._spans: dict[int, list[int]] = {}
        for index, aggregate in enumerate(self.windows):
            self._spans.setdefault(aggregate.over or 0, []).append(index)

    def pack_heads(
        self,
        times: ArrayLike,
        latest: Sequence[Any],
        missing: Sequence[ArrayLike],
        totals: Sequence[ArrayLike],
    ) -> list[bytes]:
        """Return the first two parts for many keys. A column of strings is a list of bytes."""
        values = list(latest)
        for index in self._strings:
            values[index] = list(map(len, latest[index]))
        heads = np.empty(np.size(times), self._head_type)
        for name, column in zip(
            heads.dtype.names or (), (times, *missing, *values, *totals), strict=True
        ):
            heads[name] = column
        packed: list[bytes] = heads.view(f"V{heads.itemsize}").tolist()
        if not self._strings:
            return packed
        strings = [latest[index] for index in self._strings]
        return list(map(b"".join, zip(packed, *strings, strict=True)))

    def pack_tiles(self, starts: ArrayLike, results: Sequence[ArrayLike]) -> bytes:
        """Return consecutive tiles, given one column of results per windowed aggregate."""
        tiles = np.empty((np.size(starts), 1 + len(results)), "<f8")
        tiles.view("<i8")[:, 0] = starts
        for index, column in enumerate(results, 1):
            tiles[:, index] = column
        return tiles.tobytes()

    def unpack(self, values: Sequence[bytes | None], times: Sequence[int]) -> dict[str, list[Any]]:
        """Return a column for each feature, given each row's stored value and time."""
        spec = self.spec
        rows = [
            self._unknown if value is None else self._unpack_row(value, at)
            for value, at in zip(values, times, strict=True)
        ]
        if not rows:
            return {name: [] for name in spec.features}
        columns = dict(zip(self._names, map(list, zip(*rows, strict=True)), strict=True))
        for aggregate in spec.aggregates:  # this also restores the order of the aggregates
            columns[aggregate.name] = _convert(aggregate, columns.pop(aggregate.name))
        return columns

    def _unpack_row(self, value: bytes, at: int) -> list[Any]:
        time, missing, *row = self._head.unpack_from(value)
        offset = self._head.size
        for index in self._strings:
            start, offset = offset, offset + row[index]
            row[index] = value[start:offset].decode()
        max_age = self.spec.max_age
        if max_age is not None and time < at + self.spec.inclusive - max_age:
            row[: len(missing)] = [None] * len(missing)
        elif 1 in missing:
            for index, flag in enumerate(missing):
                row[index] = None if flag else row[index]
        if self.windows:
            row += self._read_windows(memoryview(value)[offset:], at)
        return row

    def _read_windows(self, tiles: memoryview, at: int) -> list[float]:
        width = 1 + len(self.windows)
        starts, numbers = tiles.cast("q")[::width], tiles.cast("d")
        results = [np.nan] * len(self.windows)
        now, tile = at + self.spec.inclusive, self.spec.tile
        for over, indexes in self._spans.items():
            first = bisect_left(starts, (now - over) // tile * tile)
            if first < len(starts):
                for index in indexes:
                    results[index] = numbers[first * width + 1 + index]
        return results


def _convert(aggregate: Aggregate, numbers: list[float]) -> list[Any]:
    # ruff: noqa: PLR0124 - only NaN differs from itself
    if aggregate.function is Function.COUNT:
        return [int(number) if number == number else 0 for number in numbers]
    empty = 0.0 if aggregate.function is Function.SUM else None
    return [number if number == number else empty for number in numbers]
