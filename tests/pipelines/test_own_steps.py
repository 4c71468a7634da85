"""A project with own steps and checks, from its source to the registry."""

import pandas as pd
import pytest
from sluice_components.registry import connect
from sluice_package.package import ModelPackage
from sluice_pipelines.errors import PipelineFailedError
from sluice_pipelines.progress import StepState
from sluice_pipelines.runner import run_local
from sluice_pipelines.train import training_pipeline
from sluice_pipelines.verification import make_again
from sluice_pipelines.workspace import Workspace
from support.data.training_projects import tumour_project, tumour_rows
from support.kubeflow.local_runner import use_local_kubeflow
from support.kubeflow.metadata import pass_metadata_like_the_backend

SOURCE = """\
def is_accurate(rows, model, metrics):
    assert (rows.prediction == rows.benign).mean() == metrics["accuracy"]
    return metrics["accuracy"] > 0.8 and hasattr(model, "predict")

def errors_by_side(rows):
    return rows.assign(error=rows.prediction != rows.benign).groupby("side")[["error"]].mean()

def drop_large(rows):
    return rows[rows.radius < 25]

def drop_rough(rows):
    return rows[rows.texture < 30]
"""
SECTIONS = {
    "steps": [
        {"function": "own.drop_large"},
        {"function": "own.drop_rough", "after": "split"},
        {"function": "own.errors_by_side", "after": "evaluate"},
    ],
    "checks": {"own": ["own.is_accurate"]},
    "refit": True,
}


@pytest.mark.slow
def test_editing_a_function_reruns_only_its_task_and_those_that_follow(tmp_path, runner):
    def train(source):
        (tmp_path / "own.py").write_text(source)
        project, seen = tumour_project(tmp_path, **SECTIONS), []
        options = {"workspace": tmp_path / "work", "on_progress": seen.append, "runner": runner}
        result = run_local(project, base=tmp_path, **options)
        return result, {one.name for one in seen[-1] if one.state is StepState.DONE}

    first, _ = train(SOURCE)
    package, rows = ModelPackage.open(first.package_path), tumour_rows()
    assert (first.rows.read, first.rows.filtered) == (569, (rows.radius >= 25).sum())
    assert first.refit_rows == ((rows.radius < 25) & (rows.texture < 30)).sum()
    assert pd.read_parquet(first.artifacts["holdout"]).texture.max() > 30
    assert list(pd.read_parquet(first.artifacts["step-errors-by-side"])) == ["side", "error"]
    assert package.lineage["parameters"]["values"]["steps"][0]["files"] == {"own.py": SOURCE}
    assert "is_accurate" in first.report.read_text()
    assert make_again(package, base=tmp_path).digest == first.digest

    _, ran = train(SOURCE.replace("    assert", "\n    # moves all other functions\n    assert"))
    assert ran <= {"refit", "package", "register"}

    _, ran = train(SOURCE.replace("> 0.8", "> 0.7"))
    assert ran == {"check-is-accurate", "package", "register"}

    versions = connect(Workspace(root=tmp_path / "work").tracking_uri).search_model_versions
    before = len(versions())
    with pytest.raises(PipelineFailedError, match=r"own\.is_accurate: the check returned False"):
        train(SOURCE.replace("> 0.8", "> 1"))
    assert len(versions()) == before


@pytest.mark.slow
def test_kubeflows_own_runner_registers_the_same_package(tmp_path, runner):
    (tmp_path / "own.py").write_text(SOURCE)
    project, place = tumour_project(tmp_path, **SECTIONS), Workspace(root=tmp_path / "work")
    first = run_local(project, base=tmp_path, workspace=place.root, runner=runner)

    with use_local_kubeflow(tmp_path / "outputs"), pass_metadata_like_the_backend():
        finished = training_pipeline(project)(
            base=str(tmp_path), tracking_uri=place.tracking_uri, artifacts=str(place.artifacts)
        )

    assert finished.outputs["registered"].metadata["digest"] == first.digest
