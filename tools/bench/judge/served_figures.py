"""The quality of two models according to scikit-learn, and according to a gate's status."""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd
from sklearn import metrics

GOOD, BAD, BETWEEN = "good", "bad", "between"
MIN_CLASS_ROWS = 30
_VALUES = re.compile(r"candidate ([\d.e+]+)(%?) vs stable ([\d.e+]+)%? on ([\d,]+) ")
_DISAGREEMENTS = re.compile(
    r"([\d,]+) only by the candidate vs ([\d,]+) only by stable on ([\d,]+) "
)

Values = npt.NDArray[Any]


class Figures(NamedTuple):
    """The value of one metric for both models."""

    candidate: float
    stable: float


def compute_figures(
    goal: str, labels: Values, candidate: pd.DataFrame, stable: pd.DataFrame
) -> dict[str, Figures]:
    """Return scikit-learn's metrics for an objective."""

    def compare(score: Callable[..., Any], column: str = "prediction", **more: Any) -> Figures:
        outputs = (one[column].to_numpy() for one in (candidate, stable))
        return Figures(*(float(score(labels, one, **more)) for one in outputs))

    if goal == "amount":
        bias = compare(lambda truth, predicted: abs(predicted.sum() / truth.sum() - 1))
        return {"MSE": compare(metrics.mean_squared_error), "error of the total": bias}
    if goal == "detect":
        precision = compare(metrics.precision_score, zero_division=0)
        return {"recall": compare(metrics.recall_score), "precision": precision}
    if goal == "score":
        brier = compare(metrics.brier_score_loss, "score")
        return {"Brier": brier, "AUC": compare(metrics.roc_auc_score, "score")}
    found = {"accuracy": compare(metrics.accuracy_score)}
    names, counts = np.unique(labels, return_counts=True)
    if len(names) > 2:
        common = names[counts >= MIN_CLASS_ROWS]
        recalls = (compare(metrics.recall_score, labels=[one], average="macro") for one in common)
        found["class recall"] = max(recalls, key=lambda one: _measure_loss("class recall", one, 0))
    return found


def _measure_loss(metric: str, figures: Figures, margin: float) -> float:
    """Return the loss as a multiple of its documented margin. `margin` is that of `quality`."""
    fall = figures.stable - figures.candidate
    allowed = {
        "accuracy": margin,
        "class recall": figures.stable / 2 + 0.05,
        "recall": margin * figures.stable,
        "precision": figures.stable / 4,
        "AUC": 0.02,
        "Brier": -margin * figures.stable,
        "MSE": -margin * figures.stable,
        "error of the total": -0.1,
    }
    return fall / allowed[metric]


def classify_candidate(figures: dict[str, Figures], margin: float) -> str:
    """Return `bad` for a loss of a whole margin, and `good` for at most half of each."""
    worst = max(_measure_loss(name, one, margin) for name, one in figures.items())
    return BAD if worst >= 1 else GOOD if 2 * worst <= 1 else BETWEEN


class GateFigures(NamedTuple):
    """What the status of a gate shows."""

    figures: Figures
    samples: int


def parse_figures(explanation: str) -> GateFigures | None:
    """Return a gate's figures. For accuracy, they count the rows that only one model gets wrong."""
    if match := _DISAGREEMENTS.search(explanation):
        candidate, stable, samples = (int(one.replace(",", "")) for one in match.groups())
        return GateFigures(Figures(candidate, stable), samples)
    if match := _VALUES.search(explanation):
        scale = 100 if match[2] else 1
        figures = Figures(float(match[1]) / scale, float(match[3]) / scale)
        return GateFigures(figures, int(match[4].replace(",", "")))
    return None


def compute_gate_figures(
    goal: str, labels: Values, candidate: pd.DataFrame, stable: pd.DataFrame, *, cap: float | None
) -> Figures:
    """Return what `parse_figures` should find for these rows."""
    predicted = np.stack([one["prediction"].to_numpy() for one in (candidate, stable)])
    if goal == "classify":
        is_wrong = predicted != labels
        return Figures(*(is_wrong & ~is_wrong[::-1]).sum(axis=1).tolist())
    if cap:  # the gate moves a label to within the cap of the nearer prediction
        labels = labels.clip(predicted.min(axis=0) - cap, predicted.max(axis=0) + cap)
    return next(iter(compute_figures(goal, labels, candidate, stable).values()))
