"""A search on a sample of a table of parts, through the local runner."""

import pytest
from sluice.services.training.summary import summarize
from sluice_pipelines.progress import StepState
from sluice_pipelines.runner import run_local
from support.data.training_projects import tumour_project

pytestmark = pytest.mark.integration


def test_the_summary_states_the_sample_and_a_new_size_reuses_the_valid_rows(tmp_path, runner):
    tune = {"trials": 2, "estimators": [{"class": "sklearn.linear_model.LogisticRegression"}]}
    project = tumour_project(tmp_path, engine={"sample": 200}, tune=tune, refit=True)
    options, seen = {"base": tmp_path, "workspace": tmp_path / "work", "runner": runner}, []

    summary = summarize(run_local(project, **options, on_progress=seen.append), project)

    sample, refit = summary.data["sample"], summary.data["refit"]["sample"]
    assert (sample["rows"], refit["rows"]) == (200, 200)
    assert sample["available"] < refit["available"] == summary.data["rows"]["kept"]
    for one in (sample, refit):
        assert f"200 of the {one['available']}" in summary.text
    assert any("1 of 1 parts" in step.note for steps in seen for step in steps)

    smaller = tumour_project(tmp_path, engine={"sample": 150})
    summary = summarize(run_local(smaller, **options, on_progress=seen.append), smaller)

    states = {step.name: step.state for step in seen[-1]}
    assert (states["validate"], states["split"]) == (StepState.REUSED, StepState.DONE)
    assert summary.data["sample"]["rows"] == 150
