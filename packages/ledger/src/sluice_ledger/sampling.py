"""Selects the sample and the probes by hash. See `sluice_ledger.archive.outcomes`."""

from collections.abc import Collection, Iterable
from hashlib import blake2b
from itertools import compress
from typing import Final

PROBE_RATE: Final = 0.01
MIN_PROBES: Final = 3
"""How many probes must be unmatched before they count for other records."""


def select_sample(keys: Iterable[str], rate: float) -> list[bool]:
    """Return whether each user or request ID is in the sample. A higher rate only adds keys.

    The hash is independent of those that assign users to revisions and to the buckets of gates.
    """
    if rate >= 1:
        return [True for _ in keys]
    limit = int(rate * 2**64).to_bytes(8)
    return [blake2b(b"archive " + one.encode()).digest() < limit for one in keys]


def select_probes(requests: Collection[str]) -> set[str]:
    """Return those of the request IDs that are probes."""
    return set(compress(requests, select_sample(requests, PROBE_RATE)))
