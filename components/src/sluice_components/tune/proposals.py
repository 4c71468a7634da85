"""Proposal of the next estimator to try, from a grid or an Optuna sampler."""

import itertools
import json
import warnings
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, Protocol

import optuna
from sluice_package.atomic_write import write_atomically

from sluice_components.project.estimator import Estimator, SearchMethod, Tune, is_range
from sluice_components.tune.findings import identify
from sluice_components.tune.grid import fill, list_grid

MOST_DRAWS: Final = 1000
"""Number of consecutive duplicate suggestions after which the search space counts as exhausted."""
DIGITS: Final = 6
"""Significant digits of a suggested number.

Steps on different processors must agree on the value, and all trials are passed to the next step in
one command-line argument.
"""


class Proposals(Protocol):
    """A source of trials."""

    def propose(self) -> tuple[Any, Estimator] | None:
        """Return a handle for `learn` and a new estimator, or None if none is left."""
        ...

    def learn(self, mark: Any, value: float | None) -> None:
        """Record a proposal's score (higher is better), or None if the trial failed."""
        ...


def build_proposals(
    tune: Tune, seed: int, first: Estimator, journal: Path | None = None
) -> Proposals:
    """Return the proposals of a search, starting with `first`.

    The same arguments and results give the same proposals. Bayesian proposals also depend on the
    order in which trials finish, so they are recorded in `journal`, and recorded ones are proposed
    first.
    """
    if tune.method is SearchMethod.GRID:
        return Listed(itertools.chain([first], list_grid(tune)))
    return _Sampled(tune, seed, first, journal if tune.method is SearchMethod.BAYESIAN else None)


class Listed:
    """Proposals from a fixed list."""

    def __init__(self, estimators: Iterable[Estimator]) -> None:
        """Propose these estimators in order."""
        self._rest = iter(estimators)
        self._proposed: set[str] = set()

    def propose(self) -> tuple[Any, Estimator] | None:
        """Return the next estimator that has not been proposed yet."""
        for following in self._rest:
            if (key := identify(following)) not in self._proposed:
                self._proposed.add(key)
                return None, following
        return None

    def learn(self, mark: Any, value: float | None) -> None:
        """Ignore the score, because the list is fixed."""


class _Sampled:
    """Proposals from an Optuna sampler."""

    def __init__(self, tune: Tune, seed: int, first: Estimator, journal: Path | None) -> None:
        optuna.logging.set_verbosity(optuna.logging.WARNING)
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # `constant_liar` is experimental
            self._sampler = (
                optuna.samplers.RandomSampler(seed=seed)
                if tune.method is SearchMethod.RANDOM
                else optuna.samplers.TPESampler(seed=seed, constant_liar=True)
            )
        self._study = optuna.create_study(direction="maximize", sampler=self._sampler)
        self._candidates = tune.estimators
        self._first: Estimator | None = first
        self._proposed = {identify(first)}
        self._repeats = 0
        self._journal, self._noted = journal, _read_journal(journal)
        for parameters in self._noted:
            self._study.enqueue_trial(parameters)
        self._random = optuna.samplers.RandomSampler(seed=(seed + 1 + len(self._noted)) % 2**32)

    def propose(self) -> tuple[Any, Estimator] | None:
        """Return a new suggestion, falling back to a random one if Optuna repeats itself."""
        if self._first is not None:
            first, self._first = self._first, None
            return None, first
        while self._repeats < MOST_DRAWS:
            self._study.sampler = self._random if self._repeats else self._sampler
            trial, estimator = self._draw()
            if (key := identify(estimator)) not in self._proposed:
                self._proposed.add(key)
                self._repeats = 0
                self._note(trial.params)
                return trial, estimator
            self.learn(trial, None)
            self._repeats += 1
        return None

    def _note(self, parameters: dict[str, Any]) -> None:
        if self._journal is not None and parameters not in self._noted:
            self._noted.append(parameters)
            write_atomically(self._journal, json.dumps(self._noted).encode())

    def _draw(self) -> tuple[optuna.Trial, Estimator]:
        trial = self._study.ask()
        place = trial.suggest_categorical("estimator", range(len(self._candidates)))
        candidate = self._candidates[place]
        values = {
            name: _suggest(trial, f"{place}.{name}", choice)
            for name, choice in candidate.parameters.items()
        }
        return trial, fill(candidate, values)

    def learn(self, mark: Any, value: float | None) -> None:
        """Report a trial's result to the sampler."""
        if mark is None:  # the first estimator did not come from the sampler
            return
        if value is None:
            self._study.tell(mark, state=optuna.trial.TrialState.FAIL)
        else:
            self._study.tell(mark, value)


def _read_journal(file: Path | None) -> list[dict[str, Any]]:
    try:
        return [] if file is None else list(json.loads(file.read_bytes()))
    except (FileNotFoundError, ValueError):
        return []


def _suggest(trial: optuna.Trial, name: str, choice: Any) -> Any:
    if isinstance(choice, list):  # by index, because Optuna does not accept lists as values
        return choice[trial.suggest_categorical(name, range(len(choice)))]
    if not is_range(choice):
        return choice
    low, high, log = choice["low"], choice["high"], bool(choice.get("log"))
    if isinstance(low, int) and isinstance(high, int):
        return trial.suggest_int(name, low, high, log=log)
    rounded = float(f"{trial.suggest_float(name, low, high, log=log):.{DIGITS}g}")
    return float(min(max(rounded, low), high))
