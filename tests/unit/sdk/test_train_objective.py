"""The objective in `sluice.train` and `sluice.import_model`, with the real pipeline."""

import numpy as np
import pandas as pd
import pytest
import sluice
from sklearn.linear_model import LogisticRegression
from sklearn.tree import DecisionTreeClassifier
from sluice._helper import SHARED
from sluice.services.installation.registry import open_workspace
from sluice_package.objective import (
    Costs,
    read_objective,
)
from sluice_package.package import ModelPackage

pytestmark = pytest.mark.integration


def draw(share, seed=0):
    a, b, noise = np.random.default_rng(seed).normal(size=(3, 900)).round(4)
    risk = 2 * a + noise
    labels = np.where(risk > np.quantile(risk, 1 - share), "bad", "good")
    return pd.DataFrame({"a": a, "b": b, "risk": labels})


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    yield sluice.Client(workspace=tmp_path_factory.mktemp("objective") / "workspace")
    SHARED.stop()


@pytest.fixture(scope="module")
def first(client):
    run = client.train(draw(0.09), target="risk")
    open_workspace(run.model.workspace).set_registered_model_alias("risk", "champion", "1")
    return run


def test_the_goal_stays_when_the_rare_class_grows_a_little(client, first):
    for run in (first, client.train(draw(0.11, seed=1), target="risk")):
        assert "objective is to detect the class 'bad'" in " ".join(run.notes)
        assert "inferred: true" in run.project


def test_a_chosen_threshold_is_reproducible(client, first):
    assert client.verify(first.model).differences == ()


def test_a_threshold_applies_to_the_rare_class_and_confidence_to_the_predicted_one(client):
    run = client.train(draw(0.04), target="risk", name="fixed", threshold=0.1, objective="detect")

    found = client.load_model(run.model).predict(draw(0.04)[["a", "b"]], probabilities=True)

    flagged, chance = found.prediction == "bad", found.probability_bad
    assert (flagged == (chance >= 0.1)).all()
    assert np.allclose(found.confidence, np.where(flagged, chance, 1 - chance), atol=1e-6)
    assert "inferred" not in run.project


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"costs": {"false_positive": 0, "false_negative": 5}}, "number above 0"),
        ({"objective": "fraud"}, "use one of detect"),
        ({"objective": "amount"}, "does not fit a target with 2 classes"),
        ({"threshold": 0}, "above 0 and below 1"),
    ],
)
def test_invalid_arguments_are_explained(client, arguments, message):
    with pytest.raises(sluice.InvalidInputError, match=message):
        client.train(draw(0.04), target="risk", **arguments)


def test_a_tuned_run_names_the_winning_estimator(client):
    winner = {"class": "sklearn.naive_bayes.GaussianNB"}
    config = {"tune": {"method": "grid", "folds": 2, "estimators": [winner]}}
    stump = DecisionTreeClassifier(max_depth=1)

    run = client.train(draw(0.04), target="risk", name="tuned", estimator=stump, config=config)

    assert run.estimator == winner["class"]


def test_a_worse_import_is_registered_with_a_warning(client, first):
    rows, costs = draw(0.09, seed=2), {"false_positive": 1, "false_negative": 9}
    model = LogisticRegression().fit(rows[["b"]], rows.risk)

    with pytest.warns(Warning, match="champion|never predicts|baseline") as caught:
        made = client.import_model(model, rows, target="risk", name="risk", costs=costs)

    assert made.model.version > first.model.version
    assert "worse than the champion" in made.champion
    assert any("recall of the class 'bad' is 0%" in str(one.message) for one in caught)
    assert read_objective(ModelPackage.open(made.folder)).costs == Costs(**costs)
