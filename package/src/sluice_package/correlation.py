"""How alike the scores of rows of one hour, and of one day, are.

A thousand flights of a stormy day say little more about a model than ten of them. The variance of
a mean is that of one row times `1 / rows + correlation / independent periods`.

Source: Kish, Survey Sampling (1965), the design effect; von Neumann, The mean square successive
difference (1941), which a lasting change hardly moves.
"""

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from sluice_package.shares import Floats
from sluice_package.variation import DAY, HOUR


class Period(NamedTuple):
    """A length of time whose rows may be alike."""

    seconds: float
    lag: int
    """Periods so far apart are compared; neighbours share too much."""
    least: int
    """Fewer periods tell nothing."""
    usual_share: float
    """Of the differences; the others are cut, so that one outage is not learned as usual."""


PERIODS: Final = (Period(HOUR, 6, 24, 1.0), Period(DAY, 2, 5, 0.8))
MAX_DIFFERENCE: Final = 2.5
"""Times the greatest usual difference."""
PROOF_ERRORS: Final = 2.0
"""A correlation of fewer standard errors is taken for chance."""
MEMORY_EXPONENT: Final = 0.56
"""Weather and seasons last, so n periods in a row count as n to this power of independent ones.

Source: Hurst, Long-term storage capacity of reservoirs (1951): 2 - 2H, with H about 0.72.
"""


def measure_correlation(
    period: Period, times: Floats, rows: Floats, totals: Floats, squares: Floats
) -> Floats:
    """Share of the variance of each score that rows of one period have in common.

    Shapes: times (sorted), rows: (sets,); totals, squares: (sets, scores); result: (scores,).
    """
    starts = find_starts(times // period.seconds)
    if len(starts) < period.least:
        return np.zeros(totals.shape[1])
    variance = squares.sum(axis=0) / rows.sum() - (totals.sum(axis=0) / rows.sum()) ** 2
    counts, lag = np.add.reduceat(rows, starts), period.lag
    means = np.add.reduceat(totals, starts) / counts[:, None]
    chance = 1 / counts[lag:] + 1 / counts[:-lag]
    apart = (means[lag:] - means[:-lag]) ** 2 / np.where(variance > 0, variance, np.inf)
    usual = np.sort(apart, axis=0)[round(period.usual_share * (len(apart) - 1))]
    weights = 1 / (chance + np.median(chance)) ** 2
    excess = weights @ (np.minimum(apart, MAX_DIFFERENCE**2 * usual) - chance[:, None])
    # a squared normal has a variance of 2, and differences that share a period add 1
    error = np.sqrt(3 * np.sum((weights * chance) ** 2))
    return np.where(excess > PROOF_ERRORS * error, np.minimum(excess / weights.sum() / 2, 1), 0)


def count_periods(times: Floats, rows: Floats, spans: Floats) -> Floats:
    """Independent periods in the first set of rows, in the first two, and so on.

    Shapes: times (sorted), rows, spans (seconds that each set covers): (sets,);
    result: (sets, periods).
    """
    total, found = np.cumsum(rows), []
    seconds = np.abs(times - times[0]) + np.maximum(spans, spans[0])
    for period in PERIODS:
        starts = find_starts(times // period.seconds)
        before = np.zeros(len(rows))
        before[starts] = (total - rows)[starts]
        within = total - np.maximum.accumulate(before)
        squares = rows * (2 * within - rows) / np.maximum(spans / period.seconds, 1)
        # a few hours around midnight are not two days
        count = np.minimum(total**2 / np.cumsum(squares), seconds / period.seconds)
        found.append(np.maximum(count, 1) ** MEMORY_EXPONENT)
    return np.column_stack(found)


def find_starts(keys: Floats) -> NDArray[np.intp]:
    """Where each run of equal keys begins."""
    is_new = np.ones(len(keys), dtype=bool)
    is_new[1:] = keys[1:] != keys[:-1]
    return np.flatnonzero(is_new)
