"""The combinations that a search tries, and their division among parallel steps."""

import itertools
import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from sluice_components.project.estimator import Candidate, Estimator, SearchMethod, Tune, is_range

POINTS: Final = 5
"""Number of grid points in a range, including both bounds."""

ROUNDS: Final = 3
"""Number of rounds in a Bayesian search. Each round uses the results of the earlier ones.

On a test function of four parameters, 50 trials in three rounds came as close to the optimum as one
step on four cores (both 0.016, mean of 8 searches). Two rounds (0.033), four independent searches
(0.034) and random search (0.057) were worse.
"""
LEAST_TRIALS: Final = 4
"""Minimum number of trials that justifies a separate step."""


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


@dataclass(frozen=True, slots=True, kw_only=True)
class Share:
    """The trials of one step: every `parts`-th trial of a round, starting at index `part`."""

    turn: int
    """The round, counted from 0."""
    turns: int
    part: int
    parts: int

    @classmethod
    def parse(cls, plain: dict[str, Any]) -> "Share":
        """Parse a Kubeflow parameter, in which integers arrive as floats."""
        return cls(**{name: int(value) for name, value in plain.items()})

    def count_trials(self, tune: Tune, turn: int) -> int:
        """Return the number of trials in a round, across all of its steps."""
        return tune.trials * (turn + 1) // self.turns - tune.trials * turn // self.turns


def divide_search(tune: Tune, most: int) -> tuple[tuple[Share, ...], ...]:
    """Return the shares of each round, or an empty tuple if the search is too small to divide.

    Args:
        tune: The search settings.
        most: Maximum number of parallel steps.
    """
    turns = ROUNDS if tune.method is SearchMethod.BAYESIAN else 1
    parts = min(most, _count_trials(tune) // (turns * LEAST_TRIALS))
    if parts <= 1:
        return ()
    return tuple(
        tuple(Share(turn=turn, turns=turns, part=part, parts=parts) for part in range(parts))
        for turn in range(turns)
    )


def _count_trials(tune: Tune) -> int:
    """Return the maximum number of trials, including the project's own estimator."""
    return (
        min(tune.trials, 1 + count_grid(tune)) if tune.method is SearchMethod.GRID else tune.trials
    )
