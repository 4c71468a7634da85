"""Row hashes that do not depend on a table's file format, column order or numeric types.

Packages store these hashes, and they choose the reserved rows, so they must never change.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, Self

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

Hashes = NDArray[np.uint64]
Mask = NDArray[np.bool_]
Bins = Mapping[str, tuple[float, float]]
"""The origin and the width of the bins of some numeric columns."""

_STEP: Final = np.uint64(0x9E3779B97F4A7C15)
"""Source: the increment of SplitMix64, whose output function pandas applies to integers."""


class RowHasher:
    """Hashes any selection of the typed columns of a table."""

    def __init__(self, columns: Mapping[str, Any], rows: int) -> None:
        """Take Arrow arrays of `rows` cells each."""
        self.columns, self.rows = columns, rows
        self._texts = dict[str, Hashes]()

    @classmethod
    def from_frame(cls, frame: pd.DataFrame) -> Self:
        """Return a hasher for all columns of a frame."""
        return cls({name: pa.array(frame[name]) for name in frame.columns}, len(frame))

    def hash_inputs(self, names: Iterable[str], bins: Bins | None = None) -> Hashes:
        """Hash numbers with the precision of float32, or by their bin if they have bins."""
        return self._combine(self._hash_input(name, bins or {}) for name in sorted(names))

    def hash_keys(self, names: Iterable[str]) -> Hashes:
        """Hash identifiers, whose integers keep all digits. A row without any value gets 0."""
        names, is_empty = sorted(names), np.ones(self.rows, dtype=bool)
        for name in names:
            is_empty &= np.asarray(self.columns[name].is_null())
        hashes = self._combine(
            self._hash_text(name)
            if pa.types.is_integer(self.columns[name].type)
            else self._hash_input(name, {})
            for name in names
        )
        return np.where(is_empty, np.uint64(0), hashes)

    def read_seconds(self, name: str) -> NDArray[np.float64]:
        """Return a time column as seconds since 1970, with NaN for missing values."""
        ticks = self.columns[name].cast(pa.timestamp("us"), safe=False).cast(pa.int64())
        return np.asarray(ticks.cast(pa.float64(), safe=False), dtype=np.float64) / 1e6

    def _hash_input(self, name: str, bins: Bins) -> Hashes:
        cells = self.columns[name]
        if pa.types.is_string(cells.type) or pa.types.is_large_string(cells.type):
            return self._hash_text(name)
        if pa.types.is_timestamp(cells.type):
            numbers = np.floor(self.read_seconds(name))
        else:
            numbers = np.asarray(cells.cast(pa.float32(), safe=False)).astype(np.float64)
        if name in bins:
            numbers = np.floor((numbers - bins[name][0]) / bins[name][1])
        # NaN and zero each have several bit patterns.
        return np.where(np.isnan(numbers), np.inf, numbers + 0.0).view(np.uint64)

    def _hash_text(self, name: str) -> Hashes:
        if name not in self._texts:
            cells = self.columns[name]
            values = cells.unique()
            texts = pc.utf8_trim_whitespace(values.cast(pa.large_string()).fill_null(""))
            hashes = pd.util.hash_array(np.asarray(pc.utf8_lower(texts)), categorize=False)
            self._texts[name] = hashes[np.asarray(pc.index_in(cells, values))]
        return self._texts[name]

    def _combine(self, columns: Iterable[Hashes]) -> Hashes:
        total = np.zeros(self.rows, dtype=np.uint64)
        for column in columns:
            total = mix_hashes(total, column)
        return total


def mix_hashes(first: Hashes, second: Hashes) -> Hashes:
    """Return a uniform hash of each ordered pair."""
    return pd.util.hash_array((first + np.uint64(1)) * _STEP + second)


def find_repeated(hashes: NDArray[Any]) -> Mask:
    """Return which hashes occur more than once."""
    return np.asarray(pd.Index(hashes).duplicated(keep=False))


def find_reserved(keys: Hashes, share: float) -> Mask:
    """Return which keys are in the reserve. A larger share contains every smaller one."""
    return (keys > 0) & (mix_hashes(keys, keys) < np.uint64(share * 2**64))
