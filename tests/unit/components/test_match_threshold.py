"""An automatic threshold keeps the flag rate of the champion."""

import numpy as np
import pandas as pd
import pytest
from scipy.special import expit
from sluice_components.evaluation_report import TunedThreshold
from sluice_components.match_threshold.flag_rate import Flags, compare_flags, select_threshold
from sluice_components.register.checks import read_evaluation
from sluice_package.model_loader import load_model
from sluice_pipelines.kubeflow.run_status import _find_place
from sluice_pipelines.train import ClusterTarget, training_graph, training_pipeline
from support.models.stages import build_project, run_stages

AUTO = {"column": "y", "positive": "fraud", "threshold": "auto"}
LADDER = TunedThreshold(alternatives=tuple((0.1 / f, f) for f in 1.02 ** np.arange(-35, 36)))


def draw(level, seed, rows=3000):
    """About 4% are `fraud` at the level -3.7."""
    random = np.random.default_rng(seed)
    x, noise = random.normal(size=(2, rows))
    labels = np.where(random.random(rows) < expit(1.1 * x + level), "fraud", "ok")
    days = pd.to_datetime(np.arange(rows) // 10, unit="D")
    return pd.DataFrame({"x": x, "noise": noise, "day": days, "y": labels})


def train(folder, rows, champion=None, **sections):
    project = build_project(rows, "y", **{"target": AUTO, "refit": True} | sections)
    return run_stages(project, rows, folder, champion)


def measure_flag_rate(package):
    names = [column.name for column in package.contract.input.columns]
    scores = load_model(package).predict_proba(draw(0, 9, 50_000)[names])[:, 0]
    return (scores >= package.contract.threshold).mean()


def flag(count, *, is_seen=True, rows=5000):
    seen = None if is_seen is None else np.full(rows, is_seen)
    return Flags(is_flagged=np.arange(rows) < count, is_seen=seen)


@pytest.fixture(scope="module")
def champion(tmp_path_factory):
    return train(tmp_path_factory.mktemp("champion"), draw(-3.7, 0))


@pytest.mark.parametrize(
    ("level", "sections"),
    [
        (-4.1, {"features": {"numeric": ["x", "noise"], "select": True}}),
        (-3.3, {"refit": False, "time": "day", "split": {"method": "temporal", "holdout": 0.2}}),
    ],
    ids=["fewer positives", "more positives"],
)
def test_a_retrained_model_flags_as_many_new_rows_as_the_champion(
    tmp_path, champion, level, sections
):
    new = train(tmp_path, draw(level, 1), champion, **sections)

    assert measure_flag_rate(new) == pytest.approx(measure_flag_rate(champion), rel=0.15)
    assert f"to {new.contract.threshold:g}, so that the model flags" in new.card
    assert "The threshold was moved" in (tmp_path / "report").read_text()


@pytest.mark.parametrize(
    ("level", "sections", "reason"),
    [
        (-2.4, {}, "at most a factor of 2"),
        (-3.3, {"target": AUTO | {"positive": "ok"}}, "another goal, positive class or costs"),
        (
            -3.3,
            {"objective": {"goal": "detect", "costs": {"false_positive": 1, "false_negative": 7}}},
            "another goal, positive class or costs",
        ),
    ],
)
def test_a_model_with_another_purpose_keeps_its_own_threshold(
    tmp_path, champion, level, sections, reason
):
    new = train(tmp_path, draw(level, 1), champion, refit=False, **sections)

    (choice,) = read_evaluation(new).threshold_choices
    assert new.contract.threshold == choice.own
    assert reason in choice.note


def test_a_champion_whose_features_are_gone_is_not_matched(tmp_path, champion):
    new = train(tmp_path, draw(-3.3, 1).drop(columns="noise"), champion, refit=False)

    assert "needs features that the training data lacks" in new.card


def test_a_champion_with_a_fixed_or_damaged_threshold_is_not_matched(tmp_path):
    old = train(tmp_path / "a", draw(-3.7, 0), target=AUTO | {"threshold": 0.12}, refit=False)

    assert "no automatic threshold" in train(tmp_path / "b", draw(-3.3, 1), old, refit=False).card
    (old.folder / "model.pkl").write_bytes(b"damaged")
    assert "package is unusable" in train(tmp_path / "c", draw(-3.3, 1), old, refit=False).card


@pytest.mark.parametrize(
    ("is_seen", "expected"), [(True, (1, 1)), (False, (1.5, 1.5)), (None, (1, 1.5))]
)
def test_flags_on_training_rows_are_corrected_for_their_bias(is_seen, expected):
    found = compare_flags(flag(90), flag(90, is_seen=is_seen), 1.5, is_chronological=False)

    assert found == pytest.approx(expected)


def test_old_rows_do_not_count_if_the_recent_ones_are_enough():
    recent = Flags(is_flagged=np.arange(5000) >= 4000, is_seen=np.ones(5000, bool))

    assert compare_flags(recent, flag(5000), 1, is_chronological=True) == (1, 1)


def test_a_few_flags_are_not_compared():
    assert compare_flags(flag(9), flag(15), 1, is_chronological=False) is None


def test_tied_scores_are_resolved_towards_more_recall():
    tied = TunedThreshold(alternatives=((0.3, 1.0), (0.2, 1.3)))

    assert select_threshold(tied, (1.12, 1.12)) == (0.2, 1.3)
    assert select_threshold(tied, (1.04, 1.04)) == (0.3, 1.0)


def test_a_long_chain_of_noisy_comparisons_does_not_drift():
    rates = [1.0]
    for error in np.random.default_rng(0).normal(0, 0.04, 500):
        rates.append(select_threshold(LADDER, (rates[-1] * np.exp(error),) * 2)[1])

    assert np.mean(rates[-250:]) == pytest.approx(1, abs=0.06)
    assert 0.7 < min(rates) < max(rates) < 1.4


def test_only_an_automatic_threshold_adds_steps_and_no_fit_depends_on_the_champion():
    plain, auto = (
        training_graph(build_project(draw(-3, 0), "y", refit=True, **more)).tasks
        for more in ({}, {"target": AUTO})
    )

    names = [task.name for task in auto]
    users = {task.name for task in auto if "champion" in task.dependencies}
    assert users == {"match-threshold", "match-threshold-2"}
    assert set(names) - {task.name for task in plain} == {"champion", *users}
    assert not users & auto[names.index("refit")].dependencies
    assert sorted(names[::-1], key=_find_place) == names


def test_both_kubeflow_tasks_can_read_the_registry():
    project = build_project(draw(-3, 0), "y", target=AUTO, refit=True)

    spec = training_pipeline(project, cluster=ClusterTarget()).platform_spec
    executors = spec.platforms["kubernetes"].deployment_spec.executors

    for task in ("match-threshold", "match-threshold-2"):
        assert "MLFLOW_TRACKING_TOKEN" in str(executors[f"exec-{task}"])
