"""Puts the values of a column into bins, from which the search forms its conditions."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.explain.result import quote, shorten
from sluice_judge.pairs.rows import Places, Values

MIN_ROWS: Final = 5
"""The fewest rows of a segment in each half of the table."""
MISSING, RARE, FIRST = 0, 1, 2
"""The bin of missing values, that of rare categories, and the first of all others."""
_MAX_RANGES, _MAX_CATEGORIES, _SAMPLE_ROWS = 64, 4000, 2**15
_SHOWN_VALUES: Final = 5
_ID_NAME: Final = re.compile(r"(^|[\W_])(?i:id|uuid|key|index|row|unnamed)($|[\W_])|[a-z]I[Dd]$|^$")


class Categories(NamedTuple):
    """Text as positions in the list of its values, where "" is missing."""

    codes: NDArray[np.int32]
    texts: Sequence[str]


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class BinnedColumn:
    """The bin of each row."""

    name: str
    bins: NDArray[np.uint16]
    values: Sequence[str]
    """From `FIRST`, each bin's category or lowest number, as it is shown."""
    is_ordered: bool = False
    is_exact: bool = True
    """Whether each bin has one value."""
    is_label: bool = False
    is_text: bool = False
    is_date: bool = False


class Condition(NamedTuple):
    """Some bins of a column. Those of an ordered column are adjacent."""

    column: BinnedColumn
    bins: tuple[int, ...]

    def match(self, rows: Places) -> BoolArray:
        """Return which of these rows meet the condition."""
        is_chosen = np.zeros(FIRST + len(self.column.values), dtype=bool)
        is_chosen[list(self.bins)] = True
        return is_chosen[self.column.bins[rows]]

    def describe(self) -> str:
        """Return the condition in the notation of a filter."""
        column, name = self.column, shorten(self.column.name)
        if self.bins == (MISSING,):
            return f"{name} is missing"
        values = [column.values[one - FIRST] for one in self.bins]
        if column.is_exact and len(values) == 1:
            return f"{name} = {values[0]}"
        if not column.is_ordered:
            more = len(values) - _SHOWN_VALUES
            return (
                f"{name} in ({', '.join(values[:_SHOWN_VALUES])}{f' and {more} more' * (more > 0)})"
            )
        after = self.bins[-1] + 1 - FIRST
        if after == len(column.values):
            return f"{name} >= {values[0]}"
        upper = f"{name} <= {values[-1]}" if column.is_exact else f"{name} < {column.values[after]}"
        return upper if self.bins[0] == FIRST else f"{values[0]} <= {upper}"


def is_id_name(name: str) -> bool:
    """Return whether a name such as `user_id` marks identifiers."""
    return _ID_NAME.search(name) is not None


def encode(values: Values | Categories) -> Categories:
    """Return the categories of an array of text."""
    if isinstance(values, Categories):
        return values
    given = values.tolist()
    places = {one: place for place, one in enumerate(dict.fromkeys(given))}
    codes = np.fromiter(map(places.__getitem__, given), np.int32, len(given))
    return Categories(codes, ["" if one is None else str(one) for one in places])


def bin_categories(name: str, given: Categories, *, is_label: bool = False) -> BinnedColumn:
    """Give each frequent category a bin. A column of IDs has none."""
    counts = np.bincount(given.codes, minlength=len(given.texts))
    frequent = np.flatnonzero(counts >= 2 * MIN_ROWS).tolist()
    named = [one for one in frequent if given.texts[one]]
    named = sorted(named, key=lambda one: (-counts[one], given.texts[one]))[:_MAX_CATEGORIES]
    bins = np.full(len(counts), RARE, dtype=np.uint16)
    bins[frequent] = [RARE if given.texts[one] else MISSING for one in frequent]
    bins[named] = FIRST + np.arange(len(named))
    values = [quote(given.texts[one]) for one in named]
    return BinnedColumn(
        name=name, bins=bins[given.codes], values=values, is_label=is_label, is_text=True
    )


def bin_numbers(name: str, numbers: FloatArray) -> Iterator[BinnedColumn]:
    """Yield the ranges of a column, and its repeated values, which may be codes or placeholders."""
    is_known = np.isfinite(numbers)
    known = numbers[is_known]
    sample = np.sort(known[:: len(known) // _SAMPLE_ROWS + 1])
    values, counts = np.unique_counts(sample)
    is_exact = len(values) <= _MAX_RANGES and bool(np.isin(known, values).all())

    def build(lowest: FloatArray, *, is_ordered: bool) -> BinnedColumn:
        places = np.maximum(lowest.searchsorted(numbers, "right") - 1, 0)
        bins = places + FIRST
        if not is_ordered:
            bins[lowest[places] != numbers] = RARE
        bins[~is_known] = np.where(np.isnan(numbers[~is_known]), MISSING, RARE)
        return BinnedColumn(
            name=name,
            bins=bins.astype(np.uint16),
            values=[f"{one:z.15g}" for one in lowest],
            is_ordered=is_ordered,
            is_exact=is_exact or not is_ordered,
        )

    if len(values) and not _is_identifier(name, values, len(sample)):
        yield build(values if is_exact else _choose_edges(sample), is_ordered=True)
    repeated = values[counts >= 2 * MIN_ROWS]
    if len(repeated) and (not is_exact or is_id_name(name)):
        yield build(repeated, is_ordered=False)


def bin_dates(name: str, days: FloatArray) -> Iterator[BinnedColumn]:
    """Yield the ranges of days since 1970."""
    for one in bin_numbers(name, days):
        if one.is_ordered:
            dates = [str(np.datetime64(int(day), "D")) for day in one.values]
            yield replace(one, values=dates, is_date=True)


def _is_identifier(name: str, values: FloatArray, rows: int) -> bool:
    """A range of row numbers would only show how the table is sorted."""
    if (values % 1).any():
        return False
    is_serial = len(values) == rows and values[-1] - values[0] < 2 * rows
    is_named = len(values) > _MAX_RANGES and is_id_name(name)
    return bool(is_serial or is_named)


def _choose_edges(ordered: FloatArray) -> FloatArray:
    """Return quantiles, each rounded to as few digits as its neighbours allow."""
    quantiles = np.unique(ordered[np.arange(_MAX_RANGES + 1) * (len(ordered) - 1) // _MAX_RANGES])
    gaps = np.diff(quantiles)
    digits = -np.floor(np.log10(1.5 * np.minimum(gaps[:-1], gaps[1:]))).astype(int)
    rounded = map(round, quantiles[1:-1].tolist(), digits.tolist())
    return np.unique([quantiles[0], *rounded])
