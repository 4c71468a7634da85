"""Splits long lists into pages."""

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Page:
    """A part of a list. Pages are numbered from 1 to `last`."""

    items: Sequence[object]
    number: int
    last: int
    total: int


def select_page(items: Sequence[object], number: int, size: int) -> Page:
    """Return the nearest page that exists, because a list can shrink between two refreshes."""
    last = max(1, -(-len(items) // size))
    number = min(max(number, 1), last)
    return Page(items[(number - 1) * size : number * size], number, last, len(items))
