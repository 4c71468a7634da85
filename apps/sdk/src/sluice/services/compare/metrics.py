"""The usual metrics of both models, as scikit-learn defines them.

They are for display. Gates clip outlying errors and approximate ranks, so their figures can differ.
"""

from collections.abc import Iterator, Mapping

import numpy as np
from sluice_core.api.metric import WEIGHTED_METRICS, Metric
from sluice_core.tally import ModelObjective
from sluice_judge.compare.result import Comparison, GateResult
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.rows import Values, is_present
from sluice_judge.policy import SCORE
from sluice_judge.tables import PairTable
from sluice_package.holdout import compute_error_losses

_CLIPPED = {
    "MeanSquaredError": "mean_squared_error",
    "MeanAbsoluteError": "mean_absolute_error",
    "WeightedLoss": "weighted_loss",
}


def compute_metrics(table: PairTable, objective: ModelObjective) -> dict[str, dict[str, float]]:
    """Return the value of `stable` and of `candidate` for each metric, on the labelled rows."""
    is_labelled = is_present(table.labels)
    rows = slice(None) if is_labelled.all() else is_labelled
    metrics: dict[str, dict[str, float]] = {}
    if table.losses is not None:
        stable, candidate = table.losses[:2, rows].mean(axis=1).tolist()
        metrics["custom_loss"] = {"stable": stable, "candidate": candidate}
    for model, predictions, confidences in zip(
        ("stable", "candidate"), table.predictions, table.confidences, strict=True
    ):
        for name, value in _iter_metrics(
            objective, table.labels[rows], predictions[rows], confidences[rows]
        ):
            metrics.setdefault(name, {})[model] = float(value)
        if table.weights is not None and table.labels.dtype.kind == "f" and table.losses is None:
            losses = _compute_losses(objective, predictions[rows] - table.labels[rows])
            weights = table.weights[rows] / table.weights[rows].max()
            metrics.setdefault("weighted_loss", {})[model] = float(
                np.average(losses, weights=weights)
            )
    return metrics


def describe_clipping(
    gate: GateResult, metrics: Mapping[str, Mapping[str, float]]
) -> Iterator[str]:
    """Yield a note if outliers make a gate's loss differ much from that of the plain metric."""
    plain = metrics.get(_CLIPPED.get(gate.metric, ""))
    if plain and plain["stable"] and gate.loss is not None and gate.concern != Concern.LARGE_ERRORS:
        loss = plain["candidate"] / plain["stable"] - 1
        if abs(loss - gate.loss) > max(gate.tolerance, abs(gate.loss) / 10):
            yield (
                f"The gate limits outlying errors. Without this limit, the loss is {loss:+.1%}"
                f" instead of {gate.loss:+.1%}, so check the rows with the largest errors."
            )


def list_goal_metrics(found: Comparison) -> dict[str, dict[str, float]]:
    """Return the gates' figures that depend on the weights or the capacity."""
    return {
        one.name.replace(" ", "_"): {"stable": one.stable, "candidate": one.candidate}
        for gate in found.gates
        if gate.metric in {*WEIGHTED_METRICS, Metric.TOP_PRECISION}
        for one in gate.figures
    }


def _iter_metrics(
    objective: ModelObjective, labels: Values, predictions: Values, confidences: FloatArray
) -> Iterator[tuple[str, float]]:
    if labels.dtype.kind == "f":
        errors = predictions - labels
        if objective.quantile:
            yield "pinball_loss", _compute_losses(objective, errors).mean()
            yield "coverage", (errors >= 0).mean()
            return
        yield "mean_squared_error", np.square(errors).mean()
        yield "mean_absolute_error", np.abs(errors).mean()
        yield "bias", errors.mean()
        return
    if objective.positive is None:
        yield "accuracy", (labels == predictions).mean()
        return
    is_positive, flags = labels == objective.positive, predictions == objective.positive
    if objective.goal != SCORE:
        hits = (is_positive & flags).sum()
        yield "accuracy", (labels == predictions).mean()
        yield "recall", hits / max(int(is_positive.sum()), 1)
        yield "precision", hits / max(int(flags.sum()), 1)
    if objective.has_probabilities:
        scores = np.where(flags, confidences, 1 - confidences)
        yield "brier_score", np.square(scores - is_positive).mean()
        if is_positive.any() and not is_positive.all():
            yield "roc_auc", _compute_auc(scores, is_positive)


def _compute_losses(objective: ModelObjective, errors: FloatArray) -> FloatArray:
    if objective.quantile or objective.loss == "absolute":
        return compute_error_losses(-errors, objective.quantile or None)
    return np.square(errors)


def _compute_auc(scores: FloatArray, is_positive: BoolArray) -> float:
    """Return the share of pairs in which the positive row ranks higher. Ties count as half."""
    positives, negatives = np.sort(scores[is_positive]), np.sort(scores[~is_positive])
    wins = negatives.searchsorted(positives, "left") + negatives.searchsorted(positives, "right")
    return float(wins.mean()) / 2 / len(negatives)
