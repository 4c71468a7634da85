"""A model that may predict differently than its origin is not imported without a waiver."""

import mlflow.sklearn
import pytest
import sluice
from sklearn.linear_model import LinearRegression
from support.messages import raises
from support.models.importing import INPUTS, SAMPLE, TRAIN, Import

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


@pytest.fixture(autouse=True)
def _skip_server(monkeypatch):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "absent")


def save(folder, requirement):
    model = LinearRegression().fit(TRAIN[INPUTS], TRAIN["amount"])
    mlflow.sklearn.save_model(model, folder / "model", pip_requirements=[requirement])
    return folder / "model"


def test_a_model_from_other_versions_leaves_no_package_and_no_version(tmp_path):
    client, model = sluice.Client(workspace=tmp_path / "work"), save(tmp_path, "numpy==1.21.0")
    names = ("numpy 1.21.0", "`python=", "`allow_unverified")

    with raises(sluice.InvalidInputError, "UnverifiedImport", *names, mask=[r"installed: [^)]+"]):
        client.import_model(model, SAMPLE, name="spend")

    assert not list((tmp_path / "work").rglob("MLmodel"))


def test_a_library_that_computes_nothing_needs_no_waiver(tmp_path):
    assert Import(tmp_path, save(tmp_path, "psutil==5.0.0")).result.verification == "same-versions"
