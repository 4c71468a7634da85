"""A numeric target in a table, from the drafted project to a prediction with an interval."""

import pickle
from pathlib import Path

import pandas as pd
import pytest
import yaml
from sklearn.datasets import load_diabetes
from sluice.services.project import write_draft
from sluice_components.model_inputs import select_inputs
from sluice_components.project.load import load_project
from sluice_components.registry import folder_at
from sluice_package.package import ModelPackage
from sluice_pipelines.runner import run_local
from support.messages import assert_message

pytestmark = [pytest.mark.smoke, pytest.mark.timeout(900)]
SERVING = Path(__file__).parents[2] / "packages" / "serving" / "src"


def test_a_regression_is_drafted_trained_packaged_and_served_with_an_interval(
    tmp_path, monkeypatch
):
    load_diabetes(as_frame=True, scaled=False).frame.to_csv(tmp_path / "patients.csv", index=False)
    write_draft(
        "progression", tmp_path / "sluice.yaml", {"path": str(tmp_path / "patients.csv")}, "target"
    )
    project = load_project(tmp_path / "sluice.yaml")

    result = run_local(project, base=tmp_path, workspace=tmp_path / "work")

    assert result.metrics["r2"] > 0.2
    assert result.metrics["interval_coverage"] > 0.7  # of 89 rows; 0.9 on average over many splits
    package = ModelPackage.open(folder_at(result.source), expect_digest=result.digest)
    assert (package.contract.classes, package.contract.interval.coverage) == ((), 0.9)
    assert package.profile.columns["target"].kind == package.profile.answers.prediction.kind
    assert_message(
        next(line for line in package.card.splitlines() if "±" in line), mask=[r"\d[\d,.]*"]
    )
    signature = yaml.safe_load(package.read("MLmodel"))["signature"]
    assert '"type": "double", "name": "target"' in signature["outputs"]

    monkeypatch.syspath_prepend(SERVING)  # its other modules need the environment of the server
    from sluice_serving.predictor import Predictor  # noqa: PLC0415 - now on the path

    names = [column.name for column in package.contract.input.columns]
    held = select_inputs(pd.read_parquet(result.artifacts["holdout"]), names)
    answer = Predictor(pickle.loads(package.read("model.pkl")), package.contract).predict(held)
    assert package.contract.minimum == 0  # drafted, because the target is a count
    middle = package.contract.interval.margin
    assert answer.lower == [max(number - middle, 0) for number in answer.predictions]
    assert answer.upper == [number + middle for number in answer.predictions]
