"""The formulas of the metrics, used for both point estimates and confidence intervals.

A classification metric is computed from the confusion matrix, as the mean of a per-row loss, or
from the rows ranked by score. The ranking is computed once for all bootstrap draws. With more than
two classes, precision, recall, F1, ROC AUC and average precision are one-vs-rest macro averages.
With two, they refer to the second class.

Some regression metrics are means of a per-row loss, and the others need all rows. The values of all
metrics equal scikit-learn's.
"""

from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from scipy.stats import spearmanr
from sluice_core.loss import is_valid

from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
    compute_custom_losses,
)
from sluice_components.project.metrics import AnyMetric, Metric, RegressionMetric

Numbers = NDArray[np.float64]
Tables = NDArray[Any]

_OPTIONAL: Final = frozenset({RegressionMetric.RANK_CORRELATION})


def measure(metric: AnyMetric, predictions: AnyPredictions) -> float | None:
    """Return the metric, or None if it is undefined for this model and these rows."""
    if metric == Metric.CUSTOM_LOSS:
        losses = find_custom_losses(predictions)
        return None if losses is None else float(losses.mean())
    match metric, predictions:
        case RegressionMetric(), RegressionPredictions():
            return measure_regression(metric, predictions)
        case Metric(), Predictions():
            return _measure_classes(metric, predictions)
        case _:
            return None


def find_custom_losses(predictions: AnyPredictions) -> Numbers | None:
    """Return each row's custom loss, or None unless all of them are valid."""
    losses = compute_custom_losses(predictions) if predictions.rows else None
    return losses if losses is not None and is_valid(losses).all() else None


def _measure_classes(metric: Metric, predictions: Predictions) -> float | None:
    if predictions.rows == 0:
        return None
    if metric in CONFUSION_METRICS:
        return float(
            CONFUSION_METRICS[metric](confusion_table(predictions), binary=predictions.binary)
        )
    if metric in ROW_METRICS:
        losses = ROW_METRICS[metric](predictions)
        return None if losses is None else float(losses.mean())
    return _measure_ranking(metric, predictions)


def measure_all(predictions: AnyPredictions, requested: Container[str] = ()) -> dict[str, float]:
    """Return every metric that is defined. Optional ones are included only if requested."""
    metrics = (m for m in (*Metric, *RegressionMetric) if m not in _OPTIONAL or m in requested)
    values = ((metric, measure(metric, predictions)) for metric in metrics)
    return {metric.value: value for metric, value in values if value is not None}


def confusion_table(predictions: Predictions) -> NDArray[np.int64]:
    """Return the confusion matrix, with true classes as rows and predictions as columns."""
    width = len(predictions.classes)
    cells = np.bincount(predictions.truth * width + predictions.predicted, minlength=width * width)
    return cells.reshape(width, width)


def positive_classes(predictions: Predictions) -> tuple[int, ...]:
    """Return the classes to score one-vs-rest: the second of two, or else all of them."""
    return (1,) if predictions.binary else tuple(range(len(predictions.classes)))


def _accuracy(tables: Tables, *, binary: bool) -> Numbers:
    return _ratio(_diagonal(tables).sum(-1), tables.sum((-2, -1)))


def _balanced_accuracy(tables: Tables, *, binary: bool) -> Numbers:
    rows = tables.sum(-1)
    return _mean_where(_ratio(_diagonal(tables), rows), rows > 0)


def _precision(tables: Tables, *, binary: bool) -> Numbers:
    return _average_over_classes(tables, _ratio(_diagonal(tables), tables.sum(-2)), binary=binary)


def _recall(tables: Tables, *, binary: bool) -> Numbers:
    return _average_over_classes(tables, _ratio(_diagonal(tables), tables.sum(-1)), binary=binary)


def _f1(tables: Tables, *, binary: bool) -> Numbers:
    called_or_true = tables.sum(-1) + tables.sum(-2)
    return _average_over_classes(
        tables, _ratio(2 * _diagonal(tables), called_or_true), binary=binary
    )


def _average_over_classes(tables: Tables, per_class: Numbers, *, binary: bool) -> Numbers:
    if binary:
        return np.asarray(per_class[..., 1])
    return _mean_where(per_class, (tables.sum(-1) + tables.sum(-2)) > 0)


def _diagonal(tables: Tables) -> Tables:
    return np.diagonal(tables, axis1=-2, axis2=-1)


def _ratio(part: Tables, whole: Tables) -> Numbers:
    return np.asarray(part / np.maximum(whole, 1))


def _mean_where(values: Numbers, there: NDArray[np.bool_]) -> Numbers:
    return np.asarray((values * there).sum(-1) / np.maximum(there.sum(-1), 1))


def _squared_error(predictions: Predictions) -> Numbers | None:
    if predictions.probability is None:
        return None
    truth = np.zeros_like(predictions.probability)
    truth[np.arange(predictions.rows), predictions.truth] = 1.0
    # both classes have the same error, which the usual binary Brier score counts once
    share = 0.5 if predictions.binary else 1.0
    return np.asarray(share * ((predictions.probability - truth) ** 2).sum(axis=1))


def _log_loss(predictions: Predictions) -> Numbers | None:
    if predictions.probability is None:
        return None
    told = predictions.probability[np.arange(predictions.rows), predictions.truth]
    least = np.finfo(np.float64).eps
    return np.asarray(-np.log(np.clip(told, least, 1 - least)))


def _measure_ranking(metric: Metric, predictions: Predictions) -> float | None:
    if predictions.ranking is None:
        return None
    values = []
    for position in positive_classes(predictions):
        is_positive = predictions.truth == position
        if is_positive.any() and not is_positive.all():
            order = rank_rows(predictions.ranking[:, position], is_positive)
            values.append(RANKING_METRICS[metric](order, None))
    return float(np.mean(values)) if values else None


@dataclass(frozen=True, slots=True, kw_only=True)
class RankedRows:
    """Rows sorted by descending score.

    Shapes:
        order, positive: (rows,)
        ends: (distinct scores,) position of the last row of each score
        scores: (distinct scores,)
    """

    order: NDArray[np.int64]
    positive: NDArray[np.bool_]
    ends: NDArray[np.int64]
    scores: Numbers


def rank_rows(score: Numbers, positive: NDArray[np.bool_]) -> RankedRows:
    """Sort the rows by descending score, grouping ties."""
    order = np.argsort(-score, kind="stable")
    falling = score[order]
    ends = np.flatnonzero(np.append(np.diff(falling) != 0, True))
    return RankedRows(order=order, positive=positive[order], ends=ends, scores=falling[ends])


def count_above(rows: RankedRows, weights: Numbers | None) -> tuple[Numbers, Numbers]:
    """Return the positives and negatives at or above each distinct score, starting with 0."""
    each = np.ones(len(rows.order)) if weights is None else weights[rows.order]
    hits = np.cumsum(each * rows.positive)[rows.ends]
    alarms = np.cumsum(each * ~rows.positive)[rows.ends]
    return np.append(0.0, hits), np.append(0.0, alarms)


def area_under_roc(rows: RankedRows, weights: Numbers | None) -> float:
    """Return the probability that a positive row outranks a negative one. Ties count half."""
    hits, alarms = count_above(rows, weights)
    return float(np.trapezoid(hits, alarms) / max(hits[-1] * alarms[-1], 1e-300))


def average_precision(rows: RankedRows, weights: Numbers | None) -> float:
    """Return the mean precision over all scores, weighted by the increase in recall.

    Source: the definition of scikit-learn's `average_precision_score`.
    """
    hits, alarms = count_above(rows, weights)
    precision = hits[1:] / np.maximum(hits[1:] + alarms[1:], 1e-300)
    return float((np.diff(hits) * precision).sum() / max(hits[-1], 1e-300))


CONFUSION_METRICS: Final[Mapping[Metric, Callable[..., Numbers]]] = MappingProxyType(
    {
        Metric.ACCURACY: _accuracy,
        Metric.BALANCED_ACCURACY: _balanced_accuracy,
        Metric.PRECISION: _precision,
        Metric.RECALL: _recall,
        Metric.F1: _f1,
    }
)
"""Metrics computed from the confusion matrix."""
ROW_METRICS: Final[Mapping[Metric, Callable[[Predictions], Numbers | None]]] = MappingProxyType(
    {
        Metric.BRIER: _squared_error,
        Metric.LOG_LOSS: _log_loss,
    }
)
"""Metrics that are the mean of a per-row loss."""
RANKING_METRICS: Final = MappingProxyType(
    {
        Metric.ROC_AUC: area_under_roc,
        Metric.AVERAGE_PRECISION: average_precision,
    }
)
"""Metrics computed from ranked rows and optional row weights."""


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
