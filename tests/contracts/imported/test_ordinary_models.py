"""Models that import without options. CatBoost and statsmodels are tested by a benchmark."""

import mlflow
import numpy as np
import pandas as pd
import pytest
import xgboost
from lightgbm import LGBMClassifier
from sklearn.base import BaseEstimator, TransformerMixin
from sklearn.ensemble import StackingClassifier, VotingClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import FixedThresholdClassifier
from sklearn.multiclass import OneVsRestClassifier
from sklearn.pipeline import Pipeline, make_pipeline
from sklearn.svm import SVC
from support.models.foreign_models import PINNED
from support.models.importing import INPUTS, LIVE, SAMPLE, TRAIN, Import

pytestmark = [pytest.mark.integration, pytest.mark.filterwarnings("ignore")]


@pytest.fixture(autouse=True)
def _skip_the_trial_run(monkeypatch):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "absent")


def start_with(change, last=None):
    class Step(TransformerMixin, BaseEstimator):
        def fit(self, rows, y=None):
            return self

        def transform(self, rows):
            return change(rows)

    return make_pipeline(Step(), last or LogisticRegression())


MODELS = {
    "adds": start_with(lambda rows: rows.assign(both=rows["usage"] * rows["tenure"])),
    "replaces": start_with(lambda rows: rows.assign(cube=rows.usage**3).drop(columns="usage")),
    "selects": start_with(lambda rows: rows[["usage", "tenure"]].to_numpy()),
    "optional": start_with(lambda rows: (rows["usage"] - rows.get("tenure", 0)).to_frame("sum")),
    "also-takes-arrays": start_with(abs),
    "positional-booster": start_with(abs, LGBMClassifier(n_estimators=3, verbose=-1, n_jobs=1)),
    "voting": VotingClassifier([("only", start_with(abs))], voting="soft"),
    "stacking": StackingClassifier(
        [("only", LogisticRegression())],
        FixedThresholdClassifier(LogisticRegression(), threshold=0.2),
    ),
}


@pytest.mark.parametrize(
    ("kind", "columns"),
    [*((kind, [*SAMPLE]) for kind in MODELS), ("also-takes-arrays", INPUTS[::-1])],
)
def test_inputs_are_matched_by_name(tmp_path, kind, columns):
    model = MODELS[kind].fit(TRAIN[INPUTS], TRAIN["left"])

    made = Import(tmp_path, model, SAMPLE[columns])

    found = made.predict(probabilities=True)
    assert list(found["prediction"]) == list(model.predict(LIVE[INPUTS]))
    assert np.allclose(found["probability_yes"], model.predict_proba(LIVE[INPUTS])[:, 1])
    assert sorted(made.result.inputs) == sorted(INPUTS)
    assert "order" not in made.warnings


def test_a_step_that_selects_by_position_keeps_the_warning(tmp_path):
    model = start_with(lambda rows: rows.to_numpy()).fit(TRAIN[INPUTS], TRAIN["left"])

    assert "usage, tenure in this order" in Import(tmp_path, model, SAMPLE[INPUTS]).warnings


def test_a_data_frame_keeps_its_numeric_categories(tmp_path):
    def add_plan(rows, plans):
        return rows[INPUTS].assign(plan=pd.Categorical(np.resize(plans, len(rows)), [30, 10, 20]))

    def encode(rows):
        return pd.get_dummies(rows).reindex(columns=["usage", "plan_10", "plan_20"], fill_value=0)

    rows = add_plan(TRAIN, [10, 20, 30])
    model = start_with(encode).fit(rows, rows["plan"] == 30)

    made = Import(tmp_path, model, add_plan(SAMPLE, [10, 30, np.nan]))

    assert list(made.predict(rows)["prediction"]) == list(model.predict(rows))


def build_cautious_pipeline():
    class Cautious(Pipeline):
        def predict(self, rows):
            return np.where(rows["tenure"] > 5, 0, super().predict(rows))

    return Cautious([("only", LogisticRegression())])


@pytest.mark.parametrize(
    "model", [OneVsRestClassifier(SVC(probability=True, random_state=0)), build_cautious_pipeline()]
)
def test_a_model_keeps_its_own_decision_rule(tmp_path, model):
    model.fit(TRAIN[INPUTS], np.digitize(TRAIN["amount"], [-1, 1]))
    rows = LIVE[INPUTS] * 5

    assert list(Import(tmp_path, model).predict(rows)["prediction"]) == list(model.predict(rows))


def test_the_default_parameters_of_a_signature_apply(tmp_path):
    rows = xgboost.DMatrix(TRAIN[INPUTS], TRAIN["amount"])
    booster = xgboost.train({"nthread": 1}, rows, 8)
    signature = mlflow.models.infer_signature(TRAIN[INPUTS], params={"iteration_range": [0, 2]})
    mlflow.xgboost.save_model(booster, tmp_path / "model", signature=signature, **PINNED)

    found = Import(tmp_path, tmp_path / "model").predict()

    expected = mlflow.pyfunc.load_model(tmp_path / "model").predict(LIVE[INPUTS])
    assert np.allclose(found["prediction"], expected)


def save_scorer(folder, describe):
    class Scorer(mlflow.pyfunc.PythonModel):
        def predict(self, context, model_input, params=None):
            score = 1 / (1 + np.exp(-model_input["usage"]))
            return pd.DataFrame(describe(np.where(score > 0.3, "yes", "no"), score))

    signature = mlflow.models.infer_signature(TRAIN[INPUTS])
    mlflow.pyfunc.save_model(
        folder / "scorer", python_model=Scorer(), signature=signature, **PINNED
    )
    return folder / "scorer"


@pytest.mark.parametrize(
    "describe",
    [
        lambda label, yes: {"score": yes, "label": label, "version": "3", "threshold": 0.3},
        lambda label, yes: {"label": label, "score": 1 - yes},
        lambda label, yes: {"label": label, "score": np.where(label == "yes", yes, 1 - yes)},
        lambda label, yes: {"label": label, "p_yes": yes, "p_no": 1 - yes},
        lambda label, yes: {"label": label, "leaves": yes, "stays": 1 - yes},
    ],
    ids=["second-class", "first-class", "predicted-class", "named-columns", "other-names"],
)
def test_a_pyfunc_keeps_its_label_and_its_score(tmp_path, describe):
    found = Import(tmp_path, save_scorer(tmp_path, describe)).predict(probabilities=True)

    score = 1 / (1 + np.exp(-LIVE["usage"]))
    assert list(found["prediction"] == "yes") == list(score > 0.3)
    assert np.allclose(found["probability_yes"], score)


def test_a_number_that_does_not_explain_the_label_is_not_served_as_a_probability(tmp_path):
    model = save_scorer(tmp_path, lambda label, yes: {"label": label, "share": yes * 997 % 1})

    made = Import(tmp_path, model)

    assert "confidence" not in made.predict()
    assert "share cannot be matched" in made.warnings


def test_named_probabilities_are_matched_to_classes_in_any_order(tmp_path):
    model = save_scorer(tmp_path, lambda _, yes: {"yes": yes, "no": 1 - yes})

    found = Import(tmp_path, model, classes=["no", "yes"]).predict()

    assert list(found["prediction"] == "yes") == list(LIVE["usage"] > 0)


@pytest.mark.parametrize("spellings", [(("no", "yes"), (0, 1)), ((0, 1), ("No", "Yes"))])
def test_an_import_keeps_the_classes_of_the_previous_version(tmp_path, spellings):
    versions = []
    for no, yes in spellings:
        rows = TRAIN.assign(left=TRAIN["left"].map({"no": no, "yes": yes}))
        model = LogisticRegression().fit(rows[INPUTS], rows["left"])
        versions.append(Import(tmp_path, model, rows, target="left", name="churn"))

    first, second = versions
    assert list(second.predict()["prediction"]) == list(first.predict()["prediction"])
    assert second.result.metrics == first.result.metrics
    assert "previous version" in second.warnings
