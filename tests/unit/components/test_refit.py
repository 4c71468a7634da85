"""The packaged model is fitted on all rows, and its metrics stay those of the evaluated fit."""

import pickle

import numpy as np
import pandas as pd
import pytest
from scipy.stats import spearmanr
from sklearn.ensemble import HistGradientBoostingRegressor
from sluice_components.dataset import read_frame, write_frame
from sluice_components.draft.project import draft_project
from sluice_components.errors import ModelError
from sluice_components.evaluate.metrics import measure
from sluice_components.evaluation_report import FeatureChoice, FeatureSelection, pack_report
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_components.package.stage import package_plain
from sluice_components.project.config import as_parameter
from sluice_components.project.load import load_project
from sluice_components.project.metrics import RegressionMetric
from sluice_components.project.source import Source
from sluice_components.refit.stage import refit_plain
from sluice_components.register.mlflow_run import build_tags
from sluice_components.row_use import summarize_rows
from sluice_components.table.file import TableFile
from sluice_components.table.profile import profile_table
from sluice_package.predictor import load_predictor
from sluice_pipelines.arguments import build_arguments
from sluice_pipelines.train import training_pipeline
from sluice_pipelines.verification import make_again
from support.messages import raises
from support.models.stages import FILES, build_project, run_stages

pytestmark = pytest.mark.slow

DAYS = pd.date_range("2024-01-01", periods=300)
SHIFT, FUTURE = DAYS[265], DAYS[290]


def draw_demand(factor, offset):
    rows = pd.DataFrame({"day": DAYS.repeat(4), "hour": np.tile([0, 6, 12, 18], len(DAYS))})
    usual = 40.0 + 10 * rows["hour"]
    level = usual.where(rows["day"] < SHIFT, factor * usual + offset)
    rows["demand"] = (level + np.random.default_rng(1).normal(0, 15, len(rows))).round(1)
    return rows[rows["day"] < FUTURE], rows[rows["day"] >= FUTURE]


def train_draft(rows, folder):
    rows.to_csv(folder / "rows.csv", index=False)
    source = Source(path="rows.csv")
    profile = profile_table([TableFile.from_path(folder / "rows.csv")], source)
    draft = draft_project("demand", source, profile, "demand")
    (folder / "sluice.yaml").write_text(draft.text)
    return run_stages(load_project(folder / "sluice.yaml"), rows, folder)


@pytest.fixture(scope="module", params=[(2, 0), (1, -500)], ids=["doubled", "lowered"])
def shifted(request, tmp_path_factory):
    past, future = draw_demand(*request.param)
    return train_draft(past, tmp_path_factory.mktemp("demand")), past, future


def test_a_drafted_project_learns_a_level_shift_like_a_plain_fit(shifted):
    package, past, future = shifted
    assert package.metrics["accepted"]
    predictor = load_predictor(package)
    assert predictor.engine == "onnx"
    columns = {"hour": future["hour"].to_numpy(float), "day": future["day"].to_numpy("M8[us]")}
    ours = predictor.predict_columns(columns).predictions
    known, new = (np.c_[one["hour"], one["day"].dt.day_of_year] for one in (past, future))
    plain = HistGradientBoostingRegressor().fit(known, past["demand"]).predict(new)
    error, plain_error = (np.abs(future["demand"] - one).mean() for one in (ours, plain))
    assert error <= 1.1 * plain_error


def test_metrics_and_monitor_baselines_are_out_of_sample(shifted):
    package, past, _ = shifted
    held = read_frame(package.folder.parent / "holdout")
    evaluated = pickle.loads((package.folder.parent / "model").read_bytes())
    error = np.abs(held["demand"] - evaluated.predict(held[["hour", "day"]])).mean()
    assert package.metrics["metrics"]["mean_absolute_error"] == pytest.approx(error)
    assert package.metrics["performance"]["loss"] == pytest.approx(error)
    assert (package.profile.rows, package.profile.answers.rows) == (len(past), len(held))


def test_report_card_lineage_and_registry_record_both_fits(shifted):
    package, _, _ = shifted
    data = package.lineage["data"]
    assert (data["training_rows"], data["holdout_rows"], data["refit_rows"]) == (928, 232, 1160)
    assert package.metrics["refit"] == {"evaluated_rows": 928}
    assert build_tags(package)["sluice.data.refit"] == data["refit"] != data["training"]
    assert "1,160" in summarize_rows(data)
    assert data["refit"] in package.card
    for text in (package.card, (package.folder.parent / "report").read_text()):
        assert "evaluated fit on 928 training rows" in text


@pytest.mark.integration
@pytest.mark.parametrize("shifted", [(2, 0)], ids=["doubled"], indirect=True)
def test_a_refitted_model_can_be_verified(shifted):
    package, steps = shifted[0], []
    found = make_again(package, base=package.folder.parent, on_progress=steps.append)
    assert found.differences == ()
    assert [step.name for step in steps[-1]][-3:] == ["evaluate", "refit", "package"]


def test_the_evaluated_fit_is_not_packaged_as_the_final_one(shifted, tmp_path):
    folder = shifted[0].folder.parent
    paths = {name: str(folder / name) for name in FILES} | {"package": str(tmp_path)}
    project = as_parameter(load_project(folder / "sluice.yaml"))
    with raises(ModelError, "MissingRefit", "refit"):
        package_plain(paths, project, {"raw_digest": ""}, [])


def test_the_final_fit_has_the_gap_the_reviewed_rows_and_the_earlier_choices(tmp_path):
    clean = pd.DataFrame({"day": DAYS[:20], "x": np.arange(20.0), "z": 1.0, "y": np.arange(20.0)})
    clean.loc[3, "y"] = np.nan
    split = {"method": "temporal", "holdout": 0.2, "gap": "5d"}
    project = build_project(clean, "y", time="day", split=split, window={"start": "2024-01-02"})
    reviewed = pd.DataFrame({"x": [50.0], "y": [50.0], "reviewed:by": ["ann"]})
    paths = {name: str(tmp_path / name) for name in ("clean", "train", "model", "rows")}
    write_frame(clean, paths["clean"])
    write_frame(pd.concat([clean[4:8], reviewed]), paths["train"])
    dropped = FeatureSelection(columns=(FeatureChoice(column="z", kept=False, reason=""),))
    chosen = {"class": "sklearn.linear_model.Lasso"}
    arguments = build_arguments(project)
    evaluated = {"estimator": chosen, "selection": pack_report(dropped)}

    facts = refit_plain(paths, arguments.plan, arguments.train, evaluated)

    assert list(read_frame(paths["rows"])["x"]) == [1, 2, *range(4, 20), 50]
    assert (facts["class"], facts["estimator"]) == ("Lasso", chosen)
    assert list(pickle.loads((tmp_path / "model").read_bytes()).feature_names_in_) == ["x"]


@pytest.mark.parametrize("refit", [False, True])
def test_only_a_project_with_refit_has_the_step_and_the_parameter(refit):
    project = build_project(
        draw_demand(1, 0)[0], "demand", features={"numeric": ["hour"]}, refit=refit
    )
    tasks = training_pipeline(project).pipeline_spec.root.dag.tasks
    assert ("refit" in tasks["package"].dependent_tasks) is refit
    assert ("refit" in as_parameter(project)) is refit


def test_rank_correlation_is_spearmans_and_zero_for_a_constant():
    truth, noise = np.random.default_rng(0).integers(0, 9, (2, 50)).astype(float)
    found = [
        measure(RegressionMetric.RANK_CORRELATION, RegressionPredictions(truth=truth, predicted=p))
        for p in (truth + noise, np.ones(50))
    ]
    assert found == [pytest.approx(spearmanr(truth, truth + noise).statistic), 0]
