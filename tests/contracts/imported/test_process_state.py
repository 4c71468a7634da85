"""A model's predictions do not depend on the state of the process or thread that loads it."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import joblib
import numpy as np
import pandas as pd
import pytest
import sklearn
from lightgbm import LGBMClassifier
from sklearn.compose import make_column_transformer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, StandardScaler
from sluice_package.imported.description import Storage
from sluice_package.imported.flavours import SourceModel
from support.models.importing import INPUTS, LIVE, SAMPLE, TRAIN, Import

pytestmark = [pytest.mark.integration, pytest.mark.filterwarnings("ignore")]
NOTEBOOK = """
RATE = 2

class Pricer:
    feature_names_in_ = ["usage"]

    def predict(self, rows):
        return RATE * rows["usage"]
"""
CONFIGURING = """
import sklearn
sklearn.set_config(transform_output="pandas")

class Reporter:
    def predict(self, rows):
        return sklearn.get_config()["transform_output"]
"""

OTHER_CLOUDPICKLE = """
from cloudpickle import cloudpickle
from sluice_package.pickled_classes import separate_classes

cloudpickle._lookup_class_or_track = lambda key, created, added: created
with separate_classes():
    cloudpickle._lookup_class_or_track("key", int, None)
"""


@pytest.fixture(autouse=True)
def _isolate(monkeypatch, tmp_path):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "absent")
    monkeypatch.setenv("SLUICE_ENVIRONMENTS", str(tmp_path / "environments"))


def test_two_models_from_one_notebook_keep_their_own_code(tmp_path):
    cells = {"__name__": "__main__"}
    exec(NOTEBOOK, cells)
    stable = Import(tmp_path, cells["Pricer"]())
    cells["RATE"] = 3
    assert cells["Pricer"]().predict({"usage": 1}) == 3

    candidate = Import(tmp_path, cells["Pricer"]())

    assert np.allclose(stable.predict()["prediction"], 2 * LIVE["usage"])
    assert np.allclose(candidate.predict()["prediction"], 3 * LIVE["usage"])


def test_a_cloudpickle_with_other_internals_keeps_working():
    subprocess.run([sys.executable, "-c", OTHER_CLOUDPICKLE], check=True)


def add_plan(rows):
    return rows[INPUTS].assign(plan=pd.Categorical(np.where(rows["calls"] > 0, 30, 10)))


def build_booster():
    scale = make_column_transformer((StandardScaler(), INPUTS), remainder="passthrough")
    return make_pipeline(scale, LGBMClassifier(n_estimators=10, verbose=-1, n_jobs=1))


def build_selector():
    select = FunctionTransformer(pd.DataFrame.filter, kw_args={"items": INPUTS})
    return make_pipeline(SimpleImputer(), select, LogisticRegression())


@pytest.mark.parametrize("build", [build_booster, build_selector], ids=["differs", "fails"])
def test_a_pipeline_gets_the_data_frames_that_it_was_fitted_on(tmp_path, build):
    with sklearn.config_context(transform_output="pandas"):
        model = build().fit(add_plan(TRAIN), TRAIN["left"])
        expected = model.predict_proba(add_plan(LIVE))[:, 1]
    joblib.dump(model, tmp_path / "model.pkl")

    made = Import(tmp_path, tmp_path / "model.pkl", add_plan(SAMPLE))

    found = made.predict(add_plan(LIVE), probabilities=True)
    assert np.allclose(found["probability_yes"], expected, atol=1e-5)


def test_categories_that_parquet_has_lost_cause_warnings(tmp_path):
    with sklearn.config_context(transform_output="pandas"):
        model = build_booster().fit(add_plan(TRAIN), TRAIN["left"])
    add_plan(SAMPLE).to_parquet(tmp_path / "sample.parquet")

    made = Import(tmp_path, model, tmp_path / "sample.parquet")

    assert "plan: Parquet keeps only categories of strings" in made.warnings
    assert "fitted on a data frame receives an array" in made.warnings


def test_a_setting_of_the_models_code_applies_only_to_it_and_in_every_thread(tmp_path):
    (tmp_path / "code").mkdir()
    (tmp_path / "code" / "reporting.py").write_text(CONFIGURING)
    (tmp_path / "model.pkl").write_bytes(b"creporting\nReporter\n)R.")

    with sklearn.config_context(), ThreadPoolExecutor() as pool:
        model = SourceModel(tmp_path, Storage(format="pickle", path="model.pkl", code="code"))

        assert pool.submit(model.call, "predict", None).result() == "pandas"
        assert sklearn.get_config()["transform_output"] == "default"
