"""Buckets for numbers, read from their bits: exact, the same on every machine, and mergeable.

A finite float64 is sign, exponent and mantissa. Keeping the exponent and the first `precision` bits
of the mantissa divides every octave into `2**precision` buckets of equal width. The key of a bucket
is a signed integer that rises with the value; one bit less of precision is `key >> 1`. No logarithm
is taken, so no rounding of a library can put one value into different buckets.

Law: among all precisions, the counts of a set have the finest one at which the set fills at most
MAX_BUCKETS buckets, but never one below MIN_PRECISION. A part of a set fills no more buckets than
the whole, so merging the counts of parts finds the same precision and the same counts as counting
the whole.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from sluice_package.errors import ProfileError

MAX_PRECISION = 20
"""Bits at which integers below 2**21 each have a bucket of their own."""
MIN_PRECISION = 6
"""Bits that are never given up: a value in a bucket differs from its middle by at most 1/128."""
MAX_BUCKETS = 2048
MANTISSA_BITS = 52
SAMPLE_SIZE = 20_000
CHUNK_SIZE = 1 << 14
"""Values whose intermediate arrays stay in the processor's cache."""
MAX_TABLE_SIZE = 1 << 22

Keys = NDArray[np.int64]


class BucketCounts(NamedTuple):
    """How many values fell into each bucket, in the order of the values.

    Shapes: keys, counts: (buckets,) int64.
    """

    precision: int
    keys: Keys
    counts: Keys


def relative_error(precision: int) -> float:
    """Largest distance of a value from the middle of its bucket, as a share of the value.

    Holds for normal numbers; below 2.3e-308 the distance is at most that number.
    """
    return 2.0 ** -(precision + 1)


def count_values(values: NDArray[np.float64]) -> BucketCounts:
    """Counts of finite values.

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
    """The counts of both sets together."""
    precision = min(left.precision, right.precision)
    keys = np.concatenate([c.keys >> (c.precision - precision) for c in (left, right)])
    order = np.argsort(keys, kind="stable")
    counts = np.concatenate([left.counts, right.counts])[order]
    return _limit_buckets(BucketCounts(precision, *_sum_by_key(keys[order], counts)))


def bucket_middle(key: int, precision: int) -> float:
    """The middle of a bucket, zero for that of zero; infinite if it reaches to infinity."""
    if key == 0:
        return 0.0
    near, far = bucket_edges(key, precision)
    return near + (far - near) / 2


def bucket_edges(key: int, precision: int) -> tuple[float, float]:
    """The ends of a bucket, the one nearer to zero first, which is the one that belongs to it."""
    magnitude = key if key >= 0 else ~key
    bits = np.array([magnitude, magnitude + 1], dtype=np.int64) << (MANTISSA_BITS - precision)
    near, far = bits.view(np.float64).tolist()
    return (near, far) if key >= 0 else (-near, -far)


def bucket_range(key: int, precision: int) -> tuple[float, float]:
    """The least value of a bucket, and the least one above it; zero has no sign here."""
    near, far = bucket_edges(key, precision)
    if key >= 0:
        return near, far
    return float(np.nextafter(far, np.inf)), float(np.nextafter(near, np.inf)) if near else 0.0


def _compute_keys(values: NDArray[np.float64], precision: int) -> Keys:
    bits = np.ascontiguousarray(values + 0.0).view(np.int64)  # + 0.0 makes one zero of the two
    bits >>= MANTISSA_BITS - precision
    # below zero the shift has filled in ones; turning the other bits makes the key `~magnitude`
    bits ^= (bits >> 63) & np.int64(0x7FFF_FFFF_FFFF_FFFF >> (MANTISSA_BITS - precision))
    return bits


def _count_keys(keys: Keys) -> tuple[Keys, Keys]:
    """Each key once, and how often it occurs; the array is overwritten."""
    if keys.size == 0:
        return keys, keys
    lowest = keys.min()
    if int(keys.max()) - int(lowest) >= MAX_TABLE_SIZE:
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
    """Sorted keys once each, with the sum of their counts."""
    if keys.size == 0:
        return keys, counts
    starts = np.flatnonzero(np.diff(keys, prepend=keys[0] - 1))
    return keys[starts], np.add.reduceat(counts, starts)


def build_counts(precision: int, buckets: dict[int, int]) -> BucketCounts:
    """Counts from a mapping of key to count.

    Raises:
        ProfileError: The precision is not one that this version makes.
    """
    if not MIN_PRECISION <= precision <= MAX_PRECISION:
        raise ProfileError(
            f"Precision {precision} is not between {MIN_PRECISION} and {MAX_PRECISION}; profile the"
            " data again",
            code="InvalidPrecision",
        )
    keys = np.array(sorted(buckets), dtype=np.int64)
    counts = np.array([buckets[key] for key in keys.tolist()], dtype=np.int64)
    return BucketCounts(precision, keys, counts)
