"""Histogram bins that the monitor uses for one column, derived from the column's sketch.

Numeric bin edges fall between sketch buckets, so the counts of the training data are exact.
"""

from collections import Counter
from functools import lru_cache
from itertools import pairwise
from operator import not_
from typing import Annotated, Final, Literal, NamedTuple, Self, TypeAlias
from zlib import crc32

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.arrays import Values, factorize, find_missing
from sluice_package.buckets import bucket_range
from sluice_package.sketch import CategorySketch, NumberSketch
from sluice_package.words import measure_unfamiliar

QUANTILES: Final = (0.002, 0.01, 0.025, 0.05, *np.arange(1, 10) / 10, 0.95, 0.975, 0.99, 0.998)
"""Quantiles for bin edges. They are denser in the tails, where a shift of a few rows stands out."""
COMMON_SHARE: Final = 0.02
"""A bucket at a quantile gets its own bin if it holds at least this share of the values."""
FLOAT32_ERROR: Final = 2.0**-22
"""Relative margin that keeps an extreme value within the training range when it is sent as FP32."""
MAX_SORTED_VALUES: Final = 50_000
"""Up to this many values, sorting is faster than comparing with each edge. In a busy server, each
comparison also has to wait for the GIL."""
MAX_CATEGORIES: Final = 48
RARE_GROUPS: Final = 12
"""Number of hash groups for columns with many rare categories, so shifts among them are visible."""
LEAD_DEVIATIONS: Final = 4
MISSING, NEW, OTHER = range(3)
"""Indexes of the first categorical bins. `MISSING` is also the first numeric bin."""

Counts: TypeAlias = NDArray[np.int64]


class NumberBins(BaseModel):
    """Numeric bins: missing values, then values below, within and above the training range."""

    model_config = ConfigDict(frozen=True, ser_json_inf_nan="strings")

    kind: Literal["number"] = "number"
    edges: tuple[float, ...]
    """Inclusive lower edge of each bin, in ascending order."""
    counts: tuple[int, ...]
    """Training rows per bin. There are two more bins than edges."""
    is_text: bool = Field(default=False, exclude_if=not_)
    """Whether the values are texts, which are counted by their share of unfamiliar words."""
    words: frozenset[int] = Field(default=frozenset(), exclude=True)
    """The familiar words, needed only for counting."""

    @classmethod
    def from_sketch(cls, sketch: NumberSketch) -> Self:
        """Build the bins from a non-empty sketch."""
        _, keys, counts = sketch.counts
        below = np.cumsum(counts)
        reached = np.searchsorted(below, np.multiply(QUANTILES, sketch.count))
        common = reached[counts[reached] >= COMMON_SHARE * sketch.count]
        cuts = sorted({*reached.tolist(), *(common - 1).tolist()} - {-1, len(keys) - 1})
        needed = (0, -1, *cuts, *(cut + 1 for cut in cuts))
        ends = {place: bucket_range(int(keys[place]), sketch.precision) for place in needed}
        lowest, highest = ends[0][0], ends[-1][1]
        inner = [ends[cut][1] / 2 + ends[cut + 1][0] / 2 for cut in cuts]
        within = np.diff(below[[*cuts, -1]], prepend=0).tolist()
        return cls(
            edges=(
                lowest - abs(lowest) * FLOAT32_ERROR,
                *inner,
                highest + abs(highest) * FLOAT32_ERROR,
            ),
            counts=(sketch.missing + sketch.infinite, 0, *within, 0),
        )

    @property
    def edge_texts(self) -> tuple[str, ...]:
        """The edges, formatted with just enough digits to distinguish them."""
        return _format_edges(self.edges)

    @property
    def names(self) -> tuple[str, ...]:
        """The display name of each bin."""
        texts = self.edge_texts
        within = (f"{low} to {high}" for low, high in pairwise(texts))
        return ("(missing)", f"below {texts[0]}", *within, f"above {texts[-1]}")

    def assign(self, values: Values) -> NDArray[np.intp]:
        """Return the bin of each value."""
        numbers = self._to_numbers(values)
        places = np.searchsorted(self.edges, numbers, side="right") + 1
        return np.where(np.isfinite(numbers), places, MISSING)

    def count(self, values: Values) -> Counts:
        """Count the values per bin. Comparing with each edge is much faster than `assign`."""
        numbers = self._to_numbers(values)
        starts = (np.finfo(np.float64).min, *self.edges, np.inf)
        if len(numbers) <= MAX_SORTED_VALUES:
            finite = np.diff(np.sort(numbers).searchsorted(starts))
        else:
            finite = -np.diff([np.count_nonzero(numbers >= start) for start in starts])
        return np.array([len(numbers) - finite.sum(), *finite], dtype=np.int64)

    def _to_numbers(self, values: Values) -> NDArray[np.float64]:
        if self.is_text:
            return measure_unfamiliar(values, self.words)
        if hasattr(values, "to_numpy"):
            return values.to_numpy(dtype=np.float64, na_value=np.nan)
        return np.asarray(values, dtype=np.float64)


class CategoryCounts(NamedTuple):
    """Value counts per bin, and per category that did not occur in training."""

    counts: Counts
    new: Counter[str]


class CategoryBins(BaseModel):
    """Categorical bins: missing values, new categories, rare ones, and each common category."""

    model_config = ConfigDict(frozen=True)

    kind: Literal["category"] = "category"
    categories: tuple[str, ...] = ()
    """The categories that have their own bin, most common first."""
    counts: tuple[int, ...]
    """Training rows per bin: three fixed bins, then one per category and group."""
    groups: int = 0
    """Number of trailing bins that hold the rare categories instead of `OTHER`."""
    rare: frozenset[str] | None = Field(default=None, exclude=True)
    """The remaining training categories, needed only for counting. None if the sketch does not list
    every category, in which case new categories cannot be detected.
    """
    is_boolean: bool = False

    @classmethod
    def from_sketch(cls, sketch: CategorySketch, *, is_boolean: bool = False) -> Self:
        """Build the bins from a sketch.

        Source: Good, The population frequencies of species (1953): new categories are as frequent
        as those that were seen once.
        """
        seen = sketch.categories
        names = _select_common(seen)
        rare = frozenset(seen.keys() - names) if sum(seen.values()) == sketch.count else None
        groups = RARE_GROUPS if len(rare or ()) > RARE_GROUPS else 0
        bins = cls(categories=names, counts=(), groups=groups, rare=rare, is_boolean=is_boolean)
        counts = bins.count_sketch(sketch, singletons_are_new=bool(rare))
        return bins.model_copy(update={"counts": counts})

    def count_sketch(
        self, sketch: CategorySketch, *, singletons_are_new: bool = False
    ) -> tuple[int, ...]:
        """Count the values of a sketch by bin, optionally with those that occur once as new."""
        seen = sketch.categories
        counts = [sketch.missing, 0, sketch.count - sum(seen.values())]
        counts += [0] * (len(self.categories) + self.groups)
        for place, count in zip(self._place([*seen]), seen.values(), strict=True):
            counts[NEW if count == 1 and singletons_are_new else place] += count
        return tuple(counts)

    @property
    def names(self) -> tuple[str, ...]:
        """The display name of each bin."""
        groups = (f"(rare, group {number + 1})" for number in range(self.groups))
        return ("(missing)", "(new)", "(other)", *self.categories, *groups)

    def assign(self, values: Values) -> NDArray[np.intp]:
        """Return the bin of each value."""
        codes, texts = self._factorize(values)
        return np.array([*self._place(texts), MISSING], dtype=np.intp)[codes]

    def count(self, values: Values) -> CategoryCounts:
        """Count the values per bin and per new category."""
        codes, texts = self._factorize(values)
        missing, *found = np.bincount(codes + 1, minlength=len(texts) + 1).tolist()
        counts, new = np.zeros(len(self.counts), dtype=np.int64), Counter[str]()
        counts[MISSING] = missing
        for text, place, count in zip(texts, self._place(texts), found, strict=True):
            counts[place] += count
            if place == NEW:
                new[text] += count
        return CategoryCounts(counts, new)

    def _factorize(self, values: Values) -> tuple[NDArray[np.intp], list[str]]:
        """Return each row's code (-1 if missing) and the distinct values in profile format."""
        if not (self.categories or self.groups) and self.rare is None:
            return -find_missing(values).astype(np.intp), [""]
        codes, distinct = factorize(values)
        if self.is_boolean:
            return codes, ["true" if value else "false" for value in distinct]
        return codes, [format_category(value) for value in distinct]

    def _place(self, texts: list[str]) -> list[int]:
        places = {name: place for place, name in enumerate(self.categories, OTHER + 1)}
        return [places.get(text) or self._place_unnamed(text) for text in texts]

    def _place_unnamed(self, text: str) -> int:
        if self.rare is not None and text not in self.rare:
            return NEW
        if not self.groups:
            return OTHER
        return OTHER + 1 + len(self.categories) + crc32(text.encode(errors="replace")) % self.groups


Bins: TypeAlias = Annotated[NumberBins | CategoryBins, Field(discriminator="kind")]


def format_category(value: object) -> str:
    """Return the canonical string of a value, as for classes: `1` for 1, 1.0 and True."""
    if isinstance(value, bool | np.bool_) or (isinstance(value, float) and value.is_integer()):
        return str(int(value))
    return str(value)


def _select_common(seen: dict[str, int]) -> tuple[str, ...]:
    """Return the most common categories.

    Categories that may lead only by chance are excluded, because they would be rarer in traffic.
    """
    ranked = sorted(seen, key=lambda name: (-seen[name], name))
    behind = seen[ranked[MAX_CATEGORIES]] if ranked[MAX_CATEGORIES:] else int(1 in seen.values())
    return tuple(name for name in ranked if seen[name] > behind + LEAD_DEVIATIONS * behind**0.5)


@lru_cache(maxsize=4096)  # the monitor names every bin at each check
def _format_edges(exact: tuple[float, ...]) -> tuple[str, ...]:
    edges = [edge if abs(edge) > np.finfo(np.float64).tiny else 0 for edge in exact]
    choices = [tuple(f"{edge:.{digits}g}" for edge in edges) for digits in (5, 7, 12)]
    texts = max(choices, key=lambda texts: len(set(texts)))
    # A probability just below 1 must not be rounded up, or values would seem to exceed 1.
    return tuple(
        f"{edge:.9g}" if text == "1" and edges[0] < edge < 1 else text
        for edge, text in zip(edges, texts, strict=True)
    )
