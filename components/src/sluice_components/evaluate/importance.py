"""Permutation importance: how much the score drops when one feature is shuffled.

Source: Breiman (2001), Random Forests, Machine Learning 45, section 10. Here it is applied to any
model, on hold-out rows.
"""

from collections.abc import Iterator
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from sluice_components.evaluate.metrics import measure, positive_classes
from sluice_components.evaluation_report import Importance
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
    predict_again,
    rank_again,
)
from sluice_components.project.metrics import AnyMetric, Metric, RegressionMetric

REPEATS: Final = 5
"""Shuffles of each feature."""
MOST_ROWS: Final = 2000
"""The maximum sample size, which is enough to rank features and affordable for slow models."""
MOST_ANSWERS: Final = 2_000_000
"""A limit on rows x features x repeats, which determines run time. Wide data gets fewer rows."""
LEAST_ROWS: Final = 200


def importance_metric(predictions: AnyPredictions) -> AnyMetric:
    """Return R² for regression, ROC AUC if it is defined, and accuracy otherwise."""
    if isinstance(predictions, RegressionPredictions):
        return RegressionMetric.R2
    return Metric.ACCURACY if measure(Metric.ROC_AUC, predictions) is None else Metric.ROC_AUC


def importances(
    model: Any,
    inputs: pd.DataFrame,
    predictions: AnyPredictions,
    seed: int,
    train: pd.DataFrame | None = None,
) -> tuple[Importance, ...]:
    """Return the importance of each feature, highest first. The result is deterministic."""
    random = np.random.default_rng(seed)
    # scoring each class costs as much as one model per class
    scores = len(positive_classes(predictions)) if isinstance(predictions, Predictions) else 1
    rows = draw_rows(len(inputs), len(inputs.columns) * scores, random)
    some, known = inputs.iloc[rows].reset_index(drop=True), predictions.at(rows)
    metric = importance_metric(known)
    whole = measure(metric, known) or 0.0
    found, repeated = [], pd.concat([some] * REPEATS, ignore_index=True)
    for feature in inputs.columns:
        scored = _shuffled(model, repeated, known, feature, random, metric)
        losses = [whole - value for value in scored]
        mean, deviation = float(np.mean(losses)), float(np.std(losses))
        varies = all(
            frame[feature].nunique(dropna=False) > 1  # noqa: PD101 - handles missing values
            for frame in (some, train)
            if frame is not None and feature in frame
        )
        found.append(
            Importance(feature=str(feature), mean=mean, deviation=deviation, is_measured=varies)
        )
    return tuple(sorted(found, key=lambda one: -one.mean))


def draw_rows(rows: int, features: int, random: np.random.Generator) -> NDArray[np.int64]:
    """Return the sorted indices of a sample that is small enough to predict repeatedly."""
    affordable = MOST_ANSWERS // max(features * REPEATS, 1)
    size = min(rows, max(LEAST_ROWS, min(MOST_ROWS, affordable)))
    return np.sort(random.choice(rows, size=size, replace=False))


def _shuffled(
    model: Any,
    repeated: pd.DataFrame,
    known: AnyPredictions,
    feature: Any,
    random: np.random.Generator,
    metric: AnyMetric,
) -> Iterator[float]:
    order = np.concatenate([random.permutation(known.rows) for _ in range(REPEATS)])
    many = repeated.copy(deep=False)
    many[feature] = repeated[feature].iloc[order].reset_index(drop=True)
    # predict all repeats at once, because the overhead per call dominates
    answers = known.at(np.tile(np.arange(known.rows), REPEATS))
    if metric is Metric.ROC_AUC and isinstance(answers, Predictions):
        answers = rank_again(model, many, answers)
    else:
        answers = predict_again(model, many, answers)
    for part in np.split(np.arange(len(many)), REPEATS):
        yield measure(metric, answers.at(part)) or 0.0
