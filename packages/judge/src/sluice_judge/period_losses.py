"""Compares two series of mean losses, with each period as one unit of evidence.

The rows of a period share one fit and one season, so their number adds no certainty about the
next period.
"""

from math import expm1, sqrt
from typing import Final, NamedTuple

import numpy as np
from sluice_core.types import Verdict

from sluice_judge.e_values import FloatArray

MIN_PERIODS: Final = 6
_SAFE_SCORE, _HARM_SCORE = 1.645, 2.326
"""A bound errs with 5% or 1%, like those of a default gate."""
_MAX_CORRELATION: Final = 0.6
_MAX_GAIN: Final = 3
"""Gains count up to this many margins. One huge gain would otherwise hide all others as noise."""


class PeriodComparison(NamedTuple):
    """The candidate's additional loss, relative to stable's mean loss."""

    verdict: Verdict
    loss: float
    low: float
    high: float


def compare_periods(stable: FloatArray, candidate: FloatArray, margin: float) -> PeriodComparison:
    """Return Safe if the loss is below the margin, or Harm if it is above half of it.

    Args:
        stable: The mean loss in each of at least `MIN_PERIODS` periods, in time order.
        candidate: The same for the candidate.
        margin: The acceptable relative loss.
    """
    losses = (candidate - stable) / (stable.mean() or candidate.mean() or 1.0)
    limited = np.maximum(losses, -_MAX_GAIN * margin)
    high = float(limited.mean()) + _measure_width(limited, _SAFE_SCORE)
    low = float(losses.mean()) - _measure_width(losses, _HARM_SCORE)
    undecided = Verdict.SAFE if high < margin else Verdict.INCONCLUSIVE
    verdict = Verdict.HARM if low > margin / 2 else undecided
    return PeriodComparison(verdict, float(losses.mean()), low, high)


def _measure_width(values: FloatArray, score: float) -> float:
    """Return the distance from the mean to its bound, allowing for correlated neighbours.

    Source: the variance of the mean of an AR(1) series, and the inverse of `one_look.convert_t`.
    """
    residuals, freedom = values - values.mean(), len(values) - 1
    squares = float(np.square(residuals).sum())
    lagged = float((residuals[1:] * residuals[:-1]).sum()) / (squares or 1.0)
    correlation = min(max(lagged + 1 / len(values), 0.0), _MAX_CORRELATION)
    t = sqrt(freedom * expm1((score * (8 * freedom + 3) / (8 * freedom + 1)) ** 2 / freedom))
    return t * sqrt(squares / freedom / len(values) * (1 + correlation) / (1 - correlation))
