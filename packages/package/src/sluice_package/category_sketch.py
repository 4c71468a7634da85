"""A mergeable sketch of a categorical column.

Invariant: the MAX_CATEGORIES categories with the smallest hashes are counted exactly. All others
are counted in OVERFLOW_GROUPS groups by hash. A category that is kept for the whole set is also
kept for every subset that contains it, so merging the sketches of subsets gives the sketch of the
whole set. Categories are selected by hash because the most frequent ones in a subset need not be
the most frequent overall.
"""

import hashlib
from collections import Counter
from collections.abc import Mapping
from typing import Literal, Self

from pydantic import BaseModel, ConfigDict, Field

MAX_CATEGORIES = 4096
OVERFLOW_GROUPS = 256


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
