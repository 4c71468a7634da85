"""Searches for the best estimator by cross-validation, and fits it to all training rows.

The hold-out has no part in it. The project's own estimator is the first trial, so that a search
never ends below it by its own measure.

In a cluster other steps may have run the trials, each a share of them; then the best is chosen from
what they hand on.
"""

import itertools
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pandas as pd
from sluice_package.portable.output_rule import OutputRule

from sluice_components.dataset import read_frame
from sluice_components.errors import TrainingError
from sluice_components.evaluation_report import Search, Trial, pack_report
from sluice_components.parameter import unpack
from sluice_components.project.config import (
    Estimator,
    Features,
    Metric,
    SearchMethod,
    Tune,
    as_parameter,
)
from sluice_components.train.stage import drop_features, part_rows, train_plain
from sluice_components.tune.division import Share
from sluice_components.tune.findings import (
    Findings,
    Result,
    identify,
    read_findings,
    write_findings,
)
from sluice_components.tune.grid import count_grid, list_grid
from sluice_components.tune.proposals import Listed, Proposals, build_proposals
from sluice_components.tune.search_run import Budget, SearchRun, open_memory
from sluice_components.tune.trial import LESS_IS_BETTER, Trials

Plain = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchSetup:
    """What all steps of a search have in common, and what those before this one have found."""

    plan: Plain
    """As `train_plain` takes it, without the features that do not help."""
    tune: Tune
    trials: Trials
    found: Findings

    @property
    def first(self) -> Estimator:
        """The project's own estimator."""
        return Estimator.model_validate(self.plan["estimator"])


def tune_plain(
    paths: Mapping[str, str],
    plan: Plain,
    search: Plain,
    tracking_uri: str,
    found: Sequence[str] = (),
) -> Plain:
    """Search, and fit the best; arguments as a pipeline hands them over.

    Args:
        paths: Of the table `train`, and of `model` and `trials`, which are written.
        plan: As `train_plain` takes it; its estimator is the first trial.
        search: The section `tune`, for a temporal split `time` and the seconds of its `gap`, and
            for a grouped one `by`.
        tracking_uri: Of the registry; trials are kept beside one in a file, for the next search.
        found: Files of the steps that have run the trials; without them, they are run here.

    Returns:
        Facts about the model as `train_plain` tells them, its `estimator` and the `search`.
    """
    setup = _set_up(paths["train"], plan, search, found)
    results = setup.found.results if found else _search(setup, tracking_uri)
    ranked = _rank(results, setup.trials)
    ranked = ranked.model_copy(update={"warnings": _check_grid(results, setup.tune)})
    _write_table(ranked, Path(paths["trials"]))
    best = as_parameter(_choose_best(results, setup))
    facts = train_plain(paths["train"], {**setup.plan, "estimator": best}, paths["model"])
    told = {"estimator": best, "search": pack_report(ranked)}
    return {**facts, **setup.found.selection, **told}


def run_trials_plain(
    paths: Mapping[str, str], plan: Plain, search: Plain, share: Plain, found: Sequence[str] = ()
) -> None:
    """Run the trials of one step among several; arguments as a pipeline hands them over.

    Args:
        paths: Of the table `train`, and of `found`, which is written.
        plan: As for `tune_plain`.
        search: As for `tune_plain`.
        share: Which trials.
        found: Files of all steps of the round before.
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
    trials = Trials(
        source=source,
        features=Features.model_validate(plan["features"]),
        target=plan["target"],
        metric=tune.metric or Metric.ROC_AUC,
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
    """Once for a search, so that all trials have the same."""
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
    """The trials of one step.

    Each step of a round makes the same list and takes its share, so that no two run the same trial
    and none waits for another: proposals follow from the seed and the scores of earlier rounds.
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
    """A warning if a grid was cut short."""
    tried = {identify(one.estimator) for one in results}
    grid = list_grid(tune) if tune.method is SearchMethod.GRID else ()
    if all(identify(one) in tried for one in grid):
        return ()
    budget = "trials" if len(results) >= tune.trials else "minutes"
    ended = f"the search ended after {len(results)} trials, that of `estimator` among them"
    return (f"{ended}, and the grid has {count_grid(tune):,} combinations; raise `tune.{budget}`",)


def _choose_best(results: Sequence[Result], setup: SearchSetup) -> Estimator:
    """The best; the project's own estimator wins a tie."""
    ended = [one for one in results if len(one.scores.folds) == setup.trials.folds]
    if not ended:
        reason = next((one.scores.error for one in results if one.scores.error), "none has ended")
        raise TrainingError(
            f"no trial of the search has succeeded: {reason}", code="AllTrialsFailed"
        )
    first = setup.first
    return max(ended, key=lambda one: (one.scores.mean, one.estimator == first)).estimator


def _rank(results: Sequence[Result], trials: Trials) -> Search:
    """The trials, those with all folds first, the best of them first."""
    sign = -1 if trials.metric in LESS_IS_BETTER else 1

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
