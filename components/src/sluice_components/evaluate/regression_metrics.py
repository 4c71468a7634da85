"""Regression metrics, used for both point estimates and confidence intervals.

Some are means of a per-row loss, and the others need all rows. The values equal scikit-learn's.
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final

import numpy as np
from numpy.typing import NDArray
from scipy.stats import spearmanr

from sluice_components.holdout_predictions import RegressionPredictions
from sluice_components.project.metrics import RegressionMetric

Numbers = NDArray[np.float64]


def measure_regression(
    metric: RegressionMetric, predictions: RegressionPredictions
) -> float | None:
    """Return the metric, or None if it is undefined for these rows."""
    if predictions.rows == 0:
        return None
    if metric in ROW_ERRORS:
        errors = ROW_ERRORS[metric](predictions)
        return None if errors is None else float(errors.mean())
    return TABLE_METRICS[metric](predictions)


def _absolute_error(predictions: RegressionPredictions) -> Numbers:
    return np.abs(predictions.truth - predictions.predicted)


def _relative_error(predictions: RegressionPredictions) -> Numbers | None:
    if not predictions.truth.all():
        return None  # the relative error is undefined for a zero target
    return _absolute_error(predictions) / np.abs(predictions.truth)


def _pinball_loss(predictions: RegressionPredictions) -> Numbers | None:
    return predictions.losses if predictions.quantile else None


def _root_mean_squared_error(predictions: RegressionPredictions) -> float:
    return float(np.sqrt(np.square(_absolute_error(predictions)).mean()))


def _median_absolute_error(predictions: RegressionPredictions) -> float:
    return float(np.median(_absolute_error(predictions)))


def _r2(predictions: RegressionPredictions) -> float | None:
    if predictions.rows == 1:
        return None
    left = float(np.square(_absolute_error(predictions)).sum())
    whole = float(np.square(predictions.truth - predictions.truth.mean()).sum())
    if whole == 0:
        return float(left == 0)
    return 1 - left / whole


def _rank_correlation(predictions: RegressionPredictions) -> float:
    """Return Spearman's correlation, or 0 if the predictions or the targets are constant."""
    if not (np.ptp(predictions.predicted) and np.ptp(predictions.truth)):
        return 0.0
    return float(spearmanr(predictions.predicted, predictions.truth).statistic)


def _interval_coverage(predictions: RegressionPredictions) -> float | None:
    if predictions.interval is None:
        return None
    margins = predictions.interval.find_margins(predictions.predicted)
    return float((_absolute_error(predictions) <= margins).mean())


ROW_ERRORS: Final[Mapping[RegressionMetric, Callable[[RegressionPredictions], Numbers | None]]] = (
    MappingProxyType(
        {
            RegressionMetric.MEAN_ABSOLUTE_ERROR: _absolute_error,
            RegressionMetric.MEAN_ABSOLUTE_PERCENTAGE_ERROR: _relative_error,
            RegressionMetric.PINBALL_LOSS: _pinball_loss,
        }
    )
)
"""Metrics that are the mean of a per-row error."""
TABLE_METRICS: Final[Mapping[RegressionMetric, Callable[[RegressionPredictions], float | None]]] = (
    MappingProxyType(
        {
            RegressionMetric.ROOT_MEAN_SQUARED_ERROR: _root_mean_squared_error,
            RegressionMetric.MEDIAN_ABSOLUTE_ERROR: _median_absolute_error,
            RegressionMetric.R2: _r2,
            RegressionMetric.RANK_CORRELATION: _rank_correlation,
            RegressionMetric.INTERVAL_COVERAGE: _interval_coverage,
        }
    )
)
"""Metrics computed from all rows together."""
