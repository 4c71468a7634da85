"""The hashes by which `archive_key` finds the files of a request ID or subject.

Each file has up to 256 sorted arrays, so a lookup reads 1/256 of the index. A collision only causes
a file to be read in vain.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable
from itertools import pairwise
from typing import Final
from zlib import crc32

from sluice_ledger.snapshot import Execute

BUCKETS: Final = 256
_SHIFT: Final = 24
_PAGE: Final = """
SELECT file, hashes FROM archive_key WHERE bucket = :bucket AND file > :file
ORDER BY file LIMIT 1000
"""


def hash_keys(keys: Iterable[str]) -> set[int]:
    """Return the hashes of request IDs without a namespace, or of keyed digests in hexadecimal."""
    return set(map(crc32, map(str.encode, keys)))


def pack_hashes(hashes: memoryview) -> list[tuple[int, bytes]]:
    """Return the number and the array of each bucket, given ascending hashes of 32 bits."""
    edges = (bisect_left(hashes, bucket << _SHIFT) for bucket in range(BUCKETS + 1))
    return [
        (bucket, bytes(hashes[start:end]))
        for bucket, (start, end) in enumerate(pairwise(edges))
        if end > start
    ]


def find_files(execute: Execute, hashes: Iterable[int]) -> set[int]:
    """Return the numbers of the files that have any of the hashes."""
    wanted, found = defaultdict(list), set[int]()
    for one in hashes:
        wanted[one >> _SHIFT].append(one)
    for bucket, own in wanted.items():
        file = 0
        while page := execute(_PAGE, {"bucket": bucket, "file": file}):
            found.update(number for number, packed in page if _has_any(packed, own))
            file = page[-1][0]
    return found


def _has_any(packed: bytes, hashes: Iterable[int]) -> bool:
    stored = memoryview(packed).cast("I")
    return any(stored[bisect_left(stored, one) % len(stored)] == one for one in hashes)
