"""Searches for the best estimator by cross-validation, and fits it to all training rows.

The hold-out is never used. The project's own estimator is the first trial, so the result never has
a worse cross-validation score than that estimator.

In a cluster, other steps may each have run a subset of the trials. The best estimator is then
chosen from their results.
"""

import itertools
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd
from sluice_core.loss import RowLoss
from sluice_core.text import format_count
from sluice_package.portable.output_rule import OutputRule

from sluice_components.dataset import read_frame
from sluice_components.errors import TrainingError
from sluice_components.evaluation_report import Search, Trial, pack_report
from sluice_components.parameter import unpack
from sluice_components.project.config import as_parameter
from sluice_components.project.estimator import Estimator, SearchMethod, Tune
from sluice_components.project.features import Features
from sluice_components.project.metrics import Metric, RegressionMetric
from sluice_components.step_failure import report_permanent_failure
from sluice_components.train.stage import drop_features, part_rows, train_plain
from sluice_components.tune.findings import (
    Findings,
    Result,
    identify,
    read_findings,
    write_findings,
)
from sluice_components.tune.grid import Share, count_grid, list_grid
from sluice_components.tune.proposals import Listed, Proposals, build_proposals
from sluice_components.tune.search_run import Budget, SearchRun, open_memory
from sluice_components.tune.trial import Trials

Plain = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchSetup:
    """The settings shared by all steps of a search, and the results of earlier steps."""

    plan: Plain
    """The plan for `train_plain`, after feature selection."""
    tune: Tune
    trials: Trials
    found: Findings

    @property
    def first(self) -> Estimator:
        """The project's own estimator."""
        return Estimator.model_validate(self.plan["estimator"])


@report_permanent_failure()
def tune_plain(
    paths: Mapping[str, str],
    plan: Plain,
    search: Plain,
    tracking_uri: str,
    found: Sequence[str] = (),
) -> Plain:
    """Run the search with plain pipeline arguments, and fit the best estimator.

    Args:
        paths: Paths of the input table `train` and of the outputs `model` and `trials`.
        plan: See `train_plain`. Its estimator is the first trial.
        search: The `tune` section, plus `time` and `gap` (in seconds) for a temporal split, or `by`
            for a grouped split.
        tracking_uri: URI of the registry. If it is a file, trials are cached next to it.
        found: Result files of the steps that ran the trials. If empty, the trials run here.

    Returns:
        The metadata from `train_plain`, plus `estimator` and `search`.
    """
    setup = _set_up(paths["train"], plan, search, found)
    results = setup.found.results if found else _search(setup, tracking_uri)
    ranked = _rank(results, setup.trials)
    ranked = ranked.model_copy(update={"warnings": _check_grid(results, setup.tune)})
    _write_table(ranked, Path(paths["trials"]))
    best = as_parameter(_choose_best(results, setup))
    facts = train_plain(paths["train"], {**setup.plan, "estimator": best}, paths["model"])
    result = {"estimator": best, "search": pack_report(ranked)}
    return {**facts, **setup.found.selection, **result}


@report_permanent_failure()
def run_trials_plain(
    paths: Mapping[str, str], plan: Plain, search: Plain, share: Plain, found: Sequence[str] = ()
) -> None:
    """Run one step's trials of a divided search, with plain pipeline arguments.

    Args:
        paths: Paths of the input table `train` and of the output `found`.
        plan: See `tune_plain`.
        search: See `tune_plain`.
        share: The trials to run.
        found: Result files of all steps of the previous round.
    """
    setup, mine = _set_up(paths["train"], plan, search, found), Share.parse(share)
    estimators = _list_trials(setup, mine)
    budget = Budget(
        trials=len(estimators),
        minutes=setup.tune.minutes and setup.tune.minutes / mine.turns,
        always=setup.first,
    )
    with TemporaryDirectory(prefix="sluice-trials-") as memory:
        run = SearchRun(setup.trials, budget, setup.found.results)
        results = run.run(Listed(estimators), Path(memory))
    write_findings(replace(setup.found, results=results), Path(paths["found"]))


def _set_up(source: str, plan: Plain, search: Plain, files: Sequence[str]) -> SearchSetup:
    plan, search = unpack(plan), unpack(search)
    found = read_findings(files) if files else _select_features(source, plan)
    plan = {**plan, "features": found.features}
    tune = Tune.model_validate(search["tune"])
    metric = tune.metric or Metric.ROC_AUC
    trials = Trials(
        source=source,
        features=Features.model_validate(plan["features"]),
        target=plan["target"],
        # Both tasks have the metric `custom_loss`.
        metric=RegressionMetric(metric) if search.get("is_numeric") else metric,
        loss=RowLoss(**search["loss"]) if "loss" in search else None,
        folds=tune.folds,
        seed=int(plan["seed"]),
        time=search.get("time"),
        by=tuple(search.get("by", ())),
        gap=float(search.get("gap", 0)),
        interval=plan.get("interval"),
        rule=OutputRule(**search.get("output_rule", {})),
    )
    return SearchSetup(plan=plan, tune=tune, trials=trials, found=found)


def _select_features(source: str, plan: Plain) -> Findings:
    """Select features once per search, so that all trials use the same ones."""
    selection: Plain = {}
    if plan["features"].get("select"):
        learned, _ = part_rows(read_frame(source), plan)
        plan, selection = drop_features(learned, plan)
    return Findings(features=plan["features"], selection=selection, results=())


def _search(setup: SearchSetup, tracking_uri: str) -> tuple[Result, ...]:
    tune = setup.tune
    budget = Budget(trials=tune.trials, minutes=tune.minutes, always=setup.first)
    run = SearchRun(setup.trials, budget)
    with open_memory(tracking_uri) as memory:
        journal = run.find_journal(tune, memory)
        return run.run(build_proposals(tune, setup.trials.seed, setup.first, journal), memory)


def _list_trials(setup: SearchSetup, share: Share) -> list[Estimator]:
    """Return the trials of one step.

    Every step of a round builds the same list from the seed and the scores of earlier rounds, and
    takes its share. No trial runs twice, and no step waits for another.
    """
    proposals = build_proposals(setup.tune, setup.trials.seed, setup.first)
    scores = {identify(one.estimator): one.scores.value for one in setup.found.results}
    for turn in range(share.turn):
        for mark, estimator in _propose(proposals, share.count_trials(setup.tune, turn)):
            proposals.learn(mark, scores.get(identify(estimator)))
    batch = _propose(proposals, share.count_trials(setup.tune, share.turn))
    return [estimator for _, estimator in batch[share.part :: share.parts]]


def _propose(proposals: Proposals, most: int) -> list[tuple[Any, Estimator]]:
    return list(itertools.islice(iter(proposals.propose, None), most))


def _check_grid(results: Sequence[Result], tune: Tune) -> tuple[str, ...]:
    """Return a warning if the search ended before the grid was complete."""
    tried = {identify(one.estimator) for one in results}
    grid = list_grid(tune) if tune.method is SearchMethod.GRID else ()
    if all(identify(one) in tried for one in grid):
        return ()
    budget = "trials" if len(results) >= tune.trials else "minutes"
    ended = (
        f"the search ended after {format_count(len(results), 'trial')}, including the project's "
        "`estimator`"
    )
    size = format_count(count_grid(tune), "combination")
    return (f"{ended}, but the grid has {size}; increase `tune.{budget}`",)


def _choose_best(results: Sequence[Result], setup: SearchSetup) -> Estimator:
    """Return the best estimator. The project's own estimator wins a tie."""
    ended = [one for one in results if len(one.scores.folds) == setup.trials.folds]
    if not ended:
        reason = next(
            (one.scores.error for one in results if one.scores.error), "no trial finished"
        )
        raise TrainingError(
            f"no trial of the hyperparameter search succeeded: {reason}", code="AllTrialsFailed"
        )
    first = setup.first
    return max(ended, key=lambda one: (one.scores.mean, one.estimator == first)).estimator


def _rank(results: Sequence[Result], trials: Trials) -> Search:
    """Rank the trials by number of completed folds, then by score."""
    sign = trials.metric.sign

    def judge(one: Result) -> tuple[int, float]:
        mean = one.scores.mean
        return -len(one.scores.folds), math.inf if mean is None else -mean

    return Search(
        metric=trials.metric.value,
        folds=trials.folds,
        trials=tuple(
            Trial(
                estimator=one.estimator.class_,
                parameters=one.estimator.parameters,
                value=None if one.scores.mean is None else sign * one.scores.mean,
                folds=len(one.scores.folds),
                seconds=round(one.scores.seconds, 2),
                error=one.scores.error,
            )
            for one in sorted(results, key=judge)
        ),
    )


def _write_table(found: Search, to: Path) -> None:
    rows = [{"rank": rank, **one.model_dump()} for rank, one in enumerate(found.trials, 1)]
    to.parent.mkdir(parents=True, exist_ok=True)
    pd.DataFrame(rows).rename(columns={"value": found.metric}).to_csv(to, index=False)
