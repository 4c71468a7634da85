"""Hyperparameter search in the pipeline: on all cores, or in parallel cluster steps."""

import pytest
from sluice_components.registry import connect, folder_at
from sluice_package.package import ModelPackage
from sluice_pipelines.local_steps import LocalSteps
from sluice_pipelines.orchestrator import run_graph
from sluice_pipelines.progress import StepState
from sluice_pipelines.runner import build_result, run_local
from sluice_pipelines.train import ClusterTarget, training_graph
from sluice_pipelines.workspace import Workspace
from support.data.training_rows import trips
from support.messages import assert_message
from support.models.package_making import trip_project

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]
RANGES = {"C": {"low": 0.01, "high": 10.0, "log": True}, "max_iter": 321}


def test_a_search_is_shown_in_progress_output_the_report_and_mlflow(tmp_path, runner):
    trips(600).assign(country="US").to_csv(tmp_path / "trips.csv", index=False)
    logistic = {"class": "sklearn.linear_model.LogisticRegression", "parameters": RANGES}
    poor = {"class": "sklearn.dummy.DummyClassifier"}
    columns = [column.model_dump(exclude_none=True) for column in trip_project().columns]
    names = {"numeric": ["distance", "hour"], "categorical": ["carrier", "country"], "select": True}
    project = trip_project(
        schema=[*columns, {"name": "country", "type": "string"}],
        features=names,
        estimator=poor,
        tune={"estimators": [logistic], "trials": 3, "folds": 2},
    )
    seen = []

    result = run_local(
        project, base=tmp_path, workspace=tmp_path / "work", on_progress=seen.append, runner=runner
    )

    notes = [step.note for steps in seen for step in steps if step.note]
    assert_message(notes[-1], 3, mask=[r"\d+\.\d+"])
    assert "LogisticRegression" in result.report.read_text()
    package = ModelPackage.open(folder_at(result.source), expect_digest=result.digest)
    assert "max_iter=321" in package.card
    assert result.dropped == ("country",)
    assert "country" not in [column.name for column in package.contract.input.columns]
    client = connect(f"sqlite:///{tmp_path / 'work' / 'mlflow.db'}")
    experiment = client.get_run(result.run_id).info.experiment_id
    below = f"tags.`mlflow.parentRunId` = '{result.run_id}'"
    assert len(client.search_runs([experiment], below)) == 3


def test_the_parallel_steps_of_a_cluster_find_one_model_together(tmp_path, runner, monkeypatch):
    monkeypatch.setenv("LOKY_MAX_CPU_COUNT", "1")
    trips(600).to_csv(tmp_path / "trips.csv", index=False)
    logistic = {"class": "sklearn.linear_model.LogisticRegression", "parameters": RANGES}
    search = {"method": "random", "estimators": [logistic], "trials": 8, "folds": 2}
    project = trip_project(estimator={"class": "sklearn.dummy.DummyClassifier"}, tune=search)
    graph = training_graph(project, cluster=ClusterTarget())
    place, seen = Workspace(root=tmp_path / "work"), []
    places = {"tracking_uri": place.tracking_uri, "artifacts": str(place.artifacts)}

    run = run_graph(
        graph, {"base": str(tmp_path), **places}, LocalSteps(runner), place, seen.append
    )
    result = build_result(run, place.reports, runner)

    states = {step.name: step.state for step in seen[-1]}
    assert {"run-trials", "run-trials-2", "tune"} <= states.keys()
    assert set(states.values()) == {StepState.DONE}
    package = ModelPackage.open(folder_at(result.source), expect_digest=result.digest)
    assert "max_iter=321" in package.card
    assert len(package.metrics["search"]["trials"]) == 8
