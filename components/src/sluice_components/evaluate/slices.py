"""Evaluates the model on slices of the hold-out, one per value of a column."""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from scipy.stats import t
from sluice_package.segments import MAX_VALUES, MISSING, OTHER, name_ranges

from sluice_components.evaluate.metrics import measure
from sluice_components.evaluation_report import Group, RegressionGroup, Slice, wilson_interval
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
)
from sluice_components.project.metrics import Metric, RegressionMetric
from sluice_components.ranges import split_into_ranges

MOST_GROUPS: Final = MAX_VALUES
"""The maximum number of values shown. The rest are combined into one group."""
LEAST_ROWS: Final = 30
"""Smaller groups are shown but excluded from gaps, because they are too noisy."""


def slice_by(column: str, values: "pd.Series[Any]", predictions: AnyPredictions) -> Slice:
    """Compute metrics per value. Values are ordered by frequency, and ranges ascending."""
    names = name_groups(values)
    sizes = names.value_counts()
    order = list(sizes.index)
    if isinstance(names.dtype, pd.CategoricalDtype):
        order = [name for name in names.cat.categories if sizes[name]]
    shown = order[:MOST_GROUPS]
    groups = [
        _measure_group(str(name), predictions.at((names == name).to_numpy())) for name in shown
    ]
    if len(order) > MOST_GROUPS:
        groups.append(_measure_group(OTHER, predictions.at((~names.isin(shown)).to_numpy())))
    return Slice(column=column, groups=tuple(groups), gaps=_find_gaps(groups))


def name_groups(values: "pd.Series[Any]") -> "pd.Series[Any]":
    """Return each row's group name. Numeric ranges are returned as ordered categories."""
    if pd.api.types.is_numeric_dtype(values.dtype) and values.nunique() > MOST_GROUPS:
        return _name_ranges(values.astype("float64"))
    return values.astype("str").where(values.notna(), MISSING)


def _name_ranges(values: "pd.Series[float]") -> "pd.Series[Any]":
    codes, edges = split_into_ranges(values)
    names = name_ranges(edges.tolist())
    ordered = pd.CategoricalDtype([*names, MISSING], ordered=True)
    return codes.map(dict(enumerate(names))).fillna(MISSING).astype(ordered)


def _measure_group(name: str, predictions: AnyPredictions) -> Group | RegressionGroup:
    if isinstance(predictions, RegressionPredictions):
        return _measure_errors(name, predictions)
    right = int((predictions.predicted == predictions.truth).sum())
    low, high = wilson_interval(right, predictions.rows)
    measured = {key: value(predictions) for key, value in _METRICS.items() if predictions.binary}
    return Group(
        value=name,
        rows=predictions.rows,
        accuracy=right / predictions.rows,
        accuracy_low=low,
        accuracy_high=high,
        metrics={key: value for key, value in measured.items() if value is not None},
    )


def _measure_errors(name: str, predictions: RegressionPredictions) -> RegressionGroup:
    errors, rows = predictions.predicted - predictions.truth, predictions.rows
    middle, spread = float(np.abs(errors).mean()), 0.0
    if rows > 1:
        spread = float(np.abs(errors).std(ddof=1) / np.sqrt(rows) * t.ppf(0.975, df=rows - 1))
    measured = {metric.value: measure(metric, predictions) for metric in _REGRESSION_METRICS}
    return RegressionGroup(
        value=name,
        rows=rows,
        mean_absolute_error=middle,
        mean_absolute_error_low=max(0.0, middle - spread),
        mean_absolute_error_high=middle + spread,
        metrics={"mean_error": float(errors.mean())}
        | {key: value for key, value in measured.items() if value is not None},
    )


def _find_gaps(groups: list[Group | RegressionGroup]) -> dict[str, float]:
    large = [group for group in groups if group.rows >= LEAST_ROWS]
    tables = [{group.score.name: group.score.value, **group.metrics} for group in large]
    names = {name for table in tables for name in table}
    gaps = {}
    for name in sorted(names):
        values = [table[name] for table in tables if name in table]
        if len(values) > 1:
            gaps[name] = max(values) - min(values)
    return gaps


def _share(predictions: Predictions, among: NDArray[np.bool_] | None, said: bool) -> float | None:
    rows = predictions.predicted if said else predictions.truth
    chosen = rows if among is None else rows[among]
    return float((chosen == 1).mean()) if len(chosen) else None


_METRICS: Mapping[str, Callable[[Predictions], float | None]] = MappingProxyType(
    {
        "positive_rate": lambda predictions: _share(predictions, None, said=False),
        "predicted_rate": lambda predictions: _share(predictions, None, said=True),
        "true_positive_rate": lambda predictions: _share(
            predictions, predictions.truth == 1, said=True
        ),
        "false_positive_rate": lambda predictions: _share(
            predictions, predictions.truth == 0, said=True
        ),
        "roc_auc": lambda predictions: measure(Metric.ROC_AUC, predictions),
        "brier": lambda predictions: measure(Metric.BRIER, predictions),
    }
)
"""Metrics for binary classification. The rates refer to the second (positive) class."""
_REGRESSION_METRICS: Final = (
    RegressionMetric.MEDIAN_ABSOLUTE_ERROR,
    RegressionMetric.INTERVAL_COVERAGE,
)
