"""Correlation between the scores of rows from the same hour or the same day.

A thousand flights on one stormy day carry little more information about a model than ten of them. A
mean has the variance of one row times `1 / rows + correlation / independent periods`.

Source: Kish, Survey Sampling (1965), for the design effect. Von Neumann, The mean square successive
difference (1941), for an estimate that is robust to a lasting shift.
"""

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from sluice_package.shares import Floats
from sluice_package.variation import DAY, HOUR


class Period(NamedTuple):
    """A length of time within which rows may be correlated."""

    seconds: float
    lag: int
    """Distance between the periods that are compared. Adjacent periods are too correlated."""
    least: int
    """Minimum number of periods needed for an estimate."""
    usual_share: float
    """Quantile up to which differences are typical. Outliers, such as an outage, are capped."""


PERIODS: Final = (Period(HOUR, 6, 24, 1.0), Period(DAY, 2, 5, 0.8))
MAX_DIFFERENCE: Final = 2.5
"""Cap on a difference, as a multiple of the largest typical difference."""
PROOF_ERRORS: Final = 2.0
"""A correlation below this many standard errors is treated as noise."""
MEMORY_EXPONENT: Final = 0.56
"""Weather and seasons persist, so n consecutive periods count as n**exponent independent ones.

Source: Hurst, Long-term storage capacity of reservoirs (1951): 2 - 2H, with H about 0.72.
"""


def measure_correlation(
    period: Period, times: Floats, rows: Floats, totals: Floats, squares: Floats
) -> Floats:
    """Return the share of each score's variance that rows of the same period have in common.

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
    # A squared normal variable has a variance of 2, and differences that share a period add 1.
    error = np.sqrt(3 * np.sum((weights * chance) ** 2))
    shares: Floats = np.where(
        excess > PROOF_ERRORS * error, np.minimum(excess / weights.sum() / 2, 1), 0
    )
    return shares


def count_periods(times: Floats, rows: Floats, spans: Floats) -> Floats:
    """Return the cumulative number of independent periods after each set of rows.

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
        # A few hours around midnight must not count as two days.
        count = np.minimum(total**2 / np.cumsum(squares), seconds / period.seconds)
        found.append(np.maximum(count, 1) ** MEMORY_EXPONENT)
    return np.column_stack(found)


def find_starts(keys: Floats) -> NDArray[np.intp]:
    """Return the index at which each run of equal keys starts."""
    is_new = np.ones(len(keys), dtype=bool)
    is_new[1:] = keys[1:] != keys[:-1]
    return np.flatnonzero(is_new)
