"""An import is verified against its origin, and needs a waiver if it may differ from it."""

import importlib
import pickle
import subprocess
import sys
import sysconfig
import venv

import cloudpickle
import joblib
import numpy as np
import pytest
import sklearn.base
import sluice
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from sluice_components.imported.verification import read_saved_versions
from sluice_package.imported.description import Storage
from support.models.environments import install_library
from support.models.importing import INPUTS, LIVE, SAMPLE, TRAIN, Import

pytestmark = [pytest.mark.integration, pytest.mark.filterwarnings("ignore")]
LIBRARY = """
class Pricer:
    feature_names_in_ = ["usage"]

    def predict(self, rows):
        return {}
"""
DATED = """
import cloudpickle, scalekit
from datetime import date

class Dated(scalekit.Model):
    feature_names_in_ = ["usage"]

    def fit(self):
        self.year = {fit}
        return self

    def __setstate__(self, state):
        self.year = {__setstate__}

    def predict(self, rows):
        return rows.usage + self.year + {predict}

cloudpickle.dump(Dated().fit(), open("model.pkl", "wb"))
"""
ORDERED = """
import numpy as np, pandas as pd

class OrderedModel:
    exog, k_vars, exog_names, labels = None, 1, ["usage", "low/high"], ["low", "high"]

class Results:
    model, params = OrderedModel(), pd.Series([1.0, 0.0])

    def predict(self, rows):
        return 1 / (1 + np.exp(np.asarray(rows) * [1, -1]))
"""
"""The attributes of a fitted `OrderedModel` of statsmodels 0.15, which is not installed here."""
ORIGINAL = "rows.usage.fillna(7) * 2"


@pytest.fixture(autouse=True)
def _isolate(monkeypatch, tmp_path):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "absent")
    monkeypatch.setenv("SLUICE_ENVIRONMENTS", str(tmp_path / "environments"))
    yield
    sys.modules.pop("pricing", None)


def fit(*steps):
    return make_pipeline(*steps, LogisticRegression()).fit(TRAIN[INPUTS], TRAIN["left"])


def save_as_older(model, folder, **options):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sklearn.base, "__version__", "1.4.2")
        joblib.dump(model, folder / "model.joblib", **options)
    return folder / "model.joblib"


def install(folder, version, formula):
    (record := folder / f"pricing-{version}.dist-info").mkdir(parents=True)
    (record / "METADATA").write_text(f"Metadata-Version: 2.1\nName: pricing\nVersion: {version}\n")
    (record / "RECORD").write_text("pricing.py,,\n")
    (folder / "pricing.py").write_text(LIBRARY.format(formula))


def create_origin(folder):
    """Create an environment with Sluice's libraries, and return its own `site-packages`."""
    venv.create(folder, symlinks=True)
    (site,) = folder.glob("lib/*/site-packages")
    (site / "shared.pth").write_text(sysconfig.get_path("purelib"))
    return site


@pytest.mark.parametrize(
    ("installed", "version"),
    [
        (ORIGINAL, "2.0"),
        ("rows.usage.fillna(7) * 3", "1.0"),
        ("rows.usage.fillna(0) * 2", "1.0"),
        ("self.added_later", "1.0"),
    ],
    ids=["equal", "different", "different-outside-the-sample", "failing"],
)
def test_a_model_keeps_its_environment_unless_it_predicts_the_same(
    tmp_path, monkeypatch, installed, version
):
    install(create_origin(tmp_path / "origin"), "1.0", ORIGINAL)
    install(tmp_path / "site-packages", "2.0", installed)
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    (tmp_path / "model.pkl").write_bytes(pickle.dumps(importlib.import_module("pricing").Pricer()))

    made = Import(tmp_path, tmp_path / "model.pkl", python=tmp_path / "origin")

    assert list(made.predict(LIVE[:2].assign(usage=[1.5, np.nan]))["prediction"]) == [3, 14]
    assert made.result.verification == "verified"
    assert f"pricing=={version}" in made.model.lineage["environment"]["requirements"]


@pytest.mark.parametrize("options", [{}, {"python": sys.executable}], ids=["here", "origin"])
def test_the_advice_for_a_missing_module_works(tmp_path, monkeypatch, options):
    (code := tmp_path / "project" / "lib").mkdir(parents=True)
    (code / "pricing.py").write_text(LIBRARY.format(ORIGINAL))
    with monkeypatch.context() as patch:
        patch.syspath_prepend(code)
        joblib.dump(importlib.import_module("pricing").Pricer(), tmp_path / "model.pkl")
    del sys.modules["pricing"]

    with pytest.raises(sluice.InvalidInputError, match=r"module pricing.*`code"):
        Import(tmp_path, tmp_path / "model.pkl", **options)
    made = Import(tmp_path, tmp_path / "model.pkl", code=code, allow_unverified=True, **options)

    assert np.allclose(made.predict()["prediction"], LIVE["usage"] * 2)


@pytest.mark.parametrize("compress", [0, 3])
@pytest.mark.parametrize("is_editable", [False, True])
def test_a_project_that_is_installed_in_the_origin_is_packaged_and_not_pinned(
    tmp_path, is_editable, compress
):
    site = create_origin(tmp_path / "origin")
    install_library(site, 1)  # Sluice lacks it, so the model keeps its environment
    install(
        code := tmp_path / "src" if is_editable else site, "1.0", f"{ORIGINAL}\nimport scalekit"
    )
    (site / "project.pth").write_text(str(code))
    (code / "pricing-1.0.dist-info" / "direct_url.json").write_text('{"dir_info": {}}')
    save = f"import joblib, pricing; joblib.dump(pricing.Pricer(), 'model.pkl', {compress})"
    subprocess.run([tmp_path / "origin/bin/python", "-c", save], cwd=tmp_path, check=True)

    made = Import(tmp_path, tmp_path / "model.pkl", python=tmp_path / "origin")
    (code / "pricing.py").unlink()

    pins = set(made.model.lineage["environment"]["requirements"])
    assert pins & {"scalekit==1", "pricing==1.0"} == {"scalekit==1"}
    found = sluice.load_model(made.result.folder).predict(LIVE)
    assert np.allclose(found["prediction"], LIVE["usage"] * 2)


@pytest.mark.parametrize("place", ["predict", "__setstate__", "fit"])
def test_the_clock_is_detected_in_a_notebook_class_with_its_own_environment(tmp_path, place):
    install_library(create_origin(tmp_path / "origin"), 1)
    days = dict.fromkeys(("predict", "__setstate__", "fit"), "1") | {place: "date.today().year"}
    script = DATED.format(**days)
    subprocess.run([tmp_path / "origin/bin/python", "-c", script], cwd=tmp_path, check=True)

    made = Import(tmp_path, tmp_path / "model.pkl", python=tmp_path / "origin")

    assert ("reads the clock" in made.warnings) == (place != "fit")


def test_the_origin_needs_no_joblib(tmp_path):
    install(site := create_origin(tmp_path / "origin"), "1.0", ORIGINAL)
    (site / "hide.pth").write_text("import sys; sys.modules['joblib'] = None")
    save = "import pickle, pricing; pickle.dump(pricing.Pricer(), open('model.pkl', 'wb'))"
    subprocess.run([tmp_path / "origin/bin/python", "-c", save], cwd=tmp_path, check=True)

    made = Import(tmp_path, tmp_path / "model.pkl", python=tmp_path / "origin")

    assert np.allclose(made.predict()["prediction"], LIVE["usage"] * 2)


@pytest.mark.parametrize("options", [{}, {"python": sys.executable}], ids=["here", "origin"])
def test_the_advice_for_a_class_from_a_notebook_works(tmp_path, options):
    def run_notebook(cell):
        text = f"import cloudpickle, joblib{LIBRARY.format(ORIGINAL)}{cell}"
        subprocess.run([sys.executable, "-c", text], cwd=tmp_path, check=True)

    run_notebook("joblib.dump(Pricer(), 'model.pkl')")
    with pytest.raises(sluice.InvalidInputError, match=r"Pricer.*notebook.*cloudpickle"):
        Import(tmp_path, tmp_path / "model.pkl", **options)
    run_notebook("cloudpickle.dump(joblib.load('model.pkl'), open('whole.pkl', 'wb'))")
    made = Import(tmp_path, tmp_path / "whole.pkl", allow_unverified=True, **options)

    assert np.allclose(made.predict()["prediction"], LIVE["usage"] * 2)


def test_an_interpreter_with_other_versions_than_the_model_verifies_nothing(tmp_path):
    with pytest.raises(sluice.InvalidInputError, match=r"not imported.*1\.4\.2"):
        Import(tmp_path, save_as_older(fit(), tmp_path), python=sys.executable)


@pytest.mark.parametrize("options", [{}, {"protocol": 2}, {"compress": 3}, {"compress": "xz"}])
def test_a_waiver_is_recorded_in_the_result_the_package_and_the_card(tmp_path, options):
    made = Import(tmp_path, save_as_older(fit(), tmp_path, **options), allow_unverified=True)

    assert made.result.verification == "unverified"
    for text in (made.warnings, made.model.card.lower()):
        assert "unverified, with a waiver: the model was saved with scikit-learn 1.4.2 " in text
    assert "scikit-learn 1.4.2 " in made.model.lineage["import"]["waiver"]


@pytest.mark.parametrize(
    ("step", "status"),
    [(SimpleImputer(), "same-versions"), (FunctionTransformer(lambda x: x * 2), "unverified")],
)
def test_the_version_of_scikit_learn_does_not_cover_custom_code(tmp_path, step, status):
    (tmp_path / "model.pkl").write_bytes(cloudpickle.dumps(fit(step)))

    made = Import(tmp_path, tmp_path / "model.pkl", allow_unverified=True)

    assert made.result.verification == status
    assert ("waiver" in made.model.lineage["import"]) == (status == "unverified")
    assert ("unverified" in made.warnings) == (status == "unverified")


def test_a_requirement_does_not_hide_the_version_that_saved_the_model(tmp_path):
    storage = Storage(format="pickle", path=save_as_older(fit(), tmp_path).name)
    (tmp_path / "requirements.txt").write_text(f"scikit-learn=={sklearn.__version__}\n")

    assert read_saved_versions(tmp_path, storage) == {"scikit-learn": "1.4.2"}


def test_a_refusal_names_the_saved_version_instead_of_blaming_the_sample(tmp_path):
    model = fit(SimpleImputer())
    del model[0].keep_empty_features

    with pytest.raises(sluice.InvalidInputError, match=r"scikit-learn 1\.4\.2.*`python") as raised:
        Import(tmp_path, save_as_older(model, tmp_path))

    assert "Parquet" not in str(raised.value)


def add_predictions(model):
    scores = model.predict_proba(SAMPLE[INPUTS])
    return SAMPLE.assign(
        label=model.predict(SAMPLE[INPUTS]),
        flag=scores[:, 1] > 0.5,
        rounded=scores[:, 1].round(3),
        confidence=np.where(SAMPLE["id"] % 2, scores.max(axis=1), np.nan),
        shifted=(scores[:, 1] + 0.002 * (SAMPLE["id"] == 6)).round(3),
        few=np.where(SAMPLE["id"] < 20, scores[:, 1], np.nan),
        empty=np.nan,
    )


@pytest.mark.parametrize("expected", [["label", "rounded"], "confidence"])
def test_original_predictions_verify_an_import_if_they_include_probabilities(tmp_path, expected):
    add_predictions(model := fit()).to_csv(tmp_path / "sample.csv", index=False)

    made = Import(
        tmp_path, save_as_older(model, tmp_path), tmp_path / "sample.csv", expected=expected
    )

    assert made.result.verification == "verified"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"expected": "shifted"}, r"on 1 of 500 rows, first in row 7.*1\.4\.2"),
        ({"expected": "flag"}, "probabilities can still differ"),
        ({"expected": "few"}, "too short"),
        ({"expected": ["label", "few"]}, "probabilities can still differ"),
        ({"expected": "left"}, "differ from the column 'left'"),
        ({"expected": "empty"}, "has no values"),
        ({"expected": "lable"}, "did you mean 'label'"),
        ({"expected": "left", "target": "left"}, "not the target"),
        ({"python": "absent/python"}, "absent/python"),
    ],
)
def test_an_origin_that_does_not_match_is_refused(tmp_path, options, message):
    model = fit()

    with pytest.raises(sluice.InvalidInputError, match=message):
        Import(tmp_path, save_as_older(model, tmp_path), add_predictions(model), **options)


def test_original_predictions_reveal_a_wrong_order_of_unnamed_inputs(tmp_path):
    model = LinearRegression().fit(TRAIN[INPUTS].to_numpy(), TRAIN["amount"])
    sample = SAMPLE[INPUTS].assign(old=model.predict(SAMPLE[INPUTS].to_numpy()).round(2))

    assert Import(tmp_path, model, sample, expected="old").result.verification == "verified"
    with pytest.raises(sluice.InvalidInputError, match="differ from the column 'old'"):
        Import(tmp_path, model, sample.iloc[:, ::-1], expected="old")


def test_constraints_record_versions(tmp_path):
    (tmp_path / "requirements.txt").write_text("pandas\nnumpy==1.26.4\n-c constraints.txt")
    (tmp_path / "constraints.txt").write_text("pandas==1.5.3\n")

    saved = read_saved_versions(tmp_path, Storage(format="pyfunc", path="."))

    assert saved == {"pandas": "1.5.3", "numpy": "1.26.4"}


def test_other_versions_on_pythonpath_leave_an_import_unverified(tmp_path, monkeypatch):
    install(create_origin(tmp_path / "origin"), "1.0", ORIGINAL)
    install(tmp_path / "extra", "2.0", ORIGINAL)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "extra"))
    (tmp_path / "model.pkl").write_bytes(b"cpricing\nPricer\n)R.")

    with pytest.raises(sluice.InvalidInputError, match=r"PYTHONPATH, which has pricing 2\.0"):
        Import(tmp_path, tmp_path / "model.pkl", python=tmp_path / "origin")


def test_a_missing_library_is_not_mistaken_for_own_code(tmp_path):
    (tmp_path / "model.pkl").write_bytes(b"ccatboost.core\nCatBoostClassifier\n)R.")

    with pytest.raises(sluice.InvalidInputError, match=r"not installed; pass `python") as raised:
        Import(tmp_path, tmp_path / "model.pkl")

    assert "`code" not in str(raised.value)


def test_the_thresholds_of_an_ordered_model_are_not_inputs(tmp_path):
    (create_origin(tmp_path / "origin") / "statsmodels.py").write_text(ORDERED)
    (tmp_path / "model.pkl").write_bytes(b"cstatsmodels\nResults\n)R.")

    made = Import(tmp_path, tmp_path / "model.pkl", python=tmp_path / "origin")

    assert list(made.predict()["prediction"]) == list(np.where(LIVE["usage"] > 0, "high", "low"))
