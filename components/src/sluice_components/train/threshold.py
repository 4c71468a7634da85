"""Chooses the decision threshold of a binary classifier from out-of-fold probabilities.

A rollout pauses if the number of flagged rows changes much, so the choice must vary little between
trainings. The maximum of F1 or the minimum of the observed cost is flat and therefore moves a lot.
See docs/internals/thresholds.md for measurements.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict
from scipy.special import expit, logit
from sklearn.linear_model import LogisticRegression
from sluice_core.text import format_count
from sluice_package.objective import (
    Costs,
    Goal,
    choose_positive,
)
from sluice_package.portable.output_rule import OutputRule

from sluice_components.errors import TargetError, TrainingError
from sluice_components.evaluation_report import TunedThreshold
from sluice_components.holdout_predictions import class_texts
from sluice_components.model_inputs import class_text, select_inputs, select_target
from sluice_components.objective import (
    choose_detected_class,
    count_classes,
)
from sluice_components.owners import identify_owners
from sluice_components.reviewed_rows import drop_reviewed

Scores = NDArray[np.float64]
Mask = NDArray[np.bool_]

FOLDS: Final = 5
MIN_POSITIVES: Final = 10
FEW_POSITIVES: Final = 100
"""With fewer, sampling alone changes the flag rate by more than 10%."""
_BAND: Final = np.linspace(0.8, 1.2, 21)
"""Multiples of the flag rate whose thresholds are averaged, which centres the result in a gap."""
_SEPARATED: Final = 0.7
"""A model with this precision and recall on its training rows counts as separating them."""
_STANDARD_ERRORS: Final = 3
_EDGE: Final = 1e-6
"""The smallest distance of a probability from 0 and 1."""


class ThresholdPlan(BaseModel):
    """The settings of a project that determine its automatic threshold."""

    model_config = ConfigDict(frozen=True)

    target: str
    features: tuple[str, ...]
    positive: str | None = None
    goal: Goal = Goal.DETECT
    costs: Costs | None = None
    time: str | None = None
    """The time column of a temporal split. Each fold is then one period."""
    gap: float = 0.0
    """Seconds around a period whose rows are not used to predict it."""
    by: tuple[str, ...] = ()
    """Group columns. The rows of one group are in the same fold."""


def choose_threshold(scores: Scores, is_positive: Mask, costs: Costs | None = None) -> float:
    """Return the threshold that minimizes the costs, or flags as many rows as are positive.

    Args:
        scores: Probabilities of the positive class, from models that have not seen these rows.
        is_positive: The true class of each row. Both classes must occur.
        costs: The costs of errors, if they are known.
    """
    if costs is not None:
        return _round(_minimize_cost(scores, is_positive, costs))
    share = is_positive.mean()
    return _round(np.quantile(scores, 1 - share + min(share, 1 - share) * (_BAND - 1)).mean())


def tune_threshold(
    model: Any, frame: pd.DataFrame, fit: Callable[[pd.DataFrame], Any], plan: ThresholdPlan
) -> TunedThreshold:
    """Return the positive class and the threshold for a model.

    Args:
        model: The classifier that `fit` returned for all of `frame`.
        frame: Its training rows.
        fit: Fits the same classifier to some of these rows.
        plan: The project's settings.

    Raises:
        TargetError: A class has too few rows.
        TrainingError: A fold cannot be predicted.
    """
    if not hasattr(model, "predict_proba"):
        warning = (
            "no threshold was chosen, because the estimator has no probabilities; choose one that "
            "has `predict_proba`, or set its `class_weight`"
        )
        return TunedThreshold(warning=warning)
    frame = frame.reset_index(drop=True)
    rows = drop_reviewed(frame)  # reviewed rows are a biased sample, so they are never validated on
    truth = select_target(rows, plan.target)
    counts = count_classes(truth)
    usual = choose_detected_class(counts) if plan.goal is Goal.DETECT else choose_positive(counts)
    plan = plan.model_copy(update={"positive": plan.positive or usual})
    warning = _check_counts(counts)
    is_positive, scores = class_texts(truth) == plan.positive, np.empty(len(rows))
    learned = []
    for unused, held in _list_folds(rows, plan):
        _require_both_classes(is_positive[~unused])
        found = _score(fit(frame.drop(rows.index[unused])), rows, plan)
        scores[held] = found[held]
        learned.append(found[~unused])
    threshold = choose_threshold(scores, is_positive, plan.costs)
    if plan.costs is None:
        rate = float((np.concatenate(learned) >= threshold).mean())
        threshold = _transfer(threshold, _score(model, rows, plan), is_positive, rate)
    rule = OutputRule(positive=plan.positive, threshold=threshold)
    return TunedThreshold(rule=rule, warning=warning)


def _check_counts(counts: dict[str, int]) -> str:
    name = min(counts, key=counts.__getitem__)
    problem = (
        f"the training data has only {format_count(counts[name], 'row')} of the class {name!r}"
    )
    if counts[name] < MIN_POSITIVES:
        raise TargetError(
            f"{problem}, but choosing a threshold requires {MIN_POSITIVES}",
            hint="add more such rows, or set `threshold` to a number",
            code="TooFewPositives",
        )
    advice = "so the threshold is uncertain and rollouts of retrained models may pause"
    return f"{problem}, {advice}; add more such rows" if counts[name] < FEW_POSITIVES else ""


def _require_both_classes(is_positive: Mask) -> None:
    if is_positive.all() or not is_positive.any():
        raise TargetError(
            "no threshold can be validated, because all training rows of one class are in the same"
            " period or group",
            hint="add more data, or set `threshold` to a number",
            code="TooFewPositives",
        )


def _list_folds(rows: pd.DataFrame, plan: ThresholdPlan) -> Iterator[tuple[Mask, Mask]]:
    """Yield the rows that each fit omits, and those of them that it predicts.

    A period is predicted from earlier and later rows. Fits on earlier rows alone would be much
    smaller than the final one, so their probabilities would have another scale.
    """
    if plan.time is None:
        folds = _draw_folds(rows, plan)
        yield from ((folds == fold, folds == fold) for fold in np.unique(folds))
        return
    times, gap = rows[plan.time], pd.Timedelta(seconds=plan.gap)
    for _, period in times.groupby((times.rank() - 1) * FOLDS // len(rows)):
        start, end = period.min(), period.max()
        yield times.between(start - gap, end + gap).to_numpy(), times.between(start, end).to_numpy()


def _draw_folds(rows: pd.DataFrame, plan: ThresholdPlan) -> NDArray[Any]:
    """Assign folds by content, so that a row stays in its fold when the table grows."""
    folds = identify_owners(rows, plan.by) % FOLDS
    if plan.by or rows.groupby(folds)[plan.target].nunique().gt(1).sum() == FOLDS:
        return folds
    # A class has so few distinct rows that some fold lacks it.
    return rows.groupby(plan.target).cumcount().to_numpy() % FOLDS


def _score(model: Any, rows: pd.DataFrame, plan: ThresholdPlan) -> Scores:
    place = [class_text(name) for name in model.classes_].index(str(plan.positive))
    try:
        return np.asarray(model.predict_proba(select_inputs(rows, plan.features)), float)[:, place]
    except ValueError as error:
        raise TrainingError(
            f"the model cannot predict the rows that validate its threshold: {error}",
            hint="if they have unseen categories, set `features.unseen: ignore`, or set"
            " `threshold` to a number",
            code="PredictionFailed",
        ) from error


def _transfer(threshold: float, final: Scores, is_positive: Mask, rate: float) -> float:
    """Return the threshold at which the final model flags this share of its own training rows.

    The scale of a weak model's probabilities differs between fits, but its ranks transfer well. If
    a model separates its training rows, their ranks say nothing about new rows in between.
    """
    levels, counts = np.unique(final, return_counts=True)
    flags = final >= threshold
    overlap = (flags & is_positive).sum() / max(flags.sum(), is_positive.sum())
    if len(levels) == 1 or overlap >= _SEPARATED:
        return threshold
    above = 1 - np.cumsum(counts)[:-1] / len(final)
    best = int(np.abs(np.log(above / (rate or is_positive.mean()))).argmin())
    return _round(levels[best : best + 2].mean())


def _minimize_cost(scores: Scores, is_positive: Mask, costs: Costs) -> float:
    """Flag rows whose recalibrated odds exceed the cost ratio, unless that is clearly too costly.

    Source: the expected costs of both decisions are equal at those odds.
    """
    savings = np.where(is_positive, costs.false_negative, -costs.false_positive)
    levels, places = np.unique(scores, return_inverse=True)
    saved = np.append(np.cumsum(np.bincount(places, savings)[::-1])[::-1], 0)
    cuts = (np.append(0, levels) + np.append(levels, 1)) / 2
    cheapest = float(cuts[saved.argmax()])
    line = LogisticRegression().fit(logit(scores.clip(_EDGE, 1 - _EDGE))[:, None], is_positive)
    if (slope := line.coef_[0, 0]) <= 0:
        return cheapest
    odds = np.log(costs.false_positive) - np.log(costs.false_negative)
    smooth = float(expit((odds - line.intercept_[0]) / slope))
    gains = savings * ((scores >= cheapest).astype(float) - (scores >= smooth))
    return cheapest if gains.sum() > _STANDARD_ERRORS * np.linalg.norm(gains) else smooth


def _round(threshold: float) -> float:
    return float(f"{min(max(threshold, _EDGE), 1 - _EDGE):.6g}")
