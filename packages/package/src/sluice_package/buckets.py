"""Exact, portable and mergeable buckets for numbers, derived from their bit patterns.

A finite float64 has a sign, an exponent and a mantissa. Keeping the exponent and the first
`precision` bits of the mantissa divides every octave into `2**precision` buckets of equal width. A
bucket's key is a signed integer that increases with the value, and `key >> 1` drops one bit of
precision. No logarithm is used, so rounding differences between libraries cannot change a value's
bucket.

Invariant: a set is counted at the highest precision at which it fills at most MAX_BUCKETS buckets,
but never below MIN_PRECISION. A subset fills no more buckets than the whole set, so merging the
counts of subsets gives the same precision and counts as counting the whole set.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from sluice_package.errors import ProfileError

MAX_PRECISION = 20
"""Precision in bits at which every integer below 2**21 has its own bucket."""
MIN_PRECISION = 6
"""Lowest precision in bits. A value then differs from its bucket's midpoint by at most 1/128."""
MAX_BUCKETS = 2048
MANTISSA_BITS = 52
SAMPLE_SIZE = 20_000
CHUNK_SIZE = 1 << 14
"""Values per chunk, chosen so that intermediate arrays stay in the CPU cache."""
MAX_TABLE_SIZE = 1 << 22

Keys = NDArray[np.int64]


class BucketCounts(NamedTuple):
    """The number of values in each bucket, in ascending order of value.

    Shapes: keys, counts: (buckets,) int64.
    """

    precision: int
    keys: Keys
    counts: Keys


def relative_error(precision: int) -> float:
    """Return the maximum distance of a value from its bucket's midpoint, relative to the value.

    This holds for normal floats. Below 2.3e-308 the distance is at most that number.
    """
    return 2.0 ** -(precision + 1)


def count_values(values: NDArray[np.float64]) -> BucketCounts:
    """Count finite values by bucket.

    Shapes: values: (rows,) float64.
    """
    sample = _count_keys(_compute_keys(values[:SAMPLE_SIZE], MAX_PRECISION))
    precision = _limit_buckets(BucketCounts(MAX_PRECISION, *sample)).precision
    keys = np.empty(len(values), dtype=np.int64)
    for start in range(0, len(values), CHUNK_SIZE):
        chunk = slice(start, start + CHUNK_SIZE)
        keys[chunk] = _compute_keys(values[chunk], precision)
    return _limit_buckets(BucketCounts(precision, *_count_keys(keys)))


def merge_counts(left: BucketCounts, right: BucketCounts) -> BucketCounts:
    """Return the counts of both sets together."""
    precision = min(left.precision, right.precision)
    keys = np.concatenate([c.keys >> (c.precision - precision) for c in (left, right)])
    order = np.argsort(keys, kind="stable")
    counts = np.concatenate([left.counts, right.counts])[order]
    return _limit_buckets(BucketCounts(precision, *_sum_by_key(keys[order], counts)))


def bucket_middle(key: int, precision: int) -> float:
    """Return a bucket's midpoint: zero for the zero bucket, infinite for an unbounded one."""
    if key == 0:
        return 0.0
    near, far = bucket_edges(key, precision)
    return near + (far - near) / 2


def bucket_edges(key: int, precision: int) -> tuple[float, float]:
    """Return a bucket's edges. The first is nearer to zero and is the only inclusive one."""
    magnitude = key if key >= 0 else ~key
    bits = np.array([magnitude, magnitude + 1], dtype=np.int64) << (MANTISSA_BITS - precision)
    near, far = bits.view(np.float64).tolist()
    return (near, far) if key >= 0 else (-near, -far)


def bucket_range(key: int, precision: int) -> tuple[float, float]:
    """Return a bucket's inclusive lower and exclusive upper bound, treating -0.0 as 0.0."""
    near, far = bucket_edges(key, precision)
    if key >= 0:
        return near, far
    return float(np.nextafter(far, np.inf)), float(np.nextafter(near, np.inf)) if near else 0.0


def _compute_keys(values: NDArray[np.float64], precision: int) -> Keys:
    bits = np.ascontiguousarray(values + 0.0).view(np.int64)  # + 0.0 turns -0.0 into 0.0
    bits >>= MANTISSA_BITS - precision
    # For negative values the shift fills in ones. Flipping the other bits gives `~magnitude`.
    bits ^= (bits >> 63) & np.int64(0x7FFF_FFFF_FFFF_FFFF >> (MANTISSA_BITS - precision))
    return bits


def _count_keys(keys: Keys) -> tuple[Keys, Keys]:
    """Return the unique keys and their counts. The input array may be overwritten."""
    if keys.size == 0:
        return keys, keys
    lowest = keys.min()
    if int(keys.max()) - int(lowest) >= min(MAX_TABLE_SIZE, 8 * keys.size):
        found, counts = np.unique(keys, return_counts=True)
        return found, counts.astype(np.int64)
    table = np.bincount(np.subtract(keys, lowest, out=keys))
    filled = np.flatnonzero(table)
    return filled + lowest, table[filled].astype(np.int64)


def _limit_buckets(counts: BucketCounts) -> BucketCounts:
    while counts.keys.size > MAX_BUCKETS and counts.precision > MIN_PRECISION:
        summed = _sum_by_key(counts.keys >> 1, counts.counts)
        counts = BucketCounts(counts.precision - 1, *summed)
    return counts


def _sum_by_key(keys: Keys, counts: Keys) -> tuple[Keys, Keys]:
    """Return the unique keys of a sorted array, and the sum of the counts for each."""
    if keys.size == 0:
        return keys, counts
    starts = np.flatnonzero(np.diff(keys, prepend=keys[0] - 1))
    return keys[starts], np.add.reduceat(counts, starts)


def build_counts(precision: int, buckets: dict[int, int]) -> BucketCounts:
    """Build bucket counts from a mapping of key to count.

    Raises:
        ProfileError: The precision is outside the supported range.
    """
    if not MIN_PRECISION <= precision <= MAX_PRECISION:
        raise ProfileError(
            f"Precision {precision} is not between {MIN_PRECISION} and {MAX_PRECISION}",
            hint="profile the data again",
            code="InvalidPrecision",
        )
    keys = np.array(sorted(buckets), dtype=np.int64)
    counts = np.array([buckets[key] for key in keys.tolist()], dtype=np.int64)
    return BucketCounts(precision, keys, counts)
