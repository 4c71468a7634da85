"""Absolute errors of regression predictions, and the sums that gates use to evaluate them.

An error that cannot be computed or summed counts as infinite and is never dropped. Otherwise, a
model that returns invalid values for hard cases would look good. A query may specify a maximum
error, to which all larger errors are clipped.
"""

from collections.abc import Sequence
from math import fsum, inf, isfinite

from sluice_base.labels import parse_number

from sluice_ledger.score import parse_score

LARGEST_ERROR = 1e100
"""Largest error that counts as finite, chosen so that its square does not overflow."""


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
