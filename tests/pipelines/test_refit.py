"""The final fit and the comparison with a refitted champion, through the local runner."""

import pytest
from sluice_components.evaluation_report import ChampionResult
from sluice_components.registry import set_champion
from sluice_package.package import ModelPackage
from sluice_pipelines.progress import StepState
from sluice_pipelines.runner import run_local
from sluice_pipelines.workspace import Workspace
from support.data.training_projects import tumour_project

pytestmark = pytest.mark.integration


def test_a_refitted_champion_is_recognized_without_another_fit(tmp_path, runner):
    rule = {"metric": "accuracy", "reject": "worse"}
    project, workspace = tumour_project(tmp_path, refit=True, champion=rule), tmp_path / "work"
    first = run_local(project, base=tmp_path, workspace=workspace, runner=runner)
    data = ModelPackage.open(first.package_path).lineage["data"]
    assert first.refit_rows == data["refit_rows"] == data["training_rows"] + data["holdout_rows"]
    assert first.champion.standing is ChampionResult.NO_CHAMPION

    set_champion(Workspace(root=workspace).tracking_uri, first.model_name, first.version)
    seen = []
    second = run_local(
        project, base=tmp_path, workspace=workspace, runner=runner, on_progress=seen.append
    )

    states = {step.name: step.state for step in seen[-1]}
    assert (states["refit"], states["evaluate"]) == (StepState.REUSED, StepState.DONE)
    assert second.champion.standing is ChampionResult.INCONCLUSIVE
    assert second.champion.champion_value == pytest.approx(first.metrics["accuracy"], abs=1e-6)
    assert second.version == first.version
