"""A model of the Mann-Whitney judge that Kayenta documents. Kayenta itself is not run.

Each minute of each revision gives one error rate. The difference is High when the lower end of the
98% confidence interval of the shift between the two series is above a quarter of the estimated
shift. A High critical metric fails the canary. From minute 10, all minutes so far are evaluated
every five minutes. Kayenta's guide recommends 50 points, which a 30-minute run does not provide.

Source: Kayenta's NetflixACAJudge and MannWhitneyClassifier (tolerance 0.25, confidence 0.98);
interval by Hodges and Lehmann, with the normal approximation of the rank sum.
"""

import numpy as np
from detection import Detection
from numpy.typing import NDArray
from traffic import LOOK_SECONDS

FloatArray = NDArray[np.float64]

MINUTE = 60
FIRST, EVERY = 10, 5
"""Minutes."""
NORMAL_QUANTILE = 2.3263
"""The 99th percentile of the standard normal distribution, which leaves 1% on each side."""
TOLERANCE = 0.25
BLOCK = 250
"""Runs per batch. Each run needs all pairwise differences between two series."""


def mann_whitney_like(looks: list[FloatArray]) -> Detection:
    """Return when the canary fails in each run.

    Shapes: looks: each (runs, 4), columns as those of `Traffic`.
    """
    per_minute = MINUTE // LOOK_SECONDS
    counts = np.stack(looks, axis=1)
    runs, all_looks, columns = counts.shape
    minutes = counts.reshape(runs, all_looks // per_minute, per_minute, columns).sum(axis=2)
    stable = minutes[..., 1] / np.maximum(minutes[..., 0], 1)
    candidate = minutes[..., 3] / np.maximum(minutes[..., 2], 1)
    blocks = range(0, runs, BLOCK)
    return Detection(
        np.concatenate([_failed(stable[b : b + BLOCK], candidate[b : b + BLOCK]) for b in blocks])
    )


def _failed(stable: FloatArray, candidate: FloatArray) -> FloatArray:
    at = np.full(len(stable), np.inf)
    for minute in range(FIRST, stable.shape[1] + 1, EVERY):
        high = _is_high(stable[:, :minute], candidate[:, :minute]) & np.isinf(at)
        at[high] = minute * MINUTE
    return at


def _is_high(stable: FloatArray, candidate: FloatArray) -> NDArray[np.bool_]:
    points = stable.shape[1]
    shifts = np.sort((candidate[:, :, None] - stable[:, None, :]).reshape(len(stable), -1), axis=1)
    spread = (points**2 * (2 * points + 1) / 12) ** 0.5
    rank = int(points**2 / 2 - NORMAL_QUANTILE * spread)
    estimate = np.median(shifts, axis=1)
    high: NDArray[np.bool_] = shifts[:, rank] > TOLERANCE * np.abs(estimate)
    return high
