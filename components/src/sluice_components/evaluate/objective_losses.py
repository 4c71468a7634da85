"""Finds where a model is clearly behind the champion, by the champion's objective.

Every loss must be significant on paired rows, so a small hold-out reports none.
"""

from collections.abc import Container, Iterator
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from sluice_package.objective import (
    Goal,
    Objective,
)
from sluice_package.package import ModelPackage

from sluice_components.evaluate.metrics import ROW_METRICS
from sluice_components.evaluation_report import Loss, format_value
from sluice_components.holdout_predictions import AnyPredictions, Predictions, RegressionPredictions
from sluice_components.project.metrics import Metric

STANDARD_ERRORS: Final = 2.576
"""Source: the normal distribution's 99.5th percentile."""
HALF: Final = 0.5
ERROR_MARGIN: Final = 0.05
"""The tolerated relative increase of an error or cost."""
MARGIN: Final = 0.1
"""The tolerated relative change of recall, flagged rows and the predicted total."""
MIN_CLASS_ROWS: Final = 5


def find_losses(
    objective: Objective, pair: tuple[AnyPredictions, AnyPredictions], own: Objective | None = None
) -> Iterator[Loss]:
    """Yield the losses of the new model.

    Args:
        objective: The champion's objective.
        pair: The predictions of the new model and of the champion, for the same rows.
        own: The new model's objective. If it is the same, `champion.margin` decides how large the
            main error may be, so a larger error is only reported.
    """
    is_changed = own is not None and (own.goal, own.loss) != (objective.goal, objective.loss)
    match pair:
        case RegressionPredictions() as new, RegressionPredictions() as old:
            name = f"the capped {objective.loss} error"
            errors = (_measure_errors(one, objective) for one in (new, old))
            yield from _compare_errors(name, *errors, is_harm=is_changed)
            yield from _compare_totals(new, old) if objective.has_total else ()
        case Predictions() as new, Predictions() as old:
            yield from _compare_classifiers(objective, new, old, is_changed=is_changed)
        case _:
            return


def find_lost_classes(champion: ModelPackage, classes: Container[str]) -> Iterator[Loss]:
    """Yield the champion's classes that the new model lacks, which its hold-out cannot show."""
    reports = champion.metrics.get("per_class", ())
    found = {o["name"] for o in reports if o["rows"] >= MIN_CLASS_ROWS and o["recall"] >= HALF}
    for name in champion.contract.classes:
        if name not in classes:
            reason = f"the model cannot predict the champion's class {name!r}"
            yield Loss(reason=reason, is_harm=name in found)


def _compare_classifiers(
    objective: Objective, new: Predictions, old: Predictions, *, is_changed: bool
) -> Iterator[Loss]:
    place = new.classes.index(objective.positive) if objective.positive in new.classes else 1
    if objective.goal is Goal.SCORE:
        ours, theirs = ROW_METRICS[Metric.BRIER](new), ROW_METRICS[Metric.BRIER](old)
        if ours is None:
            yield Loss(reason="the model has no probabilities", is_harm=True)
        elif theirs is not None:
            yield from _compare_errors("the Brier score", ours, theirs, is_harm=is_changed)
    if costs := objective.costs:
        prices = np.where(new.truth == place, costs.false_negative, costs.false_positive)
        paid = (prices * (one.predicted != one.truth) for one in (new, old))
        yield from _compare_errors("the cost per row", *paid, is_harm=True)
    elif objective.goal is Goal.DETECT:
        yield from _compare_detection(new, old, place)
    elif objective.goal is Goal.CLASSIFY:
        wrong = (1.0 * (one.predicted != one.truth) for one in (new, old))
        yield from _compare_errors("the error rate", *wrong, is_harm=False)
        yield from _compare_classes(new, old)


def _compare_detection(new: Predictions, old: Predictions, place: int) -> Iterator[Loss]:
    flags, old_flags = (1.0 * (one.predicted == place) for one in (new, old))
    hits, old_hits = flags[new.truth == place], old_flags[new.truth == place]
    finds_fewer = _exceeds((1 - MARGIN) * old_hits, hits)
    if len(hits) and (finds_fewer or _exceeds(flags, (1 + MARGIN) * old_flags)):
        yield Loss(
            reason=f"recall of the class {new.classes[place]!r} is {hits.mean():.0%} instead of "
            f"{old_hits.mean():.0%}, with {flags.mean():.2%} of the rows flagged instead of "
            f"{old_flags.mean():.2%}",
            is_harm=_exceeds(HALF * old_hits, hits)
            or (finds_fewer and bool(flags.sum() >= old_flags.sum())),
        )


def _compare_classes(new: Predictions, old: Predictions) -> Iterator[Loss]:
    """With two classes, one's loss is usually the other's gain, so it is no proof of harm."""
    for place, name in enumerate(new.classes):
        hits, old_hits = (1.0 * (one.predicted[one.truth == place] == place) for one in (new, old))
        if _exceeds(HALF * old_hits, hits):
            yield Loss(
                reason=f"recall of the class {name!r} is {hits.mean():.0%} instead of "
                f"{old_hits.mean():.0%}",
                is_harm=not new.binary and bool(old_hits.mean() >= HALF),
            )


def _compare_totals(new: RegressionPredictions, old: RegressionPredictions) -> Iterator[Loss]:
    ours, theirs, actual = new.predicted.sum(), old.predicted.sum(), new.truth.sum()
    is_further = actual > 0 and abs(ours - actual) > abs(theirs - actual)
    if is_further and _differs(new.predicted, old.predicted):
        yield Loss(
            reason=f"the predicted total is {ours / actual:.0%} of the true total instead of "
            f"{theirs / actual:.0%}",
            is_harm=_differs(new.predicted, new.truth),
        )


def _compare_errors(
    name: str, new: NDArray[Any], old: NDArray[Any], *, is_harm: bool
) -> Iterator[Loss]:
    if _exceeds(new, (1 + ERROR_MARGIN) * old):
        reason = f"{name} is {format_value(new.mean())} instead of {format_value(old.mean())}"
        yield Loss(reason=reason, is_harm=is_harm)


def _measure_errors(said: RegressionPredictions, objective: Objective) -> NDArray[Any]:
    errors = np.minimum(np.abs(said.truth - said.predicted), objective.error_cap or np.inf)
    return np.asarray(errors if objective.loss == "absolute" else errors**2)


def _differs(values: NDArray[Any], usual: NDArray[Any]) -> bool:
    return _exceeds(values, (1 + MARGIN) * usual) or _exceeds((1 - MARGIN) * usual, values)


def _exceeds(larger: NDArray[Any], smaller: NDArray[Any]) -> bool:
    """Test paired values with a self-normalized sum, which six rows or fewer can never pass."""
    gaps = larger - smaller
    return bool(gaps.sum() > STANDARD_ERRORS * np.linalg.norm(gaps))
