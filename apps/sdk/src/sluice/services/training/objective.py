"""Parses the objective of a training or an import."""

from collections.abc import Mapping
from typing import Any

from pydantic import ValidationError
from sluice_components.errors import ProjectError
from sluice_components.project.target import StatedObjective
from sluice_package.objective import (
    Goal,
)


def parse_objective(
    goal: str | None, costs: Mapping[str, Any] | None, **settings: Any
) -> StatedObjective | None:
    """Return the objective that the arguments state.

    Without a goal, a quantile means `amount`, and costs or a capacity mean `detect`.

    Raises:
        ProjectError: An argument is invalid, or they do not fit each other.
    """
    given = {name: value for name, value in settings.items() if value is not None}
    implied = Goal.AMOUNT if "quantile" in given else Goal.DETECT if "capacity" in given else None
    stated = _parse_goal(goal or implied, costs)
    if not given:
        return stated
    if stated is None:
        raise ProjectError(
            "a weight requires an objective",
            hint=f"also specify one of {', '.join(Goal)}",
            code="InvalidObjective",
        )
    try:
        return StatedObjective.model_validate(stated.model_dump() | given)
    except ValidationError as error:
        first = error.errors()[0]
        problem = ": ".join((*map(str, first["loc"]), first["msg"].removeprefix("Value error, ")))
        raise ProjectError(
            f"the objective is invalid: {problem}", code="InvalidObjective"
        ) from None


def _parse_goal(goal: str | None, costs: Mapping[str, Any] | None) -> StatedObjective | None:
    if not goal and costs is None:
        return None
    if goal and goal not in list(Goal):
        raise ProjectError(
            f"the objective {goal!r} is unknown",
            hint=f"use one of {', '.join(Goal)}",
            code="InvalidObjective",
        )
    try:
        return StatedObjective.model_validate({"goal": goal or Goal.DETECT, "costs": costs})
    except ValidationError:
        raise ProjectError(
            f"the costs {costs!r} are invalid",
            hint="specify false_positive and false_negative, each as a number above 0",
            code="InvalidCosts",
        ) from None
