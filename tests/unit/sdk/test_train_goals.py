"""Quantiles, capacities and weights, from their declaration to the package and its policy."""

import json
import re
from types import SimpleNamespace

import lightgbm
import numpy as np
import pandas as pd
import pytest
import sluice
import xgboost
from sklearn.compose import TransformedTargetRegressor
from sklearn.dummy import DummyRegressor
from sklearn.ensemble import (
    BaggingRegressor,
    GradientBoostingRegressor,
    HistGradientBoostingRegressor,
    RandomForestRegressor,
    StackingRegressor,
    VotingRegressor,
)
from sklearn.frozen import FrozenEstimator
from sklearn.linear_model import LogisticRegression, QuantileRegressor, Ridge
from sklearn.metrics import mean_pinball_loss
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler
from sluice._helper import SHARED
from sluice.services.installation.registry import open_workspace
from sluice.services.policy.default_policy import build_quality_gate
from sluice_components.quantile import find_loss, find_quantile
from sluice_monitor.performance.scores import LOSS, score_answers
from sluice_package.holdout import read_holdout_performance
from sluice_package.objective import Objective, infer_quantile, read_objective
from sluice_package.package import ModelPackage

A, B, NOISE = np.random.default_rng(0).normal(size=(3, 4000)).round(4)
INPUTS = pd.DataFrame({"a": A, "b": B})
TIMES = INPUTS.assign(y=20 + A + NOISE)
PAYMENTS = INPUTS.assign(amount=np.exp(B / 2).round(2), y=(2 * A + NOISE > 1.5).astype(int))
HIGH = QuantileRegressor(quantile=0.8)


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    yield sluice.Client(workspace=tmp_path_factory.mktemp("goals") / "workspace")
    SHARED.stop()


@pytest.mark.parametrize(
    ("estimator", "quantile"),
    [
        (HistGradientBoostingRegressor(loss="quantile", quantile=0.8, max_iter=1), 0.8),
        (HistGradientBoostingRegressor(loss="quantile", quantile=0.5, max_iter=1), None),
        (GradientBoostingRegressor(loss="quantile", n_estimators=1), 0.9),
        (GradientBoostingRegressor(loss="huber", n_estimators=1), None),
        (QuantileRegressor(quantile=0.2, alpha=0.7), 0.2),
        (lightgbm.LGBMRegressor(objective="quantile", n_estimators=1, verbose=-1), 0.9),
        (lightgbm.LGBMRegressor(app="quantile", alpha=0.7, n_estimators=1, verbose=-1), 0.7),
        (lightgbm.LGBMRegressor(loss="quantile", quantile=0.2, n_estimators=1, verbose=-1), 0.9),
        (DummyRegressor(strategy="quantile", quantile=0.8), 0.8),
        (BaggingRegressor(HIGH, n_estimators=2), 0.8),
        (VotingRegressor([("a", HIGH), ("b", HIGH)]), 0.8),
        (VotingRegressor([("a", HIGH), ("b", Ridge())]), None),
        (StackingRegressor([("a", Ridge())], HIGH, cv=2), 0.8),
        (TransformedTargetRegressor(HIGH, func=np.log, inverse_func=np.exp), 0.8),
        (TransformedTargetRegressor(HIGH, func=np.negative, inverse_func=np.negative), 0.2),
    ],
)
def test_quantile_is_inferred_inside_a_pipeline(estimator, quantile):
    model = make_pipeline(StandardScaler(), estimator).fit(INPUTS[:50], TIMES.y[:50])

    assert find_quantile(model) == quantile


@pytest.mark.parametrize(
    "estimator",
    [
        TransformedTargetRegressor(QuantileRegressor(), func=np.log, inverse_func=np.exp),
        lightgbm.LGBMRegressor(application="l1", n_estimators=1, verbose=-1),
        RandomForestRegressor(1, criterion="absolute_error"),
    ],
)
def test_absolute_error_is_inferred_inside_wrappers_and_from_aliases(estimator):
    assert find_loss(FrozenEstimator(estimator.fit(INPUTS[:50], TIMES.y[:50]))) == "absolute"


@pytest.mark.parametrize(
    ("loss", "expected"),
    [
        ("Quantile:alpha=5e-2;delta=0.001", (0.05, "absolute")),
        ("Quantile", (None, "absolute")),
        ("Huber:delta=1", (None, "absolute")),
        ("RMSE", (None, "squared")),
    ],
)
def test_catboost_has_its_settings_in_the_name_of_the_loss(loss, expected):
    model = SimpleNamespace(get_all_params=lambda: {"loss_function": loss})

    assert (find_quantile(model), find_loss(model)) == expected


def test_quantile_is_inferred_from_the_parameters_of_a_project():
    assert infer_quantile("catboost.CatBoostRegressor", {"objective": "Quantile:alpha=0.8"}) == 0.8
    assert infer_quantile("lightgbm.LGBMRegressor", {"application": "quantile"}) == 0.9


def test_quantile_is_inferred_from_saved_boosters():
    light = lightgbm.LGBMRegressor(objective="quantile", alpha=0.7, n_estimators=1, verbose=-1)
    extreme = xgboost.XGBRegressor(
        objective="reg:quantileerror", quantile_alpha=0.7, n_estimators=1
    )
    saved = (
        lightgbm.Booster(model_str=light.fit(INPUTS, TIMES.y).booster_.model_to_string()),
        xgboost.Booster(model_file=extreme.fit(INPUTS, TIMES.y).get_booster().save_raw()),
    )

    assert list(map(find_quantile, (extreme, *saved))) == [0.7] * 3


def test_lineage_shows_the_quantile_of_an_earlier_package():
    estimator = {"class": "a.B", "parameters": json.dumps({"loss": "quantile", "quantile": 0.9})}
    package = SimpleNamespace(
        manifest=SimpleNamespace(files=["sluice/objective.json"]),
        parse=lambda *_: Objective(goal="amount", loss="absolute", has_total=True),
        lineage={"parameters": {"values": {"estimator": estimator}}},
    )

    assert read_objective(package) == Objective(goal="amount", loss="absolute", quantile=0.9)


@pytest.mark.integration
def test_declared_quantile_reaches_the_policy_and_the_monitor(client, tmp_path):
    model = Ridge().fit(INPUTS, TIMES.y + 1.28)
    client.import_model(model, TIMES, target="y", quantile=0.9, to=tmp_path / "eta")
    package = ModelPackage.open(tmp_path / "eta")
    baseline = read_holdout_performance(package)
    reference = SimpleNamespace(performance=baseline, contract=package.contract)
    answers = [SimpleNamespace(prediction="20", label=label) for label in ("10", "30")]

    assert "metric: PinballLoss" in build_quality_gate(package).fields
    assert baseline.loss == pytest.approx(
        mean_pinball_loss(TIMES.y, model.predict(INPUTS), alpha=0.9)
    )
    assert score_answers(reference, answers).sums[:, LOSS] == pytest.approx([1, 9])


@pytest.mark.integration
def test_training_accepts_a_quantile_forecast_and_rejects_a_median_after_it(client):
    run = client.train(TIMES, target="y", name="eta", params={"loss": "quantile", "quantile": 0.9})
    open_workspace(run.model.workspace).set_registered_model_alias("eta", "champion", "1")

    assert run.metrics["r2"] < 0
    with pytest.raises(sluice.TrainingError, match="pinball loss"):
        client.train(TIMES, target="y", name="eta", params={"loss": "absolute_error"})


@pytest.mark.integration
def test_import_is_compared_by_the_weight_and_capacity_of_a_trained_champion(client):
    run = client.train(PAYMENTS, target="y", name="fraud", capacity=0.1, weight="amount")
    open_workspace(run.model.workspace).set_registered_model_alias("fraud", "champion", "1")
    prefers_small = LogisticRegression().fit(INPUTS, (A - B / 2 > 0.8).astype(int))

    with pytest.warns(sluice.SluiceWarning) as caught:
        client.import_model(prefers_small, PAYMENTS, target="y", name="fraud")

    assert "top 10% of the rows, with rows weighted by 'amount'" in " ".join(run.notes)
    assert re.search(
        r"worse than the champion: .*weighted recall", "\n".join(str(one.message) for one in caught)
    )


@pytest.mark.integration
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"capacity": 5}, "capacity: .* less than 1"),
        ({"capacity": 0.1, "objective": "classify"}, "requires the goal `detect` or `score`"),
        ({"weight": "amount"}, "requires an objective"),
        ({"weight": "amont", "objective": "detect"}, "did you mean 'amount'"),
    ],
)
def test_invalid_declarations_are_explained(client, arguments, message):
    with pytest.raises(sluice.InvalidInputError, match=message):
        client.train(PAYMENTS, target="y", **arguments)
