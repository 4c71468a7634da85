"""Mergeable sketches of numeric and categorical columns.

Invariant of `CategorySketch`: the MAX_CATEGORIES categories with the smallest hashes are counted
exactly. All others are counted in OVERFLOW_GROUPS groups by hash. A category that is kept for the
whole set is also kept for every subset that contains it, so merging the sketches of subsets gives
the sketch of the whole set. Categories are selected by hash because the most frequent ones in a
subset need not be the most frequent overall.
"""

import hashlib
import math
from collections import Counter
from collections.abc import Mapping
from typing import Annotated, Literal, Self, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.buckets import (
    MAX_PRECISION,
    MIN_PRECISION,
    BucketCounts,
    bucket_middle,
    build_counts,
    count_values,
    merge_counts,
    relative_error,
)
from sluice_package.errors import ProfileError

MAX_CATEGORIES = 4096
OVERFLOW_GROUPS = 256


class NumberSketch(BaseModel):
    """Counts, extremes, moments and buckets of the numbers of one column."""

    model_config = ConfigDict(frozen=True, extra="forbid", ser_json_inf_nan="strings")

    kind: Literal["number"] = "number"
    count: int = Field(default=0, ge=0)
    """Number of finite values."""
    missing: int = Field(default=0, ge=0)
    infinite: int = Field(default=0, ge=0)
    minimum: float | None = None
    """Smallest finite value, or None if there is none."""
    maximum: float | None = None
    mean: float = 0.0
    squares: float = 0.0
    """Sum of the squared distances from the mean."""
    precision: int = Field(default=MAX_PRECISION, ge=MIN_PRECISION, le=MAX_PRECISION)
    """Number of mantissa bits that distinguish buckets."""
    buckets: dict[int, int] = Field(default_factory=dict)
    """Values per bucket, by key; see `sluice_package.buckets`."""

    @classmethod
    def from_values(cls, values: NDArray[np.float64]) -> Self:
        """Build a sketch from values, treating NaN as missing.

        Shapes: values: (rows,) float64.
        """
        is_finite = np.isfinite(values)
        finite = values if is_finite.all() else values[is_finite]
        missing = 0 if finite is values else int(np.isnan(values).sum())
        sketch = cls(missing=missing, infinite=values.size - missing - finite.size)
        return sketch if finite.size == 0 else sketch._add_values(finite)

    def merge(self, other: "NumberSketch") -> "NumberSketch":
        """Return the combined sketch. Counts are exact, and moments are exact up to rounding.

        Source: Chan, Golub, LeVeque, Updating formulae for computing sample variances (1979).
        """
        if not (self.count and other.count):
            filled = self if self.count else other
            return filled.model_copy(update=self._sum_missing(other))
        total = self.count + other.count
        apart = other.mean - self.mean
        counts = merge_counts(self.counts, other.counts)
        lowest, highest = _find_extremes(self, other)
        return NumberSketch(
            count=total,
            minimum=lowest,
            maximum=highest,
            mean=self.mean + apart * (other.count / total),
            squares=self.squares
            + other.squares
            + apart * apart * (self.count * other.count / total),
            **_bucket_fields(counts),
            **self._sum_missing(other),
        )

    @property
    def counts(self) -> BucketCounts:
        """The number of values per bucket, in ascending order of value."""
        return build_counts(self.precision, self.buckets)

    @property
    def relative_error(self) -> float:
        """Maximum error of `quantile`, relative to the true value."""
        return relative_error(self.precision)

    @property
    def deviation(self) -> float:
        """Population standard deviation, or NaN if there are no values."""
        return math.sqrt(self.squares / self.count) if self.count else math.nan

    def quantile(self, share: float) -> float:
        """Estimate the smallest value that at least this share of the values does not exceed.

        Raises:
            ProfileError: There are no values, or the share is not between 0 and 1.
        """
        if not self.count or not 0 <= share <= 1:
            raise ProfileError(
                f"Cannot compute quantile {share} of {self.count} values; the quantile must be"
                " between 0 and 1, and there must be at least one value",
                code="InvalidQuantile",
            )
        assert self.minimum is not None
        assert self.maximum is not None
        counts = self.counts
        rank = max(1, math.ceil(share * self.count))
        place = int(np.searchsorted(np.cumsum(counts.counts), rank))
        estimate = bucket_middle(int(counts.keys[place]), self.precision)
        return min(max(estimate, self.minimum), self.maximum)

    def blur(self) -> Self:
        """Return a copy with the widest buckets and without the exact minimum and maximum."""
        if not self.count:
            return self
        nothing = np.empty(0, dtype=np.int64)
        counts = merge_counts(self.counts, BucketCounts(MIN_PRECISION, nothing, nothing))
        lowest, highest = (bucket_middle(int(counts.keys[end]), MIN_PRECISION) for end in (0, -1))
        return self.model_copy(
            update={"minimum": lowest, "maximum": highest, **_bucket_fields(counts)}
        )

    def _add_values(self, finite: NDArray[np.float64]) -> Self:
        with np.errstate(over="ignore", invalid="ignore"):
            mean = float(finite.mean())
            apart = finite - mean
            squares = float(np.square(apart, out=apart).sum())
        fields = {
            "count": int(finite.size),
            "minimum": float(finite.min()),
            "maximum": float(finite.max()),
            "mean": mean,
            "squares": squares,
        }
        return self.model_copy(update=fields | _bucket_fields(count_values(finite)))

    def _sum_missing(self, other: "NumberSketch") -> dict[str, int]:
        return {
            "missing": self.missing + other.missing,
            "infinite": self.infinite + other.infinite,
        }


def _find_extremes(left: NumberSketch, right: NumberSketch) -> tuple[float, float]:
    known = [v for s in (left, right) for v in (s.minimum, s.maximum) if v is not None]
    return min(known), max(known)


def _bucket_fields(counts: BucketCounts) -> dict[str, object]:
    buckets = dict(zip(counts.keys.tolist(), counts.counts.tolist(), strict=True))
    return {"precision": counts.precision, "buckets": buckets}


class CategorySketch(BaseModel):
    """Counts of the categories of one column."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    kind: Literal["category"] = "category"
    count: int = Field(default=0, ge=0)
    """Number of non-missing values."""
    missing: int = Field(default=0, ge=0)
    categories: dict[str, int] = Field(default_factory=dict)
    """Exact number of values per category."""
    overflow: dict[int, int] = Field(default_factory=dict)
    """Counts of the categories beyond MAX_CATEGORIES, by hash group. Empty if there are none."""

    @classmethod
    def from_counts(cls, counts: Mapping[str, int], missing: int) -> Self:
        """Build the sketch from the number of values per category."""
        kept, overflow = _split_counts(Counter(counts))
        return cls(
            count=sum(counts.values()), missing=missing, categories=kept, overflow=dict(overflow)
        )

    def merge(self, other: "CategorySketch") -> "CategorySketch":
        """Return the exact sketch of both sets combined."""
        kept, overflow = _split_counts(Counter(self.categories) + Counter(other.categories))
        return CategorySketch(
            count=self.count + other.count,
            missing=self.missing + other.missing,
            categories=kept,
            overflow=dict(overflow + Counter(self.overflow) + Counter(other.overflow)),
        )


def _split_counts(counts: Counter[str]) -> tuple[dict[str, int], Counter[int]]:
    """Split the counts into those kept by category name and those kept by hash group."""
    if len(counts) <= MAX_CATEGORIES:
        return dict(counts), Counter()
    hashes = {category: _hash_category(category) for category in counts}
    order = sorted(counts, key=lambda category: (hashes[category], category))
    overflow: Counter[int] = Counter()
    for category in order[MAX_CATEGORIES:]:
        overflow[hashes[category] % OVERFLOW_GROUPS] += counts[category]
    return {category: counts[category] for category in order[:MAX_CATEGORIES]}, overflow


def _hash_category(category: str) -> int:
    content = category.encode("utf-8", "surrogatepass")
    return int.from_bytes(hashlib.blake2b(content, digest_size=8).digest())


Sketch: TypeAlias = Annotated[NumberSketch | CategorySketch, Field(discriminator="kind")]


def merge_sketches(
    name: str, left: NumberSketch | CategorySketch, right: NumberSketch | CategorySketch
) -> NumberSketch | CategorySketch:
    """Return the sketch of both columns together.

    Raises:
        ProfileError: The sketches are of different kinds.
    """
    match left, right:
        case NumberSketch(), NumberSketch():
            return left.merge(right)
        case CategorySketch(), CategorySketch():
            return left.merge(right)
        case _:
            raise ProfileError(
                f"{name} is a {left.kind} in one profile and a {right.kind} in the other",
                code="IncompatibleProfiles",
            )
