"""The delay before a retry."""

from typing import Final

_MAX_DOUBLINGS: Final = 64
"""Exceeds any useful delay, and keeps a long outage from overflowing a float."""


def compute_backoff(failures: int, *, first: float, longest: float) -> float:
    """Return `first` after one failure, and twice as much after each further one, up to `longest`.

    Without a failure, there is no delay.
    """
    if failures < 1:
        return 0.0
    return min(first * 2.0 ** min(failures - 1, _MAX_DOUBLINGS), longest)
