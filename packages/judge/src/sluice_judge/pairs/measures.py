"""The measure of each metric on pairs."""

from collections.abc import Mapping

from sluice_core.api.metric import Metric

from sluice_judge.pairs import capacity, custom, losses, recall, total, weighted
from sluice_judge.pairs.measure import Measure

_UNWEIGHTED: Mapping[str, Measure] = {
    Metric.ACCURACY: losses.Accuracy(),
    Metric.MEAN_ABSOLUTE_ERROR: losses.AbsoluteError(),
    Metric.MEAN_SQUARED_ERROR: losses.SquaredError(),
    Metric.COST: losses.Cost(),
    Metric.BRIER_SCORE: losses.BrierScore(),
    Metric.LOG_LOSS: losses.LogLoss(),
    Metric.RANKING: losses.Ranking(),
    Metric.DETECTION: recall.Detection(),
    Metric.CLASS_RECALL: recall.ClassRecall(),
    Metric.PREDICTED_TOTAL: total.PredictedTotal(),
    Metric.PINBALL_LOSS: losses.PinballLoss(),
    Metric.TOP_PRECISION: capacity.TopPrecision(),
    Metric.CUSTOM_LOSS: custom.CustomLoss(),
}
MEASURES: Mapping[str, Measure] = {
    **_UNWEIGHTED,
    Metric.WEIGHTED_RECALL: weighted.WeightedRecall(_UNWEIGHTED),
    Metric.WEIGHTED_ACCURACY: weighted.WeightedAccuracy(_UNWEIGHTED),
    Metric.WEIGHTED_LOSS: weighted.WeightedLoss(_UNWEIGHTED),
}
