"""Measured and estimated accuracy or mean absolute error over time."""

import numpy as np
from sluice_core.api.modelmonitor import Measurement
from sluice_package.shares import Floats

from sluice_monitor.performance.estimate import UNCERTAINTY, estimate_losses
from sluice_monitor.performance.evidence import Evidence
from sluice_monitor.performance.history import INTERVAL_ERRORS, History
from sluice_monitor.performance.scores import LOSS, LOSS_SQUARES


def list_measured(labels: History, *, is_classifier: bool) -> tuple[Measurement, ...]:
    """Return the metric measured from labels, for each window."""
    points = labels.merge_to_points()
    if not len(rows := points.rows):
        return ()
    losses = points.sums[:, LOSS] / rows
    if is_classifier:
        return list_accuracies(points, losses, rows)
    variances = np.maximum(points.sums[:, LOSS_SQUARES] / rows - losses**2, 0)
    return _list_errors(points, losses, np.sqrt(variances / np.maximum(rows - 1, 1)))


def list_estimated(estimates: History, evidence: Evidence) -> tuple[Measurement, ...]:
    """Return the metric estimated from predictions, for each window."""
    points, holdout = estimates.merge_to_points(), evidence.holdout
    if not len(points.rows):
        return ()
    periods = np.array(holdout.periods) if holdout.correlations else np.full(2, np.inf)
    losses, errors = estimate_losses(points, evidence.correlations[:, 1:2], periods)
    if not evidence.calibration.classes:
        return _list_errors(points, losses, errors)
    # the effective sample size for this error; if the error is 0, use the rows of both sides
    rows, variances = points.rows / (1 + points.sums[:, UNCERTAINTY]), losses * (1 - losses)
    np.divide(variances, errors**2, out=rows, where=(variances > 0) & (errors > 0))
    return list_accuracies(points, losses, rows)


def list_accuracies(points: History, losses: Floats, rows: Floats) -> tuple[Measurement, ...]:
    """Return accuracies with their confidence intervals.

    Source: Wilson (1927), the score interval of a proportion.
    """
    shares, pull = np.clip(1 - losses, 0, 1), INTERVAL_ERRORS**2 / rows
    middle = (shares + pull / 2) / (1 + pull)
    half = np.sqrt(pull * shares * (1 - shares) + pull**2 / 4) / (1 + pull)
    return points.to_measurements(shares, np.maximum(middle - half, 0), middle + half)


def _list_errors(points: History, losses: Floats, errors: Floats) -> tuple[Measurement, ...]:
    """Return errors with multiplicative intervals, because a mean error is right-skewed."""
    half = INTERVAL_ERRORS * errors
    middle = np.hypot(losses, half)
    return points.to_measurements(losses, middle - half, middle + half)
