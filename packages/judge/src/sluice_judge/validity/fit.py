"""Tests whether a model's predictions belong to the labels.

If no model fits, the labels are probably wrong, and a worse model can seem equal or better.
"""

from collections import Counter
from enum import StrEnum
from typing import Final

import numpy as np

from sluice_judge.e_values import FloatArray
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.rows import Values, rank_values
from sluice_judge.validity.rows import LabelledRows

_MIN_ROWS, _MIN_UNRELATED_ROWS = 15, 500
_MIN_SERVER_ROWS, _MIN_OTHER_LABELS = 100, 10
_RELATED_SCORE, _SERVER_SCORE, _CLEAR_SCORE = 2.33, 3.0, 5.0
"""Standard scores that unrelated labels exceed in 1% of samples, in 0.14%, and almost never."""
_UNIT_FACTOR, _FAR_FACTOR = 5, 30
_UNEXPLAINED: Final = 0.1
"""The share of the squared error that remains after a change of unit, at most."""
_LARGE_ERROR: Final = 0.25
"""A smaller squared error, as a share of the labels' variance, can come from ordinary bias."""
_FREQUENT_SHARE, _PLACEHOLDER_ERRORS = 0.005, 5
"""The gates limit the errors of rarer labels. The distance is in root mean squared errors."""


class Misfit(StrEnum):
    """How a model's predictions fail to fit the labels."""

    INVERTED = "worse than chance"
    UNRELATED = "no better than chance"
    OTHER_UNIT = "on another scale than the labels"
    SHIFTED = "far from the labels by a constant offset or factor"
    MIXED_UNITS = "on another scale than some of the labels"


def find_misfit(rows: LabelledRows, *, aims_at_mean: bool = False) -> Misfit | None:
    """Return what is wrong with the predictions of a model that does not predict a quantile."""
    count = len(rows.labels)
    if count < _MIN_ROWS:
        return None
    if rows.is_numeric and _has_other_unit(*rows[:2], aims_at_mean=aims_at_mean):
        return Misfit.OTHER_UNIT
    if (score := _score_fit(rows)) < -_CLEAR_SCORE:
        return Misfit.INVERTED
    if rows.is_numeric and _has_mixed_units(*rows[:2]):
        return Misfit.MIXED_UNITS
    if rows.is_numeric and score > _CLEAR_SCORE and _is_shifted(*rows[:2]):
        return Misfit.SHIFTED
    return Misfit.UNRELATED if score < _RELATED_SCORE and count >= _MIN_UNRELATED_ROWS else None


def doubt_server(rows: LabelledRows) -> Concern | None:
    """Return why a server's outputs look misread. Only a user's description locates them."""
    labels, predictions, confidences = rows
    if len(labels) < _MIN_SERVER_ROWS:
        return None
    has_scores = len(np.unique(confidences)) > 1
    if (predictions == predictions[0]).all() and not has_scores:
        is_wrong = labels != (labels[0] if rows.is_numeric else predictions[0])
        return Concern.CONSTANT_STABLE if is_wrong.any() else None
    is_varied = len(labels) - max(Counter(labels.tolist()).values()) >= _MIN_OTHER_LABELS
    return Concern.STABLE_AT_CHANCE if is_varied and not _score_fit(rows) >= _SERVER_SCORE else None


def find_placeholder(rows: LabelledRows) -> float | None:
    """Return a number such as -999 that seems to mark missing labels.

    Its errors are huge for both models, so any real difference becomes a tiny share of the loss.
    A real amount, such as a price of 99, lies near other values or moves the mean prediction.
    """
    labels, predictions, _ = rows
    if not (rows.is_numeric and len(labels)):
        return None
    errors = labels - predictions
    for value in (labels.min(), labels.max()):
        is_other = labels != value
        is_frequent = 0 < is_other.mean() <= 1 - _FREQUENT_SHARE
        if not (is_frequent and f"{abs(value):f}".startswith("99")):
            continue
        distance = np.abs(np.append(labels[is_other], predictions) - value).min()
        is_far = distance > _PLACEHOLDER_ERRORS * np.square(errors[is_other]).mean() ** 0.5
        if is_far and abs(errors[is_other].mean()) < abs(errors.mean()):
            return float(value)
    return None


def _has_other_unit(labels: FloatArray, predictions: FloatArray, *, aims_at_mean: bool) -> bool:
    """Compare the mean and the median, because a model aims at only one of them.

    If labels are signed or mostly 0, a weak model's predictions are small too, but its slope is 1.
    """
    own, predicted = (np.array([one.mean(), np.median(one)]) for one in (labels, predictions))
    if labels.min() >= 0 and (own > 0).all():
        return bool(
            (predicted > _UNIT_FACTOR * own).all() or (own > _UNIT_FACTOR * predicted).all()
        )
    if np.count_nonzero(labels) < _MIN_ROWS:
        return False
    if np.median(np.abs(predictions)) > _UNIT_FACTOR * np.abs(labels).mean():
        return True
    excess = (labels - _UNIT_FACTOR * predictions) * predictions
    is_steep = excess.sum() > _SERVER_SCORE * np.linalg.norm(excess)
    return bool(is_steep and (aims_at_mean or np.median(np.abs(labels))))


def _has_mixed_units(labels: FloatArray, predictions: FloatArray) -> bool:
    """Return whether a separate group of labels is many times as large as its predictions."""
    sizes, predicted = np.abs(labels), np.abs(predictions)
    beyond, far = (int(np.sum(sizes > one * predicted)) for one in (_UNIT_FACTOR, _FAR_FACTOR))
    is_separate = far >= max(_MIN_ROWS, _FREQUENT_SHARE * len(sizes), 5 * (beyond - far))
    is_minority = beyond < 0.6 * np.count_nonzero(sizes)
    return bool(is_separate and is_minority and sizes.mean() > 2 * predicted.mean())


def _is_shifted(labels: FloatArray, predictions: FloatArray) -> bool:
    """Return whether a linear conversion, as from Celsius to Fahrenheit, removes most errors."""
    with np.errstate(all="ignore"):
        left = labels.var() * (1 - np.corrcoef(labels, predictions)[0, 1] ** 2)
        error = np.square(labels - predictions).mean()
        return bool(error > _LARGE_ERROR * labels.var() and left < _UNEXPLAINED * error)


def _score_fit(rows: LabelledRows) -> float:
    """Return the standard score of the relation, or NaN if the model or the labels are constant."""
    labels, predictions, confidences = rows
    if not rows.is_numeric:
        return _score_classes(labels, predictions, confidences)
    # Ranks ignore outliers, whereas a model may predict only the large values.
    ranked = _score_correlation(rank_values(labels), rank_values(predictions))
    return max(ranked, _score_correlation(labels, predictions))


def _score_classes(labels: Values, predictions: Values, confidences: FloatArray) -> float:
    """Return the standard score of the agreement, or NaN if the model or the labels are constant.

    Source: the variance of kappa under independence, in Fleiss, Cohen and Everitt (1969).
    """
    names, codes = np.unique(np.stack((labels, predictions)).astype(str), return_inverse=True)
    actual, predicted = codes.reshape(2, -1)
    if len(names) == 2:  # noqa: PLR2004 - binary
        known = np.nan_to_num(confidences, nan=1.0)
        return _score_correlation(actual.astype(np.float64), np.where(predicted, known, 1 - known))
    first, second = (
        np.bincount(one, minlength=len(names)) / len(one) for one in (actual, predicted)
    )
    if max(first.max(), second.max()) == 1:
        return np.nan
    chance = first @ second
    variance = (chance + chance**2 - (first * second) @ (first + second)) / len(labels)
    return float((np.mean(actual == predicted) - chance) / variance**0.5) if chance else np.nan


def _score_correlation(first: FloatArray, second: FloatArray) -> float:
    if not (np.ptp(first) and np.ptp(second)):
        return np.nan
    with np.errstate(all="ignore"):
        return float(np.corrcoef(first, second)[0, 1] * len(first) ** 0.5)
