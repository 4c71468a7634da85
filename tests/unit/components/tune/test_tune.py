"""A search returns its best trial and repeats no trial, whether it runs in one step or many."""

import json
import os
import pickle
from dataclasses import asdict
from itertools import islice

import pandas as pd
import pytest
from pydantic import ValidationError
from sluice_components.dataset import write_frame
from sluice_components.errors import TrainingError
from sluice_components.evaluation_report import Search
from sluice_components.parameter import unpack
from sluice_components.project.config import as_parameter
from sluice_components.project.estimator import Candidate, Tune
from sluice_components.project.features import Features
from sluice_components.project.metrics import Metric
from sluice_components.tune.findings import read_findings
from sluice_components.tune.grid import divide_search
from sluice_components.tune.proposals import build_proposals
from sluice_components.tune.search_run import _start_workers
from sluice_components.tune.stage import run_trials_plain, tune_plain
from sluice_components.tune.trial import Bar, Scores, Trials, can_win, choose_folds, run_trial
from support.data.training_rows import FEATURES, TARGET, estimator, trips
from support.messages import assert_message, raises

LOGISTIC = "sklearn.linear_model.LogisticRegression"
C_RANGE = {"C": {"low": 1e-6, "high": 10.0, "log": True}}
PLAN = {
    "features": as_parameter(FEATURES),
    "target": TARGET,
    "seed": 7.0,
    "estimator": as_parameter(estimator(C=1e-6)),
}


def tune(method="bayesian", parameters=C_RANGE, **more):
    return Tune.model_validate(
        {"method": method, "estimators": [{"class": LOGISTIC, "parameters": parameters}], **more}
    )


def search(folder, wanted, found=()):
    """Return the results of a search on some trips, with the registry in `folder`."""
    paths = {name: str(folder / "out" / name) for name in ("train", "model", "trials")}
    write_frame(trips(), folder / "out" / "train")
    asked = {"tune": as_parameter(wanted)}
    facts = tune_plain(paths, PLAN, asked, f"sqlite:///{folder / 'mlflow.db'}", found)
    return facts, Search.model_validate_json(unpack(facts["search"])["text"])


def run_steps(folder, wanted):
    """Run a search in steps and return the result files of each round."""
    write_frame(trips(), folder / "train")
    rounds = [()]
    for turn in divide_search(wanted, 8):
        files = [str(folder / f"found-{share.turn}-{share.part}") for share in turn]
        for share, file in zip(turn, files, strict=True):
            paths = {"train": str(folder / "train"), "found": file}
            asked = {"tune": as_parameter(wanted)}
            run_trials_plain(paths, PLAN, asked, asdict(share), rounds[-1])
        rounds.append(files)
    return rounds[1:]


def parameters_of(results):
    return [json.dumps([one.estimator.class_, one.estimator.parameters]) for one in results]


@pytest.mark.slow
def test_the_best_is_fitted_to_all_rows_and_the_next_search_runs_no_trial_again(
    tmp_path, monkeypatch
):
    monkeypatch.setenv("LOKY_MAX_CPU_COUNT", "1")
    wanted = tune(trials=5, folds=3, metric="log_loss")
    facts, found = search(tmp_path, wanted)
    assert facts["rows"] == len(trips())
    assert found.trials[0].value == min(one.value for one in found.trials if one.folds == 3)
    chosen = json.loads(facts["estimator"]["parameters"])
    assert chosen == found.trials[0].parameters
    assert chosen["C"] == pickle.loads((tmp_path / "out" / "model").read_bytes())[-1].C
    assert pd.read_csv(tmp_path / "out" / "trials")["rank"].tolist() == [1, 2, 3, 4, 5]
    kept = {file: file.stat().st_mtime_ns for file in (tmp_path / "trials").glob("*.json")}
    assert len(kept) == 5
    assert search(tmp_path, wanted)[1] == found
    assert {file: file.stat().st_mtime_ns for file in kept} == kept


@pytest.mark.slow
def test_a_grid_that_the_budget_cuts_short_causes_a_warning(tmp_path, monkeypatch):
    monkeypatch.setenv("LOKY_MAX_CPU_COUNT", "1")
    grid = {"C": [0.1, 1.0]}
    (warning,) = search(tmp_path, tune("grid", grid, trials=2, folds=2))[1].warnings
    assert_message(warning, 2, "tune.trials")
    assert search(tmp_path, tune("grid", grid, trials=3, folds=2))[1].warnings == ()


@pytest.mark.integration
@pytest.mark.parametrize(
    ("method", "parameters"),
    [("random", C_RANGE), ("grid", {"C": C_RANGE["C"], "tol": [1e-4, 1e-3]})],
)
def test_a_distributed_search_finds_the_same_as_a_single_step(
    tmp_path, monkeypatch, method, parameters
):
    monkeypatch.setenv("LOKY_MAX_CPU_COUNT", "1")
    wanted = tune(method, parameters, trials=9, folds=2)
    (files,) = run_steps(tmp_path, wanted)
    assert len(files) == 2
    one, other = (parameters_of(read_findings([file]).results) for file in files)
    assert not set(one) & set(other)
    facts, found = search(tmp_path, wanted, files)
    alone, whole = search(tmp_path, wanted)
    assert facts["estimator"] == alone["estimator"]
    assert found.trials[0].value == whole.trials[0].value
    tried = [
        {one.model_dump_json(include={"parameters"}) for one in f.trials} for f in (found, whole)
    ]
    assert tried[0] == tried[1]
    assert len(found.trials) == 9


@pytest.mark.slow
def test_a_bayesian_search_learns_from_round_to_round_and_runs_nothing_twice(tmp_path, monkeypatch):
    monkeypatch.setenv("LOKY_MAX_CPU_COUNT", "1")
    wanted = tune(trials=24, folds=2)
    rounds = run_steps(tmp_path, wanted)
    assert [len(files) for files in rounds] == [2, 2, 2]
    tried: set[str] = set()
    for files in rounds:
        one, other = (set(parameters_of(read_findings([file]).results)) for file in files)
        assert one & other == tried
        tried = one | other
    assert len(tried) == 24


def test_the_project_estimator_is_still_tried_after_the_time_limit(tmp_path, monkeypatch):
    monkeypatch.setenv("LOKY_MAX_CPU_COUNT", "1")
    _, found = search(tmp_path, tune(minutes=1e-9, folds=2))
    assert [(one.parameters["C"], one.folds) for one in found.trials] == [(1e-6, 2)]


def test_a_small_search_is_not_divided_and_a_large_one_up_to_the_limit():
    assert divide_search(tune(trials=20), 4) == ()
    assert divide_search(tune("grid", {"C": [1, 2]}), 4) == ()
    assert [len(turn) for turn in divide_search(tune(trials=50), 8)] == [4, 4, 4]
    assert [len(turn) for turn in divide_search(tune("random", trials=200), 3)] == [3]


def test_a_grid_has_every_combination_once():
    grid = tune("grid", {"C": [1, 2], "max_iter": {"low": 10, "high": 12}, "tol": 0.1})
    proposals = build_proposals(grid, 7, estimator())
    _, *found = [one.parameters for _, one in iter(proposals.propose, None)]
    assert [tuple(one.values()) for one in found] == [
        (c, steps, 0.1) for c in (1, 2) for steps in (10, 11, 12)
    ]


def test_a_grid_that_is_cut_short_has_tried_each_estimator():
    both = [{"class": name, "parameters": C_RANGE} for name in (LOGISTIC, "sklearn.svm.SVC")]
    proposals = build_proposals(tune("grid", estimators=both), 7, estimator())
    assert "sklearn.svm.SVC" in [one.class_ for _, one in islice(iter(proposals.propose, None), 3)]


def propose(proposals, most, together=1):
    """Return the parameters of trials that finish `together` at a time. A larger C is better."""
    found = []
    while len(found) < most and (batch := list(islice(iter(proposals.propose, None), together))):
        for mark, one in batch:
            proposals.learn(mark, one.parameters["C"])
            found.append(one.parameters)
    return found


@pytest.mark.slow
@pytest.mark.parametrize("method", ["grid", "random", "bayesian"])
def test_few_choices_are_each_tried_once_and_then_the_search_ends(method):
    wanted = tune(method, {"C": [1, 2, 3, 4, 5], "max_iter": {"low": 1, "high": 4}})
    found = propose(build_proposals(wanted, 7, estimator(max_iter=1, C=1)), 50)
    assert len(found) == len({(one["C"], one["max_iter"]) for one in found}) == 20


def test_a_resumed_search_reproduces_trials_that_ran_concurrently(tmp_path):
    arguments = tune(), 7, estimator(C=1), tmp_path / "journal"
    before = propose(build_proposals(*arguments), 20, together=4)
    after = propose(build_proposals(*arguments), 25)
    assert after[:20] == before
    assert len({one["C"] for one in after}) == 25


def test_a_trial_can_be_rerun_after_a_memory_error_or_an_empty_result_file(tmp_path, monkeypatch):
    def fail(*_):
        raise MemoryError

    source, file = tmp_path / "train", tmp_path / "scores.json"
    write_frame(trips(), source)
    file.touch()
    trials = Trials(
        source=str(source),
        features=FEATURES,
        target=TARGET,
        metric=Metric.ACCURACY,
        folds=2,
        seed=7,
    )
    arguments = trials, estimator(), file, Bar(), float("inf")
    with monkeypatch.context() as patch:
        patch.setattr(f"{LOGISTIC}.fit", fail)
        assert run_trial(*arguments).error
    assert len(run_trial(*arguments).folds) == 2


def test_search_processes_are_single_threaded_without_a_fork_server(monkeypatch):
    monkeypatch.setattr("sluice_components.tune.search_run.START_METHOD", "spawn")
    with _start_workers(2) as workers:
        assert workers.submit(os.getenv, "OMP_NUM_THREADS").result() == "1"


@pytest.mark.slow
def test_a_process_that_is_killed_is_explained():
    with raises(TrainingError, "SearchProcessKilled", mask=[r"\d+"]), _start_workers(2) as workers:
        workers.submit(os._exit, 9).result()


def test_temporal_folds_are_predicted_from_earlier_rows():
    frame = pd.DataFrame({"at": pd.date_range("2024-01-01", periods=40)[::-1], "y": range(40)})
    trials = Trials(
        source="",
        features=Features(numeric=("y",)),
        target="y",
        metric=Metric.ACCURACY,
        folds=3,
        seed=7,
        time="at",
        gap=86400.0,
    )
    for learned, held in choose_folds(frame, trials):
        assert (frame["at"][held].min() - frame["at"][learned].max()).days == 2
        assert held.sum() == 10


def test_rows_of_one_group_are_in_one_fold():
    frame = pd.DataFrame({"who": [n // 4 for n in range(40)], "x": range(40), "y": [0, 1] * 20})
    trials = Trials(
        source="",
        features=Features(numeric=("x",)),
        target="y",
        metric=Metric.ACCURACY,
        folds=5,
        seed=7,
        by=("who",),
    )
    for learned, held in choose_folds(frame, trials):
        assert not set(frame["who"][learned]) & set(frame["who"][held])
        assert held.sum() == 8


def test_a_trial_is_stopped_when_it_cannot_win_any_more():
    bar = Bar(mean=0.8, fold=0.85)
    assert can_win(Scores((0.76,)), bar, 3)
    assert not can_win(Scores((0.6,)), bar, 3)


@pytest.mark.parametrize(
    ("choice", "code", "names"),
    [
        ({"low": 1}, "InvalidSearchRange", ["low", "high"]),
        ({"low": 2, "high": 1}, "InvalidRange", ["`low`", "`high`"]),
        ({"low": 0, "high": 1, "log": True}, "InvalidLogRange", ["`low`", 0]),
        ([], "EmptyValue", []),
    ],
)
def test_an_invalid_range_is_explained(choice, code, names):
    with pytest.raises(ValidationError) as error:
        Candidate.model_validate({"class": LOGISTIC, "parameters": {"C": choice}})
    (cause,) = (one["ctx"]["error"] for one in error.value.errors())
    assert cause.code == code
    assert_message(cause, "C", *names)
