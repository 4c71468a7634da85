"""Estimators from libraries other than scikit-learn."""

import numpy as np
import pytest
from sluice_components.environment import pinned_requirements
from sluice_components.errors import ProjectError
from sluice_components.model_inputs import select_inputs
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from support.data.training_rows import FEATURES, TARGET, fitted, trips
from support.messages import raises

FAST = {"n_estimators": 5, "n_jobs": 1}


@pytest.mark.parametrize("name", ["xgboost.XGBClassifier", "lightgbm.LGBMClassifier"])
@pytest.mark.parametrize("categorical", [("carrier",), ()], ids=["categories", "numbers"])
def test_the_original_classes_are_predicted_for_rows_with_missing_values(name, categorical):
    frame = trips().rename(columns={"distance": "distance [km]"})
    frame[TARGET] = frame[TARGET].map({0: "on time", 1: "late"})
    features = Features(numeric=("distance [km]", "hour"), categorical=categorical)
    trained = fitted(frame, Estimator(class_=name, parameters=FAST), features)
    answers = trained.model.predict(select_inputs(frame, features.names))
    assert list(trained.model.classes_) == ["late", "on time"]
    assert (answers == frame[TARGET]).mean() > 0.7
    assert trained.facts()["class"] == name.rpartition(".")[2]


@pytest.mark.parametrize("name", ["xgboost.XGBRegressor", "lightgbm.LGBMRegressor"])
def test_a_regressor_is_trained_with_the_project_seed(name):
    trained = fitted(
        trips(),
        Estimator(class_=name, parameters=FAST),
        target="hour",
        features=(Features(numeric=("distance", TARGET), categorical=("carrier",))),
    )
    inputs = select_inputs(trips(), ("distance", TARGET, "carrier"))
    assert np.isfinite(trained.model.predict(inputs)).all()
    assert trained.model[-1].get_params()["random_state"] == 7


def test_the_requirements_include_the_library_of_the_model():
    model = fitted(trips(), Estimator(class_="xgboost.XGBClassifier", parameters=FAST)).model
    more = set(pinned_requirements(model)) - set(pinned_requirements())
    assert [name.partition("==")[0] for name in more] == ["xgboost-cpu"]
    assert pinned_requirements(fitted(trips()).model) == pinned_requirements()


def test_a_class_that_is_not_an_estimator_is_refused_by_name():
    with raises(ProjectError, "NotAnEstimator", "pandas.DataFrame", "`fit`"):
        fitted(trips(), Estimator(class_="pandas.DataFrame"), FEATURES)
