"""Synthetic pairs of predictions with given figures, as a few kinds of row and their shares."""

from dataclasses import dataclass
from math import log, sqrt
from statistics import NormalDist
from typing import NamedTuple

import numpy as np
from sluice_judge.e_values import FloatArray
from sluice_judge.pairs.rows import Values

POSITIVE, NEGATIVE = "0", "1"
PREVALENCE, RECALL, PRECISION, AUC = 0.02, 0.5, 0.5, 0.8
"""The figures that are assumed for a binary classifier about which nothing is known."""
_ERROR_QUANTILES = 100
_WEIBULL_EXPONENT = 1.086
"""A coefficient of variation to this power is about the inverse of the Weibull shape."""
_TARGET_PER_ERROR = 4.0


class Similarity(NamedTuple):
    """How closely two equally good models agree."""

    independence: float
    """One minus the correlation of their mistakes within a class."""
    correlation: float
    """The correlation of their log odds within a class."""
    spread: float
    """The distance between their predicted numbers, as a share of the mean error."""


SIMILAR, DISSIMILAR = Similarity(0.25, 0.97, 0.25), Similarity(0.5, 0.9, 0.75)


class Rows(NamedTuple):
    """The kinds of row. Shapes are those of `PairPage`."""

    shares: FloatArray
    predictions: Values
    confidences: FloatArray
    labels: Values


class ClassFigures(NamedTuple):
    """The share of one class, and how the models do on its rows."""

    share: float
    recall: float
    """Stable's recall."""
    worse: float
    better: float
    """The shares of its rows that only stable, and only the candidate, gets right."""


def describe_class(
    share: float, recall: float, similarity: Similarity, loss: float = 0.0
) -> ClassFigures:
    """Return a class on which the candidate's recall is lower by `loss`."""
    low, high = sorted((recall, recall - loss))
    each = similarity.independence * low * (1 - high)
    return ClassFigures(share, recall, each + max(loss, 0.0), each + max(-loss, 0.0))


@dataclass(frozen=True, slots=True)
class Classifiers:
    """Two classifiers without probabilities. The first class is the positive one."""

    classes: tuple[ClassFigures, ...]

    def build_rows(self) -> Rows:
        """Return the four outcomes of each class. A mistake is the next class."""
        share, recall, worse, better = np.array(self.classes).T
        shares = (share * (recall - worse, worse, better, 1 - recall - better)).T.ravel().clip(0)
        count = len(self.classes)
        labels = np.arange(count).repeat(4)
        predictions = (labels + np.tile([[0, 0, 1, 1], [0, 1, 0, 1]], count)) % count
        unknown = np.full(predictions.shape, np.nan)
        return Rows(shares / shares.sum(), predictions.astype(str), unknown, labels.astype(str))


def describe_detectors(
    prevalence: float, recall: float, precision: float, similarity: Similarity, loss: float = 0.0
) -> Classifiers:
    """Return two detectors that flag equally many rows. The candidate loses `loss` of recall."""
    odds = prevalence / (1 - prevalence)
    specificity = max(1 - odds * recall * (1 / precision - 1), 0.0)
    return Classifiers(
        (
            describe_class(prevalence, recall, similarity, loss),
            describe_class(1 - prevalence, specificity, similarity, min(odds * loss, specificity)),
        )
    )


@dataclass(frozen=True, slots=True)
class Scorers:
    """Two calibrated binary classifiers whose log odds are normal within each class."""

    prevalence: float
    aucs: tuple[float, float]
    correlation: float

    def build_rows(self) -> Rows:
        """Return a grid over the noise that both models share, and the noise that differs."""
        grid = np.meshgrid(np.linspace(-5, 5, 41), np.linspace(-2.6, 2.6, 5), (0.0, 1.0))
        shared, own, truth = (one.ravel() for one in grid)
        shares = np.exp(-(shared**2 + own**2) / 2)
        shares *= np.where(truth, self.prevalence, 1 - self.prevalence)
        weight = (1 + self.correlation) / 2
        noise = sqrt(weight) * shared + sqrt(1 - weight) * np.stack((own, -own))
        aucs = np.clip(self.aucs, 0.501, 0.9999).tolist()
        distances = np.array([[sqrt(2) * NormalDist().inv_cdf(one)] for one in aucs])
        logits = distances * (noise + distances * (truth - 0.5))
        logits += log(self.prevalence / (1 - self.prevalence))
        return Rows(
            shares / shares.sum(),
            np.where(logits > 0, POSITIVE, NEGATIVE),
            1 / (1 + np.exp(-np.abs(logits))),
            np.where(truth, POSITIVE, NEGATIVE),
        )


@dataclass(frozen=True, slots=True)
class Regressors:
    """Two unbiased regressions whose absolute errors have a Weibull distribution."""

    mean_errors: tuple[float, float]
    spread: float
    variation: float = 1.0
    """The standard deviation of the absolute errors, divided by their mean."""

    def build_rows(self) -> Rows:
        """Return a grid over the size and the sign of the error, and the model that is nearer."""
        tails = (np.arange(_ERROR_QUANTILES) + 0.5) / _ERROR_QUANTILES
        sizes = (-np.log(tails)) ** (min(self.variation, 3.0) ** _WEIBULL_EXPONENT)
        grid = np.meshgrid(sizes / sizes.mean(), (-1.0, 1.0), (-self.spread / 2, self.spread / 2))
        size, sign, own = (one.ravel() for one in grid)
        errors = sign * size + np.stack((own, -own))
        errors *= np.array(self.mean_errors)[:, None] / np.abs(errors).mean()
        labels = np.full(len(size), _TARGET_PER_ERROR * self.mean_errors[0])
        shares = np.full(len(size), 1 / len(size))
        return Rows(shares, labels + errors, np.full(errors.shape, np.nan), labels)


Population = Classifiers | Scorers | Regressors
