"""The comparison stays fair when the champion was trained on rows of the hold-out."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from sklearn.dummy import DummyRegressor
from sklearn.tree import DecisionTreeRegressor
from sluice_components.evaluate.champion import (
    Challenger,
    ChampionPackage,
    History,
    compare_with_champion,
    load_champion,
)
from sluice_components.evaluation_report import ChampionResult
from sluice_components.project.checks import Champion
from sluice_components.row_hashes import dump_row_hashes
from support.messages import assert_message
from support.models.stages import build_project, run_stages

RANDOM = np.random.default_rng(4)
X = RANDOM.uniform(0, 10, 1200).round(6)
ROWS = pd.DataFrame({"x": X, "y": (3 * X + RANDOM.normal(0, 1, len(X))).round(3)})
OLD, NEW = ROWS[:400], ROWS[400:]
# An unlimited tree has no error on its own training rows.
TREE = {"class": "sklearn.tree.DecisionTreeRegressor"}
RULE = Champion(metric="mean_absolute_error", margin=0.02, relative=True, reject="worse")
DECIMAL = r"\d+\.\d+"


@pytest.fixture(scope="module")
def champion(tmp_path_factory):
    project = build_project(OLD, "y", estimator=TREE, refit=True)
    return run_stages(project, OLD, tmp_path_factory.mktemp("champion")).folder


def build_challenger(train, holdout, estimator=None, *, has_time=False):
    model = (estimator or DecisionTreeRegressor(random_state=0)).fit(train[["x"]], train["y"])
    return Challenger(
        model=model,
        frame=holdout,
        inputs=holdout[["x"]],
        truth=holdout["y"].to_numpy(),
        history=History(train=train, target="y", holdout_digest="other", has_time=has_time),
    )


def compare(folder, challenger, rule=RULE):
    return compare_with_champion(ChampionPackage(folder=folder), rule, challenger, 0)


def measure_champion(folder, rows):
    return np.abs(load_champion(folder).model.predict(rows[["x"]]) - rows["y"]).mean()


@pytest.mark.parametrize("reject", ["worse", "unproven"])
def test_a_routine_retraining_passes_against_a_champion_trained_on_the_holdout(champion, reject):
    assert measure_champion(champion, OLD) == 0
    rule = Champion.model_validate(RULE.model_dump() | {"reject": reject})
    found = compare(champion, build_challenger(OLD[:300], ROWS[300:420]), rule)
    assert (found.standing, found.passed) == (ChampionResult.INCONCLUSIVE, True)
    assert found.champion_value == pytest.approx(found.value)
    assert_message(found.describe(), mask=[DECIMAL])


def test_a_worse_estimator_is_rejected_on_the_same_rows(champion):
    found = compare(champion, build_challenger(OLD[:300], OLD[300:], DummyRegressor()))
    assert (found.standing, found.passed) == (ChampionResult.WORSE, False)
    assert found.margin == pytest.approx(0.02 * found.champion_value)
    assert_message(found.describe(), "champion.margin", mask=[DECIMAL])


def test_the_champion_itself_is_measured_on_the_rows_that_are_new_to_it(champion):
    found = compare(champion, build_challenger(NEW[200:], ROWS[350:600]))
    assert found.champion_value == pytest.approx(measure_champion(champion, NEW[:200]))
    assert_message(found.basis, 200)


def test_a_champion_with_more_recent_rows_is_fitted_again(champion):
    found = compare(champion, build_challenger(OLD[:350], ROWS[350:600], has_time=True))
    assert found.champion_value == pytest.approx(found.value)


def test_a_model_trained_on_damaged_labels_loses_on_a_new_holdout(champion):
    damaged = NEW[200:].assign(y=NEW["y"].to_numpy()[:600])
    found = compare(champion, build_challenger(damaged, NEW[:200], has_time=True))
    assert (found.standing, found.basis) == (ChampionResult.WORSE, None)
    assert found.champion_value == pytest.approx(measure_champion(champion, NEW[:200]))


def test_a_small_holdout_is_inconclusive_and_does_not_block(champion):
    found = compare(champion, build_challenger(NEW[20:], NEW[:8]))
    assert (found.standing, found.passed) == (ChampionResult.INCONCLUSIVE, True)
    assert_message(found.reason, mask=[DECIMAL])


def test_a_champion_that_cannot_be_compared_is_reported_and_does_not_block(champion):
    challenger = replace(build_challenger(NEW[200:], NEW[:200]), frame=NEW[:200][["y"]])
    found = compare(champion, challenger)
    assert found.standing is ChampionResult.INCONCLUSIVE
    assert_message(found.describe(), "'x'")


@pytest.mark.slow
def test_a_champion_without_refit_has_no_advantage_on_another_random_holdout(tmp_path):
    older = run_stages(build_project(OLD, "y", estimator=TREE), OLD, tmp_path).folder
    found = compare(older, build_challenger(OLD[:300], OLD[300:]))
    assert found.champion_value == pytest.approx(found.value)


@pytest.mark.parametrize(
    ("column", "features"),
    [({"personal": True}, {"numeric": ["x"]}), ({}, {"numeric": ["x"], "text": ["note"]})],
)
def test_rows_with_an_unused_personal_column_or_free_text_are_not_hashed(column, features):
    rows = OLD.assign(note="some words")
    schema = [{"name": name, "type": "float"} for name in OLD]
    schema.append({"name": "note", "type": "string", **column})
    assert dump_row_hashes(build_project(rows, "y", schema=schema, features=features), rows) is None


def test_personal_features_are_not_hashed():
    schema = [{"name": "x", "type": "float", "personal": True}, {"name": "y", "type": "float"}]
    assert dump_row_hashes(build_project(OLD, "y", schema=schema), OLD) is None
