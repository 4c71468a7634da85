"""Lists the reasons why labelled rows prove no safety. Every path to a verdict reads this list.

One check is whether a model's predictions fit the labels. If no model fits, the labels are probably
wrong, and a worse model can seem equal or better.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

import numpy as np
from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_core.types import Verdict

from sluice_judge.compare.default_gates import run_default_gates
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.label_gaps import differs_more
from sluice_judge.pairs.rows import Values, is_comparable, rank_values
from sluice_judge.policy import CLASSIFY, DETECT
from sluice_judge.tables import PairTable
from sluice_judge.validity.rows import LabelledRows, sample_labelled, split_models

_FIRST_ROWS: Final = 4_000
"""A sample of this size shows that nearly any model fits its labels."""
_GAP_FACTOR: Final = 3
_RARE_SHARE: Final = 0.1
"""A smaller class is detected by default, as in `sluice_package.objective`."""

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


def _find_misfit(rows: LabelledRows, *, aims_at_mean: bool = False) -> Misfit | None:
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


def _find_placeholder(rows: LabelledRows) -> float | None:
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


_OF_SETUP: Final = (Misfit.INVERTED, Misfit.OTHER_UNIT)
"""A model can decay to chance or drift away from its labels, but rarely this far."""
_CAUSES: Final = {
    Misfit.INVERTED: (Concern.UNRELATED_LABELS, "use the same coding and sign"),
    Misfit.UNRELATED: (Concern.UNRELATED_LABELS, "belong to the same rows"),
}


@dataclass(frozen=True, slots=True)
class Flaw:
    """Something about the rows that can make a worse candidate look safe."""

    concern: Concern
    problem: str
    remedy: str
    is_of_stable: bool = False
    """Whether the candidate fits the labels, so that stable may only have decayed."""
    is_of_setup: bool = False
    """Whether decay is an unlikely cause."""

    @property
    def hides_gain(self) -> bool:
        """Whether the flaw can also make a better candidate look harmful."""
        return self.is_of_setup and not self.is_of_stable

    def describe(self) -> str:
        """Return the problem and its remedy as two sentences."""
        return f"On these rows, {self.problem}. {self.remedy[0].upper()}{self.remedy[1:]}."


def list_flaws(
    table: PairTable, objective: ModelObjective, *, counts_days: bool = True
) -> Iterator[Flaw]:
    """Yield the flaws of paired rows. A shadow, whose gates count its days, has no `counts_days`.

    Raises:
        SpecError: The objective does not fit the predictions.
    """
    first = sample_labelled(table.labels, table.hashes, _FIRST_ROWS)
    flaw = check_labels(split_models(table, first), objective)
    if flaw and len(more := sample_labelled(table.labels, table.hashes)) > len(first):
        flaw = check_labels(split_models(table, more), objective)
    judged = table if counts_days else replace(table, times=None)
    yield from filter(None, (flaw, _check_gaps(table), _check_positive(judged, objective)))


def check_labels(models: Sequence[LabelledRows], objective: ModelObjective) -> Flaw | None:
    """Return why the labels do not fit stable, given its rows and those of the candidate.

    A quantile need not follow the labels at all, such as that of a return with varying risk.
    """
    if (value := _find_placeholder(models[0])) is not None:
        return Flaw(
            Concern.PLACEHOLDER_LABEL,
            f"the frequent label {value:.10g} is far from all other labels and predictions",
            "if it is a placeholder for unknown labels, leave these cells empty",
        )
    aims_at_mean = objective.loss == "squared" and not objective.custom_loss
    misfits = (_find_misfit(one, aims_at_mean=aims_at_mean) for one in models)
    if objective.quantile or not (stable := next(misfits)):
        return None
    candidate = next(misfits)
    whose = "both models'" if candidate is stable else "stable's"
    also = f", and the candidate's are {candidate}" if candidate not in {stable, None} else ""
    concern, cause = _CAUSES.get(stable, (Concern.OTHER_UNIT, "have the same unit"))
    return Flaw(
        concern,
        f"{whose} predictions are {stable}{also}",
        f"check that the labels and the predictions {cause}",
        is_of_stable=not candidate,
        is_of_setup=stable in _OF_SETUP and candidate in {stable, None},
    )


def _check_gaps(table: PairTable) -> Flaw | None:
    return check_gap_outputs(table.all_gaps, (table.predictions, table.confidences))


def check_gap_outputs(gaps: BoolArray | None, outputs: Iterable[Values]) -> Flaw | None:
    """Check that the labels apply to the days without any, such as the latest ones."""
    if gaps is None or not differs_more(gaps, outputs, _GAP_FACTOR):
        return None
    return Flaw(
        Concern.UNLABELLED_DAYS,
        f"the models differ over {_GAP_FACTOR} times as much in the"
        f" {format_count(int(gaps.sum()), 'row')} on days without any label",
        "check those predictions, and add their labels or remove the rows",
    )


def _check_positive(table: PairTable, objective: ModelObjective) -> Flaw | None:
    """Require Safe for the other class too, if the common one of two classes is to be detected."""
    positive = objective.positive
    if objective.goal != DETECT or objective.capacity or objective.custom_loss or positive is None:
        return None
    labels = table.labels[is_comparable(table.labels)]
    others = Counter(labels[labels != positive].tolist())
    # If mostly positives are reported, only the predictions show that they are rare.
    if not 0 < 2 * others.total() < len(labels) or np.mean(table.predictions == positive) < 1 / 3:
        return None
    minority = max(sorted(others), key=others.__getitem__)
    goal = DETECT if others.total() < _RARE_SHARE * len(labels) else CLASSIFY
    other = replace(objective, goal=goal, positive=minority, minority=minority, costs=None)
    if (verdict := run_default_gates(table, other).verdict) == Verdict.SAFE:
        return None
    return Flaw(
        Concern.COMMON_CLASS,
        f"{positive!r} is the more common class, so its recall can hide a loss of {minority!r};"
        f" with the objective {goal} for that class, the verdict is {verdict}",
        f"make {minority!r} the positive class, or let Sluice infer the objective",
    )
