"""The pipelines of the Kubeflow UI, run by Kubeflow's local runner."""

import json

import pandas as pd
import pytest
from sluice.services.kubeflow_ui.pipelines import (
    Site,
    build_prediction_pipeline,
    build_training_pipeline,
)
from sluice.services.project import write_draft
from sluice_components.project.load import load_project
from sluice_components.registry import connect, newest_version
from sluice_pipelines.runner import Workspace, run_local
from sluice_pipelines.settings import STEPS, ClusterSettings, StepSettings
from support.kubeflow.local_runner import use_local_kubeflow
from support.kubeflow.metadata import pass_metadata_like_the_backend

pytestmark = [
    pytest.mark.integration,
    pytest.mark.filterwarnings("ignore:.*(no effect|ignored|not supported).*"),
]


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
    assert form.find_output("prepare", "sluice_yaml").read_text() == file.read_text()
    outputs = json.loads(form.find_output("package", "executor_output.json").read_text())
    assert outputs["parameterValues"]["Output"] == result.digest
    assert newest_version(connect(form.place.tracking_uri), "breast-cancer").version == "1"
    assert (
        "models:/breast-cancer/1" in form.find_output("deploy-if-requested", "summary").read_text()
    )


def test_the_default_prediction_form_uses_the_trained_model(trained):
    form, _, _ = trained
    form.run(build_prediction_pipeline)
    table = pd.read_csv(form.find_output("predict-rows", "predictions"))
    assert len(table) == 569
    assert (table["prediction"] == table["diagnosis"]).mean() > 0.95
