"""Paired confidence intervals for the difference between two models on the same rows.

Each interval is for `new - champion`, with the sign chosen so that higher is better.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from scipy.stats import norm, t

from sluice_components.evaluate.metrics import (
    CONFUSION_METRICS,
    RANKING_METRICS,
    ROW_ERRORS,
    ROW_METRICS,
    find_custom_losses,
    measure,
    measure_regression,
    positive_classes,
    rank_rows,
)
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
)
from sluice_components.project.metrics import AnyMetric, Metric, RegressionMetric

Numbers = NDArray[np.float64]

TABLE_DRAWS: Final = 1000
"""Bootstrap draws for confusion matrices, which are cheap to resample."""
RANKING_DRAWS: Final = 400
"""Bootstrap draws for ranking and regression metrics. Each needs a pass over all rows."""
ROW_LOSSES: Final[dict[str, Callable[[Any], Numbers | None]]] = {
    **{metric.value: compute for metric, compute in ROW_METRICS.items()},
    **{metric.value: compute for metric, compute in ROW_ERRORS.items()},
    Metric.CUSTOM_LOSS.value: find_custom_losses,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Interval:
    """A two-sided interval."""

    low: float
    high: float
    method: str


def paired_interval(
    metric: AnyMetric, pair: tuple[AnyPredictions, AnyPredictions], confidence: float, seed: int
) -> Interval | None:
    """Return the interval of `new - champion`, or None if either model lacks the metric.

    Args:
        metric: The metric to compare.
        pair: The predictions of the new model and the champion, for the same rows and classes.
        confidence: The two-sided confidence level, such as 0.95.
        seed: The random seed for bootstrap intervals.
    """
    new, champion = pair
    random = np.random.default_rng(seed)
    match metric, new, champion:
        case Metric.ACCURACY, Predictions(), Predictions():
            return _proportion_interval(new, champion, confidence)
        case _ if compute := ROW_LOSSES.get(metric.value):
            fits = measure(metric, new) is not None
            return mean_interval(compute(new), compute(champion), confidence) if fits else None
        case Metric(), Predictions(), Predictions():
            draws = _resample_tables if metric in CONFUSION_METRICS else _resample_rankings
            return _bootstrap_interval(draws(metric, (new, champion), random), confidence)
        case RegressionMetric(), RegressionPredictions(), RegressionPredictions():
            return _bootstrap_interval(_resample_rows(metric, (new, champion), random), confidence)
        case _:
            return None


def _bootstrap_interval(differences: Numbers | None, confidence: float) -> Interval | None:
    if differences is None:
        return None
    tail = (1 - confidence) / 2
    low, high = np.quantile(differences, [tail, 1 - tail])
    method = f"paired bootstrap over rows, {len(differences)} draws"
    return Interval(low=float(low), high=float(high), method=method)


def _proportion_interval(new: Predictions, champion: Predictions, confidence: float) -> Interval:
    """Return the adjusted Wald interval, which stays valid if the models rarely disagree.

    Source: Bonett and Price (2012), Adjusted Wald confidence interval for a difference of
    binomial proportions based on paired data, J. Educ. Behav. Stat. 37(4).
    """
    right, champion_right = new.predicted == new.truth, champion.predicted == champion.truth
    trials = new.rows + 2
    better = (float((right & ~champion_right).sum()) + 1) / trials
    worse = (float((~right & champion_right).sum()) + 1) / trials
    middle = better - worse
    spread = np.sqrt((better + worse - middle**2) / trials) * norm.ppf((1 + confidence) / 2)
    return Interval(
        low=max(-1.0, float(middle - spread)),
        high=min(1.0, float(middle + spread)),
        method="paired proportions, adjusted Wald interval (Bonett and Price 2012)",
    )


def mean_interval(
    new: Numbers | None, champion: Numbers | None, confidence: float
) -> Interval | None:
    """Return the paired t interval for the new model's mean reduction in loss."""
    if new is None or champion is None or len(new) < 2:  # noqa: PLR2004 - variance needs two rows
        return None
    gain = champion - new  # a higher champion loss favours the new model
    middle = float(gain.mean())
    error = float(gain.std(ddof=1)) / np.sqrt(len(gain))
    spread = error * float(t.ppf((1 + confidence) / 2, df=len(gain) - 1))
    return Interval(low=middle - spread, high=middle + spread, method="paired t interval of means")


def _resample_tables(
    metric: Metric, pair: tuple[Predictions, Predictions], random: np.random.Generator
) -> Numbers:
    new, champion = pair
    width = len(new.classes)
    # rows with the same label and predictions are interchangeable, so resample their counts
    kinds, counts = np.unique(
        np.stack([new.truth, new.predicted, champion.predicted]), axis=1, return_counts=True
    )
    truth, answer, champion_answer = kinds
    value, gains = CONFUSION_METRICS[metric], np.empty(TABLE_DRAWS)
    for draw, times in enumerate(random.multinomial(new.rows, counts / new.rows, TABLE_DRAWS)):
        ours = _table(truth * width + answer, times, width)
        theirs = _table(truth * width + champion_answer, times, width)
        gains[draw] = value(ours, binary=new.binary) - value(theirs, binary=new.binary)
    return gains


def _table(cells: NDArray[np.int64], times: NDArray[np.int64], width: int) -> Numbers:
    counts = np.bincount(cells, weights=times.astype(np.float64), minlength=width**2)
    return counts.reshape(width, width).astype(np.float64)


def _resample_rankings(
    metric: Metric, pair: tuple[Predictions, Predictions], random: np.random.Generator
) -> Numbers | None:
    new, champion = _build_ranking_metric(metric, pair[0]), _build_ranking_metric(metric, pair[1])
    if new is None or champion is None:
        return None
    rows = pair[0].rows
    draws = (
        np.bincount(random.integers(0, rows, rows), minlength=rows).astype(np.float64)
        for _ in range(RANKING_DRAWS)
    )
    return np.asarray([new(weights) - champion(weights) for weights in draws])


def _resample_rows(
    metric: RegressionMetric,
    pair: tuple[RegressionPredictions, RegressionPredictions],
    random: np.random.Generator,
) -> Numbers | None:
    if any(measure_regression(metric, predictions) is None for predictions in pair):
        return None
    gains = np.empty(RANKING_DRAWS)
    for draw in range(RANKING_DRAWS):
        rows = random.integers(0, pair[0].rows, pair[0].rows)
        new, champion = (measure_regression(metric, one.at(rows)) or 0.0 for one in pair)
        gains[draw] = metric.sign * (new - champion)
    return gains


def _build_ranking_metric(
    metric: Metric, predictions: Predictions
) -> Callable[[Numbers], float] | None:
    if predictions.ranking is None:
        return None
    present = [
        p
        for p in positive_classes(predictions)
        if 0 < (predictions.truth == p).sum() < predictions.rows
    ]
    if not present:
        return None
    orders = [rank_rows(predictions.ranking[:, p], predictions.truth == p) for p in present]
    value = RANKING_METRICS[metric]
    return lambda weights: float(np.mean([value(order, weights) for order in orders]))
