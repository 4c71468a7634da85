"""Runs simulated rollouts in parallel, and optionally saves their results to a file.

Candidates are interleaved, so that an interrupted rehearsal has as many rollouts of each.
"""

import hashlib
import json
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np
from pydantic import TypeAdapter
from sluice_core.api.v1alpha1 import Isolation
from sluice_operator.simulation.trial import RolloutResult, Trial, run_trial

from sluice.services.rehearse.workers import map_unordered

BATCH_SIZE = 4
"""The number of rollouts that a worker receives at a time."""
_ENDING = TypeAdapter(RolloutResult)
TrialResult = tuple[int, int, RolloutResult]
"""The candidate index, the run index and the result."""
_Batch = tuple[int, Trial, list[int], int]


@dataclass(frozen=True, slots=True, kw_only=True)
class TrialPlan:
    """The rollouts to simulate."""

    trials: Sequence[Trial]
    """One trial per candidate."""
    seed: int
    jobs: int
    keep: Path | None = None
    """The file in which results are saved, so that the same plan can resume."""

    def fingerprint(self, number: int) -> str:
        """Return a hash that is equal for trials that produce the same results."""
        trial = self.trials[number]
        # Servers are not simulated, and saved files have this isolation.
        backend = trial.spec.backend.model_copy(update={"isolation": Isolation.SHARED})
        trial = replace(trial, spec=trial.spec.model_copy(update={"backend": backend}))
        text = repr((trial, self.seed))
        return hashlib.sha256(text.encode()).hexdigest()[:16]


def run_trials(plan: TrialPlan, runs: Mapping[int, range]) -> Generator[TrialResult, None, None]:
    """Yield the results of these runs of each candidate: the saved ones, then each new one."""
    known = list(_load_results(plan, runs))
    yield from known
    have = {(number, run) for number, run, _ in known}
    with closing(_run_batches(plan, _split_into_batches(plan, runs, have))) as batches:
        for done in batches:
            _save_results(plan, done)
            yield from done


def derive_seed(seed: int, number: int, run: int) -> int:
    """Return the random seed of one rollout."""
    return int(np.random.SeedSequence([seed, number, run]).generate_state(1)[0])


def _split_into_batches(
    plan: TrialPlan, runs: Mapping[int, range], have: set[tuple[int, int]]
) -> Iterator[_Batch]:
    for first in range(0, max(map(len, runs.values())), BATCH_SIZE):
        for number, wanted in runs.items():
            batch = wanted[first : first + BATCH_SIZE]
            if missing := [run for run in batch if (number, run) not in have]:
                yield number, plan.trials[number], missing, plan.seed


def _run_batch(task: _Batch) -> list[TrialResult]:
    number, trial, runs, seed = task
    return [(number, run, run_trial(trial, derive_seed(seed, number, run))) for run in runs]


def _run_batches(
    plan: TrialPlan, tasks: Iterator[_Batch]
) -> Generator[list[TrialResult], None, None]:
    if plan.jobs == 1:
        yield from map(_run_batch, tasks)
    else:
        yield from map_unordered(_run_batch, tasks, plan.jobs)


def _save_results(plan: TrialPlan, done: Iterable[TrialResult]) -> None:
    if plan.keep is None:
        return
    with plan.keep.open("a", encoding="utf-8") as file:
        for number, run, ending in done:
            line = {"trial": plan.fingerprint(number), "run": run, "ending": asdict(ending)}
            file.write(json.dumps(line) + "\n")


def _load_results(plan: TrialPlan, runs: Mapping[int, range]) -> Iterator[TrialResult]:
    """Yield the saved results of these trials, skipping any line truncated by an interrupt."""
    if plan.keep is None or not plan.keep.exists():
        return
    numbers = {plan.fingerprint(number): number for number in runs}
    for line in plan.keep.read_text(encoding="utf-8").splitlines():
        plain = _parse_line(line)
        number = numbers.get(plain.get("trial", ""))
        if number is not None and plain["run"] in runs[number]:
            yield number, plain["run"], _ENDING.validate_python(plain["ending"])


def _parse_line(line: str) -> dict[str, Any]:
    try:
        plain: dict[str, Any] = json.loads(line)
    except ValueError:
        return {}
    return plain
