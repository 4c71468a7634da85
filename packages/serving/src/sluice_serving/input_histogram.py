"""Histograms that compare live inputs with the training profile of a package.

To keep requests fast, rows are buffered as arrays. They are binned together when enough have
accumulated or when the counters are read.
"""

import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeAlias
from zlib import crc32

import numpy as np
from numpy.typing import NDArray
from sluice_package.bins import MAX_SORTED_VALUES
from sluice_package.buckets import bucket_range
from sluice_package.contract import Contract
from sluice_package.portable.columns import Columns, count_rows, join_columns
from sluice_package.profile import Profile
from sluice_package.schema import ColumnType
from sluice_package.sketch import CategorySketch, NumberSketch

MAX_BINS = 10
"""The maximum number of bins per field."""
MAX_FIELDS = 50
"""Only the first fields are counted, because each adds up to ten series per model server."""
MAX_WAITING_REQUESTS = 256
"""The number of buffered requests that triggers binning."""
MAX_WAITING_ROWS = 4096
"""The number of buffered rows that triggers binning."""
MAX_LABEL_LENGTH = 64
"""The maximum length of a bin name, which every sample carries as a label."""
MISSING = "missing"
OTHER = "other"
BinCounter: TypeAlias = Callable[[NDArray[Any]], NDArray[np.intp]]
"""Counts how many of the given values fall into each bin."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FieldBins:
    """The bins of one field."""

    names: tuple[str, ...]
    shares: tuple[float, ...]
    """The share of the training data in each bin, in the order of `names`."""
    count: BinCounter


class InputHistogram:
    """Counts the rows of one revision by field and bin.

    One thread may add rows, and any thread may read. Equal packages have equal bins, so counting
    continues when a model is reloaded.
    """

    def __init__(self, profile: Profile, contract: Contract) -> None:
        """Build the bins. Timestamps are skipped, because live values are always new."""
        self.fields: dict[str, FieldBins] = {}
        for column in contract.input.columns:
            found = _build_bins(profile.columns.get(column.name), column.type)
            if found is not None and len(self.fields) < MAX_FIELDS:
                self.fields[column.name] = found
        self._counts = {
            name: np.zeros(len(one.names), dtype=np.int64) for name, one in self.fields.items()
        }
        self._waiting: list[Columns] = []
        self._rows = 0
        self._lock = threading.Lock()

    def add(self, columns: Columns, *, copy: bool = True) -> None:
        """Add the rows of one request. Without `copy`, they must not be modified later."""
        copies = {name: columns[name].copy() for name in self.fields} if copy else columns
        with self._lock:
            self._waiting.append(copies)
            self._rows += count_rows(copies)
            is_due = len(self._waiting) >= MAX_WAITING_REQUESTS or self._rows >= MAX_WAITING_ROWS
        if is_due:
            self._flush()

    def counts(self) -> dict[str, list[int]]:
        """Return the cumulative row count of each bin, by field."""
        self._flush()
        with self._lock:
            return {name: counts.tolist() for name, counts in self._counts.items()}

    def has_same_bins(self, other: "InputHistogram") -> bool:
        """Return whether both histograms have the same bins and training shares."""
        mine, theirs = (
            {name: (one.names, one.shares) for name, one in histogram.fields.items()}
            for histogram in (self, other)
        )
        return mine == theirs

    def _flush(self) -> None:
        with self._lock:
            waiting, self._waiting, self._rows = self._waiting, [], 0
        if not waiting:
            return
        columns = join_columns(waiting, self.fields)
        for name, field in self.fields.items():
            counts = field.count(columns[name])
            with self._lock:  # not held while counting, or large requests would block small ones
                self._counts[name] += counts


def _build_bins(sketch: NumberSketch | CategorySketch | None, kind: ColumnType) -> FieldBins | None:
    if sketch is None or sketch.count == 0 or kind is ColumnType.TIMESTAMP:
        return None
    if isinstance(sketch, NumberSketch):
        return _build_number_bins(sketch)
    return _build_category_bins(sketch, kind)


def _build_number_bins(sketch: NumberSketch) -> FieldBins:
    """Build bins of about equal frequency, plus underflow, overflow and missing bins.

    The edges coincide with the buckets of the sketch, so the shares are exact.
    """
    keys, below = sketch.counts.keys, np.cumsum(sketch.counts.counts)
    parts = MAX_BINS - 3
    wanted = np.arange(1, parts + 1) * sketch.count / parts
    last = np.unique(np.searchsorted(below, wanted))
    starts = [bucket_range(int(keys[0]), sketch.precision)[0]]
    starts += [bucket_range(int(keys[place]), sketch.precision)[1] for place in last]
    lowest = np.array([*starts, np.nan])  # missing values are sorted last

    def count_values(values: NDArray[Any]) -> NDArray[np.intp]:
        numbers = values.astype(np.float64, copy=False)
        if len(numbers) <= MAX_SORTED_VALUES:
            lower = np.sort(numbers).searchsorted(lowest).tolist()
        else:
            lower = [np.count_nonzero(numbers < start) for start in starts]
            lower.append(np.count_nonzero(~np.isnan(numbers)))
        ends = np.array([0, *lower, len(numbers)], dtype=np.intp)
        return ends[1:] - ends[:-1]

    full = np.diff(below[last], prepend=0).tolist()
    total = sketch.count + sketch.missing + sketch.infinite
    counts = (0, *full, 0, sketch.missing + sketch.infinite)
    return FieldBins(
        names=(*_format_ranges(starts), MISSING),
        shares=tuple(count / total for count in counts),
        count=count_values,
    )


def _format_ranges(starts: list[float]) -> tuple[str, ...]:
    """Name the ranges below, between and above the edges, using short but distinct numbers."""
    texts = [f"{start:.6g}" for start in starts]
    if len(set(texts)) < len(texts):
        texts = [repr(start) for start in starts]
    return tuple(f"{low}..{high}" for low, high in zip(["", *texts], [*texts, ""], strict=True))


def _build_category_bins(sketch: CategorySketch, kind: ColumnType) -> FieldBins:
    """Build a bin for each of the most frequent categories, plus other and missing bins."""
    most = sorted(sketch.categories, key=lambda name: (-sketch.categories[name], name))
    names = [name for name in most if name not in {MISSING, OTHER}][: MAX_BINS - 2]
    total = sketch.count + sketch.missing
    counts = [sketch.categories[name] for name in names]
    places = {name: place for place, name in enumerate(names)}
    other, missing = len(names), len(names) + 1
    known: dict[Any, int] = {None: missing, **places}
    if kind is ColumnType.BOOLEAN:
        known |= {value: places.get("true" if value else "false", other) for value in (True, False)}

    def count_values(values: NDArray[Any]) -> NDArray[np.intp]:
        found = np.zeros(missing + 1, dtype=np.intp)
        for one, rows in Counter(values.tolist()).items():
            found[known.get(one, missing if one != one else other)] += rows  # noqa: PLR0124
        return found

    shares = [*(count / total for count in counts), (sketch.count - sum(counts)) / total]
    return FieldBins(
        names=(*(label_value(name) for name in names), OTHER, MISSING),
        shares=(*shares, sketch.missing / total),
        count=count_values,
    )


def label_value(name: str) -> str:
    """Return a category as a label value, shortened with a checksum if it is too long."""
    if len(name) <= MAX_LABEL_LENGTH:
        return name
    return f"{name[: MAX_LABEL_LENGTH - 9]}~{crc32(name.encode('utf-8', 'replace')):08x}"
