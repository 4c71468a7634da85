"""Division of a search among steps that run in parallel in a cluster."""

from dataclasses import dataclass
from typing import Any, Final

from sluice_components.project.estimator import SearchMethod, Tune
from sluice_components.tune.grid import count_grid

ROUNDS: Final = 3
"""Number of rounds in a Bayesian search. Each round uses the results of the earlier ones.

On a test function of four parameters, 50 trials in three rounds came as close to the optimum as one
step on four cores (both 0.016, mean of 8 searches). Two rounds (0.033), four independent searches
(0.034) and random search (0.057) were worse.
"""
LEAST_TRIALS: Final = 4
"""Minimum number of trials that justifies a separate step."""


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
