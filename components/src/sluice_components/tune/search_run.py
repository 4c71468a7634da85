"""Parallel execution of the trials of a search, or of one search step, on all cores."""

import contextlib
import math
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Executor, Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from dataclasses import asdict, dataclass
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import joblib
from sluice_base.environment import override_variables
from typing_extensions import override

from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.errors import TrainingError
from sluice_components.model_inputs import read_labelled_rows
from sluice_components.progress import report_progress
from sluice_components.project.config import as_parameter
from sluice_components.project.estimator import Estimator, Tune
from sluice_components.registry import sqlite_file
from sluice_components.tune.findings import Result, identify
from sluice_components.tune.proposals import Proposals
from sluice_components.tune.trial import Bar, Scores, Trials, run_trial

START_METHOD: Final = "forkserver" if sys.platform == "linux" else "spawn"
"""A fork server imports libraries once, before any thread starts. On macOS, forking is unsafe."""
_ONE_THREAD: Final = {"OMP_NUM_THREADS": "1", "LOKY_MAX_CPU_COUNT": "1"}
"""OpenMP reads the first variable on load. LightGBM uses joblib, which reads the second."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Budget:
    """The limits of a search."""

    trials: int
    minutes: float | None
    always: Estimator
    """The estimator that is always evaluated fully, regardless of the time limit."""


class SearchRun:
    """Runs all trials within the budget, on all cores."""

    def __init__(self, trials: Trials, budget: Budget, known: Sequence[Result] = ()) -> None:
        """Prepare a search, optionally with results that are already known."""
        self._trials, self._budget = trials, budget
        self._content = {
            "rows": read_labelled_rows(trials.source).digest,
            "code": source_digest(),
            "environment": environment()["digest"],
            "trials": {**asdict(trials), "source": "", "features": as_parameter(trials.features)},
        }
        self._deadline = time.time() + 60 * budget.minutes if budget.minutes else math.inf
        self._proposed = 0
        self._running: dict[Future[Scores], tuple[str, Any, Estimator]] = {}
        self._results = {self._find_key(one.estimator): one for one in known}

    def run(self, proposals: Proposals, memory: Path) -> tuple[Result, ...]:
        """Run the trials and return results in completion order. Scores are cached in `memory`."""
        cores = joblib.cpu_count()
        with _start_workers(cores) as workers:
            while True:
                while len(self._running) < cores and self._submit_next(workers, proposals, memory):
                    pass
                if not self._running:
                    return tuple(self._results.values())
                for future in wait(self._running, return_when=FIRST_COMPLETED).done:
                    self._take(future, proposals)
                self._tell_progress()

    def find_journal(self, tune: Tune, memory: Path) -> Path:
        """Return the path of this search's proposal journal, which is independent of the budget."""
        key = digest_json({**self._content, "estimators": [*map(identify, tune.estimators)]})
        return memory / f"{key.removeprefix('sha256:')}.proposals"

    def _find_key(self, estimator: Estimator) -> str:
        return digest_json({**self._content, "estimator": identify(estimator)})

    def _submit_next(self, workers: Executor, proposals: Proposals, memory: Path) -> bool:
        """Start the next trial, and return whether there was one."""
        is_over = self._proposed > 0 and time.time() >= self._deadline
        following = (
            None if is_over or self._proposed >= self._budget.trials else proposals.propose()
        )
        if following is None:
            return False
        mark, estimator = following
        key = self._find_key(estimator)
        file = memory / f"{key.removeprefix('sha256:')}.json"
        end = math.inf if estimator == self._budget.always else self._deadline
        bar = _find_bar(self._results.values(), self._trials.folds)
        future = workers.submit(run_trial, self._trials, estimator, file, bar, end)
        self._running[future] = (key, mark, estimator)
        self._proposed += 1
        return True

    def _take(self, future: Future[Scores], proposals: Proposals) -> None:
        key, mark, estimator = self._running.pop(future)
        self._results[key] = Result(estimator=estimator, scores=future.result())
        proposals.learn(mark, self._results[key].scores.value)

    def _tell_progress(self) -> None:
        """Print the progress line that `sluice train` shows next to the step."""
        metric, ended = self._trials.metric, self._proposed - len(self._running)
        best = _find_bar(self._results.values(), self._trials.folds).mean
        said = f", best {metric} {metric.sign * best:.4g}" if math.isfinite(best) else ""
        report_progress(f"{ended} of {self._budget.trials} trials{said}")


def _find_bar(results: Iterable[Result], folds: int) -> Bar:
    scores = [one.scores for one in results]
    means = [one.mean for one in scores if len(one.folds) == folds and one.mean is not None]
    if not means:
        return Bar()
    return Bar(mean=max(means), fold=max(value for one in scores for value in one.folds))


@contextlib.contextmanager
def open_memory(tracking_uri: str) -> Iterator[Path]:
    """Yield a score cache directory, which is persistent only if the registry is a file."""
    file = sqlite_file(tracking_uri)
    if file is None:
        with TemporaryDirectory(prefix="sluice-trials-") as folder:
            yield Path(folder)
        return
    memory = file.parent / "trials"
    memory.mkdir(parents=True, exist_ok=True)
    yield memory


@contextlib.contextmanager
def _start_workers(cores: int) -> Iterator[Executor]:
    """Yield an executor with one single-threaded process per core."""
    if cores == 1:
        yield _SameProcess()
        return
    context = get_context(START_METHOD)
    context.set_forkserver_preload(["sluice_components.tune.trial"])
    try:
        with (
            override_variables(_ONE_THREAD),
            ProcessPoolExecutor(cores, mp_context=context) as workers,
        ):
            yield workers
    except BrokenProcessPool as error:
        raise TrainingError(
            "a hyperparameter search process was killed, probably because it ran out of memory"
            f" with {cores} parallel trials",
            hint="run fewer with LOKY_MAX_CPU_COUNT=1, or with a lower `cpu_limit` in a cluster",
            code="SearchProcessKilled",
        ) from error


class _SameProcess(Executor):
    """An executor that runs each task immediately in the calling process."""

    @override
    def submit(self, task: Any, /, *arguments: Any, **named: Any) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_result(task(*arguments, **named))
        return future
