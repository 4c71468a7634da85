"""All combinations of a search's parameters."""

import itertools
import math
from collections.abc import Iterator
from typing import Any, Final

from sluice_components.project.estimator import Candidate, Estimator, Tune, is_range

POINTS: Final = 5
"""Number of grid points in a range, including both bounds."""


def list_grid(tune: Tune) -> Iterator[Estimator]:
    """Yield every combination, alternating estimators so that a small budget tries each."""
    for turn in itertools.zip_longest(*map(_list_combinations, tune.estimators)):
        yield from (one for one in turn if one is not None)


def _list_combinations(candidate: Candidate) -> Iterator[Estimator]:
    choices = [_list_points(choice) for choice in candidate.parameters.values()]
    for values in itertools.product(*choices):
        yield fill(candidate, dict(zip(candidate.parameters, values, strict=True)))


def count_grid(tune: Tune) -> int:
    """Return the number of combinations in the grid."""
    return sum(
        math.prod(len(_list_points(choice)) for choice in candidate.parameters.values())
        for candidate in tune.estimators
    )


def fill(candidate: Candidate, values: dict[str, Any]) -> Estimator:
    """Return the estimator with one value for each of its parameters."""
    return Estimator.model_validate({"class": candidate.class_, "parameters": values})


def _list_points(choice: Any) -> list[Any]:
    if not is_range(choice):
        return choice if isinstance(choice, list) else [choice]
    low, high, log = choice["low"], choice["high"], choice.get("log")
    ends = (math.log(low), math.log(high)) if log else (low, high)
    steps = [ends[0] + (ends[1] - ends[0]) * k / (POINTS - 1) for k in range(POINTS)]
    points = [low, *(math.exp(step) if log else step for step in steps[1:-1]), high]
    if isinstance(low, int) and isinstance(high, int):
        return list(dict.fromkeys(round(point) for point in points))
    return points
