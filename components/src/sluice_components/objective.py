"""Completes a stated objective from a model and its data, and converts it for the judge."""

from collections.abc import Mapping
from dataclasses import fields, replace
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_core.loss import RowLoss
from sluice_core.tally import ModelObjective
from sluice_package.objective import CAP_QUANTILE, CLEAR_MINORITY, Costs, Goal, Objective

from sluice_components.errors import TargetError
from sluice_components.holdout_predictions import AnyPredictions, RegressionPredictions
from sluice_components.model_inputs import class_text
from sluice_components.project.target import StatedObjective


def count_classes(truth: NDArray[Any]) -> dict[str, int]:
    """Return the row count of each class, in the order of a classifier's classes."""
    counts = pd.Series(truth).value_counts().sort_index()
    return {class_text(name): int(count) for name, count in counts.items()}


def choose_detected_class(rows: Mapping[str, int]) -> str:
    """Return the clear minority of two classes, or else the second class."""
    limit = CLEAR_MINORITY * sum(rows.values())
    return next((name for name in rows if rows[name] < limit), list(rows)[-1])


def require_evident_class(rows: Mapping[str, int], *, is_tuned: bool) -> None:
    """Require that the class to detect is evident, in a project that does not name it.

    Args:
        rows: The row count of each class.
        is_tuned: Whether training chooses the threshold. Otherwise, the threshold and the
            acceptance rules apply to the second class.

    Raises:
        TargetError: Either class could be meant.
    """
    if len(rows) != 2:  # noqa: PLR2004 - `require_fit` reports this
        return
    chosen, (first, second) = choose_detected_class(rows), rows
    is_clear = rows[chosen] < CLEAR_MINORITY * sum(rows.values()) or (first, second) == ("0", "1")
    if not (is_clear and (is_tuned or chosen == second)):
        raise TargetError(
            f"the goal `detect` does not say whether to detect {first!r} ({rows[first]:,} training"
            f" rows) or {second!r} ({rows[second]:,})",
            hint="set `target.positive`",
            code="AmbiguousPositiveClass",
        )


def apply_stated(
    inferred: Objective,
    stated: StatedObjective | None,
    rows: Mapping[str, int],
    positive: str | None = None,
) -> Objective:
    """Return the inferred objective with the stated goal and costs.

    Args:
        inferred: The objective that follows from the model and its data.
        stated: The objective of the project or import, if it has one.
        rows: The row count of each class. Empty for a regression.
        positive: The declared positive class.

    Raises:
        TargetError: The goal or the costs do not fit the number of classes.
    """
    if stated is None:
        return inferred
    require_fit(stated, len(rows))
    declared = positive
    if positive is None and stated.goal is Goal.DETECT:
        positive = choose_detected_class(rows)
    changes = {
        "goal": stated.goal,
        "is_declared": not stated.inferred,
        "costs": stated.costs and Costs(**stated.costs.model_dump()),
        "positive": inferred.positive if positive is None else positive,
        "capacity": stated.capacity,
        "weight": stated.weight,
        "custom_loss": stated.loss,
    }
    is_evident = inferred.positive and (declared or changes["positive"] == list(rows)[-1])
    if stated.loss and RowLoss(stated.loss).uses("probability") and not is_evident:
        raise TargetError(
            "the loss uses `probability`, which needs two classes and a positive one",
            hint="set `target.positive`, or use `prediction`",
            code="InvalidLoss",
        )
    return inferred.model_copy(update=changes).with_quantile(stated.quantile)


def require_fit(stated: StatedObjective, classes: int) -> None:
    """Check an objective against the number of classes, which is 0 for a regression.

    Raises:
        TargetError: The goal or the costs do not fit.
    """
    is_binary = classes == 2  # noqa: PLR2004 - binary means two classes
    goals = [Goal.CLASSIFY if classes else Goal.AMOUNT]
    goals += [Goal.DETECT, Goal.SCORE] if is_binary else []
    target = f"a target with {classes:,} classes" if classes else "a numeric target"
    if stated.goal not in goals:
        raise TargetError(
            f"the objective `{stated.goal}` does not fit {target}; use "
            + " or ".join(f"`{goal}`" for goal in goals),
            code="InvalidObjective",
        )
    if stated.costs and not is_binary:
        raise TargetError(
            f"costs require two classes, so they do not fit {target}",
            hint="remove them",
            code="RequiresTwoClasses",
        )


def apply_objective(said: AnyPredictions, objective: Objective | None) -> AnyPredictions:
    """Return the predictions with the objective's quantile and custom loss."""
    if objective is None:
        return said
    loss = RowLoss(objective.custom_loss, objective.positive) if objective.custom_loss else None
    if isinstance(said, RegressionPredictions):
        return replace(said, quantile=objective.quantile, loss=loss)
    return replace(said, loss=loss)


def measure_error_cap(said: RegressionPredictions) -> float | None:
    """Return the 99th percentile of the absolute errors. One outlier never affects it."""
    errors = np.abs(said.truth - said.predicted)
    cap = float(np.quantile(errors, CAP_QUANTILE, method="lower"))
    return cap if 0 < cap < np.inf else None


def convert_objective(objective: Objective, *, has_probabilities: bool) -> ModelObjective:
    """Return the objective of two models, given whether both have probabilities."""
    known = objective.model_dump(mode="json", include={one.name for one in fields(ModelObjective)})
    if costs := objective.costs:
        known["costs"] = costs.false_positive, costs.false_negative
    known["has_probabilities"] = has_probabilities and objective.positive is not None
    return ModelObjective(**known)
