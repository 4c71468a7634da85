"""The arithmetic of the tests, on arrays with a leading batch axis. One gate is a batch of one.

Wealth is stored as a logarithm, one number per alternative, and the e-value is the unweighted mean
wealth. No sum runs across the batch or through BLAS, so a row's result is bit-identical at any
batch size.

A confidence bound is found by searching for where a one-sided test stops rejecting.
"""

from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

FloatArray = NDArray[np.float64]
BoolArray = NDArray[np.bool_]

POINTS = 64
"""Number of alternatives in each mixture."""
GREATEST_E = 1e300
"""Cap for reported e-values, which keeps them valid JSON numbers."""

_STEPS = np.arange(POINTS, dtype=np.float64) / POINTS
HARM_TILTS: FloatArray = 50.0 ** (_STEPS + 1 / POINTS)
"""Odds ratios of the harm alternatives to the hypothesis: (1, 50], evenly log-spaced."""
SAFE_TILTS: FloatArray = 0.2 ** (1.0 - _STEPS)
"""Odds ratios of the safety alternatives to the hypothesis: [0.2, 1), evenly log-spaced."""
BETS: FloatArray = np.linspace(0.01**0.5, 0.8**0.5, POINTS) ** 2
"""Stakes on the next pair, from 0.01 to 0.8. Even spacing of the square roots is nearly optimal for
both rare (5%) and common (20%) disagreement.
"""
COARSE = 16
"""Number of alternatives per layer in a gate with many layers (classes, bins or boundaries)."""
HALF = POINTS // 2
"""Alternatives on each side of a two-sided mixture."""

_ROUNDS = 3
_PIECES = 16
_BISECTIONS = 10


def _from_one(farthest: float, points: int) -> FloatArray:
    """Return a grid from near 1 to `farthest`, evenly spaced in the root of the logarithm.

    Steps are small near 1, so that a small difference does not fall between two points.
    """
    grid: FloatArray = farthest ** ((np.arange(points, dtype=np.float64) + 1.0) / points) ** 2
    return grid


COARSE_UP: FloatArray = _from_one(20.0, COARSE)
COARSE_DOWN: FloatArray = _from_one(0.2, COARSE)
DOWN: FloatArray = _from_one(0.2, HALF)
"""The alternatives on one side of a two-sided safety test. The other side uses their inverses."""
SPLIT_TILTS: FloatArray = np.concatenate((1 / _from_one(2.5, HALF)[::-1], _from_one(2.5, HALF)))
"""Odds ratios of the candidate's actual to its desired share: 12% instead of 10% is 1.23."""


def log_likelihood_ratio(
    successes: FloatArray, trials: FloatArray, share: FloatArray, tilts: FloatArray
) -> FloatArray:
    """Return the log likelihood ratio of `tilts` times the odds of `share`, against `share`.

    Shapes: successes, trials: (batch,); share: (batch,) or (1,); tilts: (points,); result:
    (batch, points).
    """
    per_trial = np.log1p(share[:, None] * (tilts - 1.0))
    log_ratios: FloatArray = successes[:, None] * np.log(tilts) - trials[:, None] * per_trial
    return log_ratios


def betting_log_wealth(
    losses: FloatArray, draws: FloatArray, gains: FloatArray, mean: FloatArray
) -> FloatArray:
    """Return the log wealth of betting that results of -1, 0 and 1 average more than `mean`.

    Stakes shrink for a positive mean, so that no single result can lose all wealth.

    Shapes: losses, draws, gains: (batch,); mean: (batch,) or (1,); result: (batch, points).
    Source: Waudby-Smith, Ramdas: Estimating means of bounded random variables by betting, 2023.
    """
    stakes = BETS / (1.0 + np.maximum(mean, 0.0))[:, None]
    log_wealth: FloatArray = (
        losses[:, None] * np.log1p(stakes * (-1.0 - mean[:, None]))
        + draws[:, None] * np.log1p(stakes * -mean[:, None])
        + gains[:, None] * np.log1p(stakes * (1.0 - mean[:, None]))
    )
    return log_wealth


def log_e_value(log_wealth: FloatArray) -> FloatArray:
    """Return the logarithm of the mean wealth, without overflow.

    Shapes: log_wealth: (batch, points); result: (batch,).
    """
    top = log_wealth.max(axis=-1, keepdims=True)
    relative: FloatArray = np.add.reduce(np.exp(log_wealth - top), axis=-1)
    total: FloatArray = top[:, 0] + np.log(relative / log_wealth.shape[-1])
    return total


def log_mean(logs: FloatArray, places: int) -> float:
    """Return the log mean of the e-values, padded with ones to a fixed number of places.

    The number of places must not depend on the data, or the mean is not a valid e-value.

    Shapes: logs: any.
    """
    padded = np.zeros((1, places))
    padded[0, : logs.size] = logs.ravel()
    return float(log_e_value(padded)[0])


def exceeds_threshold(log_e_values: FloatArray, alpha: float) -> BoolArray:
    """Return whether each e-value has reached 1/alpha.

    Source: Ville's inequality. Under the hypothesis, this has probability at most alpha.
    """
    reached: BoolArray = log_e_values >= -np.log(alpha)
    return reached


def confidence_bound(
    rejected: Callable[[FloatArray], BoolArray], outer: float, inner: float
) -> float | None:
    """Return the rejected value nearest to `inner`, within 1/4,096 of the distance, or None.

    `rejected` must be true from `outer` up to some value and false beyond it. The result errs
    outwards, so a bound is slightly too wide and never too narrow.
    """
    found: float | None = None
    for _ in range(_ROUNDS):
        points = np.linspace(outer, inner, _PIECES + 1)
        hits = rejected(points)
        count = _PIECES + 1 if hits.all() else int(hits.argmin())
        if count == 0:
            return found
        found = outer = float(points[count - 1])
        inner = float(points[min(count, _PIECES)])
    return found


def find_limit(is_rejected: Callable[[float], bool], estimate: float, step: float) -> float | None:
    """Return the rejected value nearest to the estimate, within 64 steps, or None.

    Unlike `confidence_bound`, it tests one value at a time. It also errs outwards.
    """
    distant = (estimate + step * (1 << power) for power in range(7))
    inner, outer = estimate, next(filter(is_rejected, distant), None)
    if outer is None:
        return None
    for _ in range(_BISECTIONS):
        middle = (inner + outer) / 2
        inner, outer = (inner, middle) if is_rejected(middle) else (middle, outer)
    return outer
