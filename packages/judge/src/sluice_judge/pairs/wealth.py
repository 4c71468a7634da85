"""E-values and bounds from the moments of paired losses.

The moments are those of `error_gain.to_counts`: the count, the sums of stable's and the candidate's
losses, the sums of their squares, and the sum of their products. Each function of the type `Bet`
returns log e-values against "the expected gain is at most 0", for moments of the shape (batch, 6).
"""

from collections.abc import Callable
from functools import lru_cache
from math import exp, inf

import numpy as np

from sluice_judge.bounded_error import log_stakes
from sluice_judge.e_values import (
    BETS,
    BoolArray,
    FloatArray,
    confidence_bound,
    exceeds_threshold,
    log_e_value,
)
from sluice_judge.error_gain import Gain
from sluice_judge.unbounded_mean import MIN_EFFECTIVE_SIZE, TUNED, log_mixture

Bet = Callable[[FloatArray, Gain], FloatArray]
_FARTHEST_LOG_RATIO = 5.0
_TUNED_PAIRS = 250.0
"""Makes the normal mixture most efficient at the 2,000 labels that a drafted gate waits for."""
_SWAPPED = [0, 2, 1, 4, 3, 5]


def bet_on_errors(moments: FloatArray, gain: Gain) -> FloatArray:
    """Bet on losses of 0 or 1, whose moments determine the exact wealth."""
    return _bet_on_cells(moments, _compute_payoffs(gain))


def _bet_on_cells(moments: FloatArray, payoffs: FloatArray) -> FloatArray:
    count, stable, candidate, _, _, both = moments.T
    cells = np.array((count - stable - candidate + both, stable - both, candidate - both, both))
    return log_e_value((cells[..., None] * payoffs).sum(axis=0))


def _compute_payoffs(*gains: Gain) -> FloatArray:
    """Return the log return of each bet, with the shape (4 cells, gains, bets)."""
    old, new, constant = np.array(gains).T
    results = np.array((constant, constant + old, constant + new, constant + old + new))
    results /= np.maximum(-results.min(axis=0), 1.0)
    growth: FloatArray = np.log1p(results[..., None] * BETS)
    return growth


@lru_cache(maxsize=64)
def _compute_ratio_payoffs(log_ratios: tuple[float, ...]) -> FloatArray:
    """Return the payoffs for one round of a search. All searches share a few grids."""
    return _compute_payoffs(*(gain_over_ratio(exp(one)) for one in log_ratios))


def bet_on_bounded(moments: FloatArray, gain: Gain, highest: float) -> FloatArray:
    """Bet on losses from 0 to `highest`."""
    return log_e_value(log_stakes(moments, gain, highest))


def bet_on_mean(
    moments: FloatArray, gain: Gain, more_variance: FloatArray | float = 0.0
) -> FloatArray:
    """Bet on values without bounds. The error rate is asymptotic, so few rows are no evidence."""
    total, squares = gain.sums(moments)
    count = np.maximum(moments[:, 0], 0.0)
    logs = log_mixture(total, squares + more_variance, count * TUNED / _TUNED_PAIRS)
    return np.where(count >= MIN_EFFECTIVE_SIZE, logs, 0.0)


def bet_on_unbounded(moments: FloatArray, gain: Gain) -> FloatArray:
    """Bet on losses without an upper bound, once no few rows dominate either sum."""
    is_spread = (moments[:, 1:3] ** 2 >= MIN_EFFECTIVE_SIZE * moments[:, 3:5]).all(axis=1)
    return np.where(is_spread, bet_on_mean(moments, gain), 0.0)


def gain_over_ratio(ratio: float) -> Gain:
    """Return the candidate's hits minus `ratio` times stable's. A hit is a loss of 0."""
    return Gain(ratio, -1.0, 1.0 - ratio)


def find_lowest_ratio(moments: FloatArray, alpha: float) -> float:
    """Return an anytime-valid lower bound on the candidate's hits divided by stable's."""

    def rejected(logs: FloatArray) -> BoolArray:
        payoffs = _compute_ratio_payoffs(tuple(logs.tolist()))
        return exceeds_threshold(_bet_on_cells(moments[None], payoffs), alpha)

    found = confidence_bound(rejected, -_FARTHEST_LOG_RATIO, _FARTHEST_LOG_RATIO)
    return 0.0 if found is None else exp(found)


def find_highest_ratio(moments: FloatArray, alpha: float) -> float:
    """Return an anytime-valid upper bound on the candidate's hits divided by stable's."""
    inverse = find_lowest_ratio(moments[_SWAPPED], alpha)
    return 1.0 / inverse if inverse else inf
