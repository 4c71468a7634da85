"""The scores and absolute errors of predictions, and the bins in which they are counted.

A score bin includes its upper edge but not its lower edge: `below < score <= edge`. All ledger
implementations compute edges here, so that equal predictions give equal bins.

An absolute error that cannot be computed or summed counts as infinite and is never dropped.
Otherwise, a model that returns invalid values for hard cases would look good. A query may specify a
maximum error, to which all larger errors are clipped.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence
from math import fsum, inf, isfinite
from typing import Any, Final

from sluice_base.labels import parse_number

MAX_SCORES = 10_000
"""Number of latest predictions used for deciles. PostgreSQL includes all of the oldest commit."""
MAX_EDGES = 32
"""Maximum number of bin edges per query."""
TINY: Final = 1e-9
"""A smaller probability would lose most of its digits in `1 - p`."""

LARGEST_ERROR = 1e100
"""Largest error that counts as finite, chosen so that its square does not overflow."""


def spread_tiny(share: Any) -> Any:
    """Map probabilities below `TINY` to larger ones below it, whose complements keep their order.

    A confidence is the probability of the predicted class. Without this, all scores below 1e-16
    would tie at a confidence of 1, and hide a loss of ranking. `share` is a number or an array.
    """
    return TINY * (share / TINY) ** (1 / 64)


def complement(share: float) -> float:
    """Return the confidence in one of two classes, given the probability of the other."""
    return 1 - (spread_tiny(share) if 0 < share < TINY else share)


def parse_score(value: str | float | None) -> float | None:
    """Parse a score, or return None if the value is missing, non-numeric or not finite."""
    try:
        score = None if value is None else float(value)
    except ValueError:
        return None
    return score if score is not None and isfinite(score) else None


def compute_deciles(scores: Sequence[float]) -> tuple[float, ...]:
    """Return at most nine ascending edges: the lowest scores that cover 10%, 20%, … of all.

    Duplicates are merged. The maximum is never an edge, because the bin above it would be empty.
    The next lower score replaces it, so there are no edges if all scores are equal.
    """
    ordered = sorted(scores)
    lower = ordered[: bisect_left(ordered, ordered[-1])] if ordered else []
    if not lower:
        return ()
    tenths = (ordered[-(-tenth * len(ordered) // 10) - 1] for tenth in range(1, 10))
    return tuple(sorted({min(edge, lower[-1]) for edge in tenths}))


def count_by_bin(
    scores: Iterable[float | None], edges: Sequence[float]
) -> tuple[tuple[int, ...], int]:
    """Return the count of each bin in ascending order, and the number of missing scores."""
    counts = Counter(None if one is None else bisect_left(edges, one) for one in scores)
    return tuple(counts[position] for position in range(len(edges) + 1)), counts[None]


def compute_absolute_error(prediction: str, label: str) -> float:
    """Return the absolute error, or infinity for a non-number or an error over `LARGEST_ERROR`."""
    answer, truth = parse_score(prediction), parse_number(label)
    if answer is None or truth is None:
        return inf
    error = abs(answer - float(truth))
    return error if error <= LARGEST_ERROR else inf


def sum_errors(columns: Sequence[Sequence[float]], highest: float) -> list[float]:
    """Return the sums that `Snapshot.sum_errors` describes, for the errors of one group."""
    signs = [-1 if min(row) < 0 else 1 for row in zip(*columns, strict=True)]
    sizes = [[min(abs(one), highest) for one in column] for column in columns]
    sums: list[float] = []
    for column in sizes:
        finite = [(sign, one) for sign, one in zip(signs, column, strict=True) if one < inf]
        sums += (
            fsum(sign * one for sign, one in finite),
            fsum(sign * one * one for sign, one in finite),
            sum(signs) - sum(sign for sign, _ in finite),
        )
    if len(columns) > 1:
        products = (sign * one * two for sign, one, two in zip(signs, *sizes, strict=True))
        sums.append(fsum(filter(isfinite, products)))
    return sums
