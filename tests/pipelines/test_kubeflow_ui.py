"""The pipelines of the Kubeflow UI, run by Kubeflow's local runner."""

import json

import numpy as np
import pandas as pd
import pytest
from sluice.services.kubeflow_ui.pipelines import (
    Site,
    build_prediction_pipeline,
    build_training_pipeline,
)
from sluice.services.project import write_draft
from sluice_components.evaluate.champion import load_champion
from sluice_components.project.load import load_project
from sluice_components.registry import connect, newest_version
from sluice_package.history import read_history
from sluice_package.package import ModelPackage
from sluice_pipelines.runner import run_local
from sluice_pipelines.settings import STEPS, ClusterSettings, StepSettings
from sluice_pipelines.workspace import Workspace
from support.kubeflow.local_runner import use_local_kubeflow
from support.kubeflow.metadata import pass_metadata_like_the_backend
from support.models.stages import build_project

pytestmark = [
    pytest.mark.integration,
    pytest.mark.filterwarnings("ignore:.*(no effect|ignored|not supported).*"),
]
TRAINING = "train-and-evaluate"


class Form:
    """Runs the pipelines in a workspace."""

    def __init__(self, root):
        self.place = Workspace(root=root)
        self.site = Site(
            settings=ClusterSettings(
                tracking_uri=self.place.tracking_uri,
                artifacts=str(self.place.artifacts),
                steps={step: StepSettings(retries=0) for step in STEPS},
            )
        )

    def run(self, build, **fields):
        pipeline = build(self.site).pipeline
        with use_local_kubeflow(self.place.outputs), pass_metadata_like_the_backend():
            pipeline(**fields)

    def find_output(self, step, name):
        return max(self.place.outputs.glob(f"*/{step}/{name}"), key=lambda one: one.stat().st_mtime)


@pytest.fixture(scope="module")
def trained(tmp_path_factory, runner):
    """A workspace in which the command line and then the form have trained on the sample."""
    folder = tmp_path_factory.mktemp("form")
    file = folder / "sluice.yaml"
    write_draft("breast-cancer", file, {"path": "sample://breast-cancer"}, "diagnosis")
    result = run_local(load_project(file), base=folder, workspace=folder / "work", runner=runner)
    form = Form(folder / "work")
    form.run(build_training_pipeline)
    return form, file, result


def test_the_default_form_gives_the_package_of_init_and_train(trained):
    form, file, result = trained
    assert form.find_output("prepare-data", "sluice_yaml").read_text() == file.read_text()
    assert ModelPackage.open(form.find_output(TRAINING, "package")).digest == result.digest
    assert newest_version(connect(form.place.tracking_uri), "breast-cancer").version == "1"
    assert (
        "models:/breast-cancer/1" in form.find_output("deploy-if-requested", "summary").read_text()
    )


def test_the_run_shows_the_report_the_metrics_and_the_plots(trained):
    form, _, _ = trained
    outputs = json.loads(form.find_output(TRAINING, "executor_output.json").read_text())
    shown = {name: one["artifacts"][0]["metadata"] for name, one in outputs["artifacts"].items()}
    assert shown["metrics"]["roc_auc"] > 0.9
    assert shown["visualizations"].keys() == {"confusionMatrix", "confidenceMetrics"}
    assert "breast-cancer: evaluation" in form.find_output(TRAINING, "report").read_text()


def test_the_default_prediction_form_uses_the_trained_model(trained):
    form, _, _ = trained
    form.run(build_prediction_pipeline)
    table = pd.read_csv(form.find_output("predict-rows", "predictions"))
    assert len(table) == 569
    assert (table["prediction"] == table["diagnosis"]).mean() > 0.95


def test_a_project_with_a_time_gets_its_history_and_its_window(tmp_path):
    x = np.random.default_rng(0).normal(size=24 * 120)
    slopes = np.where(np.arange(len(x)) < 24 * 85, 1, 5)
    times = pd.date_range("2024-01-01", periods=len(x), freq="h")
    rows = pd.DataFrame({"time": times, "x": x, "y": slopes * x})
    rows.to_csv(tmp_path / "rows.csv", index=False)
    split = {"method": "temporal", "holdout": 0.2}
    project = build_project(rows, "y", time="time", split=split, refit=True, refit_window="28d")
    (tmp_path / "sluice.yaml").write_text(
        project.model_dump_json(by_alias=True, exclude_unset=True)
    )
    form = Form(tmp_path / "work")

    form.run(build_training_pipeline, project_file=str(tmp_path / "sluice.yaml"))

    package = ModelPackage.open(form.find_output(TRAINING, "package"))
    assert load_champion(package.folder).model.predict(pd.DataFrame({"x": [1.0]})) > 4.9
    assert read_history(package).origins
