"""Models of the threshold checks that two rollout controllers document. Neither one is run.

F-like is Flagger's success-rate metric. It requires at least 99% over the last minute, checks every
minute, and stops at 5 failed checks in total. The limit is checked before the metric, so the
rollback happens one tick after the fifth failure.

A-like is an Argo Rollouts analysis. Every minute, less than 95% over the last minute is a failure.
More than `failureLimit` (3) failures abort the rollout immediately.
"""

import numpy as np
from detection import Detection
from numpy.typing import NDArray
from traffic import LOOK_SECONDS

CHECK_SECONDS = 60
FLAGGER_RATE, FLAGGER_FAILURES = 0.01, 5
ARGO_RATE, ARGO_FAILURES = 0.05, 4
STRICT_ARGO_RATE, STRICT_ARGO_FAILURES = 0.01, 1


def flagger_like(totals: NDArray[np.float64], bad: NDArray[np.float64]) -> Detection:
    """Shapes: totals, bad: (runs, looks), of the candidate."""
    at = _failed_often(totals, bad, FLAGGER_RATE, FLAGGER_FAILURES) + CHECK_SECONDS
    return Detection(np.where(at <= totals.shape[1] * LOOK_SECONDS, at, np.inf))


def argo_like(totals: NDArray[np.float64], bad: NDArray[np.float64]) -> Detection:
    """Shapes: totals, bad: (runs, looks), of the candidate."""
    return Detection(_failed_often(totals, bad, ARGO_RATE, ARGO_FAILURES))


def strict_argo_like(totals: NDArray[np.float64], bad: NDArray[np.float64]) -> Detection:
    """Apply the Argo-like rule with a threshold of 99% and no failures allowed.

    Shapes: totals, bad: (runs, looks), of the candidate.
    """
    return Detection(_failed_often(totals, bad, STRICT_ARGO_RATE, STRICT_ARGO_FAILURES))


def _failed_often(
    totals: NDArray[np.float64], bad: NDArray[np.float64], rate: float, failures: int
) -> NDArray[np.float64]:
    """Return the time of the n-th failed check, or infinity if there is none."""
    looks = CHECK_SECONDS // LOOK_SECONDS
    by_minute = (len(totals), -1, looks)
    failed = bad.reshape(by_minute).sum(-1) > rate * totals.reshape(by_minute).sum(-1)
    often = failed.cumsum(axis=1) >= failures
    moment = CHECK_SECONDS * (1.0 + often.argmax(axis=1))
    return np.where(often.any(axis=1), moment, np.inf)
