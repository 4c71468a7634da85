"""Consecutive runs share their origins through the registry, and apply what they choose."""

import numpy as np
import pandas as pd
import pytest
from sluice_components.evaluate.champion import load_champion
from sluice_components.evaluation_report import ChampionResult
from sluice_components.registry import set_champion
from sluice_package.history import read_history
from sluice_package.package import ModelPackage
from sluice_pipelines.result_text import format_rows
from sluice_pipelines.runner import run_local
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.verification import make_again
from sluice_pipelines.workspace import Workspace
from support.models.mlflow_server import mlflow_server
from support.models.stages import build_project

pytestmark = pytest.mark.integration

X, NOISE = np.random.default_rng(0).normal(size=(2, 24 * 207))
TIMES = pd.date_range("2024-01-01", periods=len(X), freq="h")
SLOPES = np.where(np.arange(len(X)) < 24 * 160, 1, 5)
ROWS = pd.DataFrame({"time": TIMES, "x": X, "y": SLOPES * X + 0.3 * NOISE})


def test_a_refit_forgets_the_rows_before_a_change_and_adds_one_origin(tmp_path, runner):
    project = build_project(
        ROWS,
        "y",
        time="time",
        features={"numeric": ["x"], "dates": ["time"], "calendar": "auto"},
        split={"method": "temporal", "holdout": 0.2},
        refit=True,
        refit_window="auto",
        champion={"reject": "worse"},
    )

    def train(days):
        ROWS[: 24 * days].to_csv(tmp_path / "rows.csv", index=False)
        result = run_local(project, base=tmp_path, workspace=tmp_path / "work", runner=runner)
        return result, ModelPackage.open(result.package_path)

    first, old = train(200)
    set_champion(Workspace(root=tmp_path / "work").tracking_uri, first.model_name, first.version)
    second, new = train(207)

    history = read_history(new)
    assert history.origins[:-1] == read_history(old).origins
    assert (history.choice.window_days, history.choice.calendar) == (28, "cyclic")
    newest = ROWS[-100:]
    errors = load_champion(new.folder).model.predict(newest[["x", "time"]]) - newest["y"]
    assert errors.abs().mean() < 0.3
    # The champion's final fit has another calendar, which must not decide the comparison.
    assert second.champion.standing is ChampionResult.INCONCLUSIVE
    assert "both pipelines score the same" in second.champion.reason
    assert "Naive" in second.report.read_text()
    for text in (format_rows(second, project, None), new.card):
        assert "refitted on the newest 28 days" in text
    assert make_again(new, base=tmp_path).differences == ()


def test_a_registry_that_only_the_settings_name_provides_the_champion(tmp_path, runner):
    split = {"method": "temporal", "holdout": 0.2}
    project = build_project(
        ROWS, "y", time="time", split=split, refit=True, champion={"reject": "worse"}
    )
    with mlflow_server(tmp_path / "mlflow") as uri:
        for days in (20, 27):
            ROWS[: 24 * days].to_csv(tmp_path / "rows.csv", index=False)
            settings, work = ClusterSettings(tracking_uri=uri), tmp_path / f"work-{days}"
            done = run_local(
                project, base=tmp_path, workspace=work, runner=runner, settings=settings
            )
            set_champion(uri, done.model_name, done.version)

    history = read_history(ModelPackage.open(done.built))
    assert history.champion_recipe == history.recipe
