"""`sluice init --series --horizon` drafts a forecast that trains without edits."""

import pickle
from datetime import timedelta

import numpy as np
import pandas as pd
import pytest
from sluice.services.project import write_draft
from sluice_components.dataset import write_frame
from sluice_components.errors import ComponentError, ProjectError
from sluice_components.evaluate.baseline import build_column_baseline, check_baseline
from sluice_components.evaluation_report import CheckState, Evaluation
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_components.ingest.stage import ingest_plain
from sluice_components.model_inputs import select_inputs
from sluice_components.origins.stage import validate_history
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.stage import predict
from sluice_components.project.checks import BaselineCheck
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.project.load import load_project
from sluice_components.project.source import Source
from sluice_components.split_plan import parse_plan
from sluice_components.train.stage import train
from sluice_package.objective import Goal, Objective
from sluice_package.predictor import Predictor
from sluice_pipelines.arguments import build_arguments
from support.models.stages import build_project, run_stages

SIZES = {"kiosk": 20, "shop": 400, "market": 8000, "mall": 160_000}


def build_rows(periods=140, freq="D"):
    """Each store grows, has a weekly pattern and 5% of noise."""
    days = pd.date_range("2021-01-01", periods=periods, freq=freq)
    random, step = np.random.default_rng(0), np.arange(periods)
    shape = (1 + step / 100) * (1 + step % 7 / 5)
    return pd.concat(
        (
            pd.DataFrame({"day": days, "store": name}).assign(
                sales=(size * shape * random.normal(1, 0.05, periods)).round(2)
            )
            for name, size in SIZES.items()
        ),
        ignore_index=True,
    )


def draft(folder, rows, **options):
    rows.to_csv(folder / "rows.csv", index=False)
    options = {"series": ["store"], "horizon": "7d"} | options
    file, source = folder / "sluice.yaml", {"path": str(folder / "rows.csv")}
    findings = write_draft("sales", file, source, "sales", **options)
    return load_project(file), "\n".join(findings)


def ingest(project, folder):
    ingest_plain(str(folder), **build_arguments(project).ingest, raw=str(folder / "raw"))
    return pd.read_parquet(folder / "raw")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("freq", "periods", "horizon", "ahead", "names", "steps"),
    [
        ("D", 80, "7d", 7, ("lag_7d", "mean_7d"), (7, 7)),
        ("D", 80, "10d", 10, ("lag_14d", "mean_7d"), (14, 7)),
        ("h", 100, "90m", 2, ("lag_24h", "mean_24h"), (24, 24)),
        ("W", 140, "14d", 2, ("lag_364d", "mean_91d"), (52, 13)),
        ("MS", 50, "90d", 3, ("lag_12mo", "mean_3mo"), (12, 3)),
        ("ME", 50, "31d", 1, ("lag_12mo", "mean_3mo"), (12, 3)),
    ],
)
def test_lags_are_exact_and_end_a_horizon_earlier(
    tmp_path, freq, periods, horizon, ahead, names, steps
):
    project, _ = draft(tmp_path, build_rows(periods, freq), horizon=horizon)
    rows = ingest(project, tmp_path).query("store == 'shop'").sort_values("day")
    lag, mean = (f"sales_{name}" for name in names)
    assert project.checks.baseline.column == project.features.lags[0] == lag
    np.testing.assert_allclose(rows[lag], rows["sales"].shift(steps[0]))
    known = rows["sales"].shift(ahead)
    np.testing.assert_allclose(rows[mean], known.rolling(steps[1], min_periods=1).mean())
    for name in project.features.lags:
        assert rows[name].isna()[:ahead].all()


@pytest.mark.slow
def test_a_gap_stays_missing_instead_of_taking_another_weekday(tmp_path):
    project, findings = draft(tmp_path, build_rows(60).drop(30))
    rows = ingest(project, tmp_path).query("store == 'kiosk'").set_index("day")
    assert "gaps of 1 row" in findings
    assert list(rows.index[rows["sales_lag_7d"].isna()][7:].day) == [7]


def test_other_columns_are_used_only_if_they_are_known_in_advance(tmp_path):
    random = np.random.default_rng(1)
    rows = build_rows().assign(
        visits=random.integers(0, 50, 560), discount=random.integers(0, 30, 560)
    )
    project, findings = draft(tmp_path, rows, known=["discount"])
    assert {"visits", "discount"} & {*project.features.names} == {"discount"}
    assert "not used: visits" in findings
    assert min(view.delay for view in project.views) == timedelta(days=7)
    assert not project.slices


def test_mostly_zero_sales_are_forecast_by_their_mean(tmp_path):
    rows = build_rows()
    project, _ = draft(tmp_path, rows.assign(sales=(rows.index % 5 == 0).astype(int) * 3))
    assert project.estimator.parameters["loss"] == "squared_error"


@pytest.mark.parametrize(
    ("change", "options", "code", "text"),
    [
        (lambda rows: pd.concat([rows, rows]), {}, "IrregularSeries", "560 of 1,120 rows repeat"),
        (
            lambda rows: rows.assign(day=rows["day"] + pd.to_timedelta(rows.index**2 % 977, "min")),
            {},
            "IrregularSeries",
            "irregular",
        ),
        (lambda rows: rows[:10], {}, "TooFewRows", "10 times"),
        (lambda rows: rows.drop(columns="day"), {}, "MissingTimeColumn", "time"),
        (lambda rows: rows.assign(day="2024 Q2"), {}, "MissingTimeColumn", "first day"),
        (lambda rows: rows.assign(sales=rows["store"] + "s"), {}, "ColumnTypeMismatch", "numeric"),
        (None, {"horizon": "90d"}, "TooFewRows", "225d"),
        (None, {"horizon": "soon"}, "InvalidDuration", "--horizon"),
        (None, {"horizon": None}, "ConflictingArguments", "--horizon"),
        (None, {"series": ["shop"]}, "UnknownColumn", "use store"),
    ],
)
def test_an_unusable_table_or_option_names_its_cause(tmp_path, change, options, code, text):
    with pytest.raises(ComponentError, match=text) as error:
        draft(tmp_path, change(build_rows()) if change else build_rows(), **options)
    assert error.value.code == code
    assert not (tmp_path / "sluice.yaml").exists()


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        ("column: sales_lag_7d", "column: store", "checks.baseline.column"),
        ("lags: [", "lags: [store, ", "`numeric`"),
    ],
)
def test_a_lag_or_baseline_that_is_not_a_number_is_rejected(tmp_path, old, new, text):
    draft(tmp_path, build_rows())
    file = tmp_path / "sluice.yaml"
    file.write_text(file.read_text().replace(old, new))
    with pytest.raises(ProjectError, match=text):
        load_project(file)


def test_a_model_that_beats_only_a_constant_fails_against_a_column():
    truth = np.arange(200.0)
    said = RegressionPredictions(truth=truth, predicted=truth + 5)
    baseline = build_column_baseline(pd.Series([np.nan, *(truth[1:] + 2)], name="last"), said)
    rule = BaselineCheck(metric="mean_absolute_error", column="last", confidence=0)
    found = check_baseline(said, baseline, {}, rule)
    assert found.state is CheckState.FAILED
    assert "last, with ties in 1 row" in found.reason
    assert "5 vs. 2.015" in found.reason


@pytest.mark.slow
def test_growing_series_of_any_size_beat_the_baseline_and_get_their_own_width(tmp_path):
    rows = build_rows()
    late = rows.query("store == 'shop'")[-20:].assign(store="new")
    ended = rows.query("store == 'shop'")[:50].assign(store="closed")
    project, findings = draft(tmp_path, pd.concat([rows, late, ended, rows[:2]]))
    assert all(part in findings for part in ("1 series start", "1 series end", "2 of 632 rows"))

    package = run_stages(project, None, tmp_path)

    found = Evaluation.model_validate_json((tmp_path / "evaluation").read_text())
    assert (found.accepted, found.baseline.column) == (True, "sales_lag_7d")
    assert not [one for one in found.warnings if "leakage" in one]
    assert "The baseline predicts sales_lag_7d" in (tmp_path / "report").read_text()
    held = pd.read_parquet(tmp_path / "holdout")
    model = pickle.loads((tmp_path / "model").read_bytes())
    said = Predictor(model, package.contract).predict(select_inputs(held, project.features.names))
    held = held.assign(lower=said.lower, upper=said.upper).query("store in @SIZES")
    is_covered = held["sales"].between(held["lower"], held["upper"])
    widths = (held["upper"] - held["lower"]) / held["sales"]
    assert is_covered.groupby(held["store"]).mean().min() > 0.75
    assert widths.groupby(held["store"]).mean().max() < 0.5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("freq", "horizon", "ahead"), [("D", "7d", 7), ("MS", "90d", 3)], ids=["daily", "monthly"]
)
def test_rows_beyond_the_horizon_are_rejected(tmp_path, freq, horizon, ahead):
    rows = build_rows(100, freq)
    last = rows["day"][89]
    project, _ = draft(tmp_path, rows[rows["day"] <= last], horizon=horizon)
    package = run_stages(project, None, tmp_path)
    # Future rows without a value do not extend the history, and a gap in one series is allowed.
    known = rows.assign(sales=rows["sales"].where(rows["day"] <= last)).drop(89)
    known.to_csv(tmp_path / "rows.csv", index=False)
    rows[rows["day"] > last].to_csv(tmp_path / "next.csv", index=False)
    job = BatchJob(
        model=ModelChoice(uri=str(package.folder)),
        source=Source(path=str(tmp_path / "next.csv")),
        target=str(tmp_path / "forecast.csv"),
    )

    report = predict(job, Locations(base=str(tmp_path)))

    found = pd.read_csv(job.target, parse_dates=["day"])
    assert list(found["prediction"].notna()) == list(found["day"] <= rows["day"][89 + ahead])
    assert not [name for name in found if name.startswith("sluice:")]
    (reason,) = report.reasons
    assert "day: is beyond the forecast horizon" in reason
    assert f"rows.csv ends on {last:%F};" in reason


def fit_lags(rows, lags):
    features = Features(numeric=lags, lags=lags, dates=["day"])
    estimator = Estimator.model_validate(
        {
            "class": "sklearn.ensemble.HistGradientBoostingRegressor",
            "parameters": {"max_iter": 20, "loss": "absolute_error"},
        }
    )
    return train(rows, features=features, target="sales", estimator=estimator, seed=0).model


def test_a_smooth_series_follows_its_newest_lag_instead_of_the_baseline():
    random = np.random.default_rng(0)
    newest = random.uniform(50, 150, 400)
    rows = pd.DataFrame({"day": pd.Timestamp("2021-01-01"), "season": 100.0, "newest": newest})
    model = fit_lags(rows.assign(sales=newest + random.normal(0, 0.5, 400)), ["season", "newest"])
    found = model.predict(rows[:3].assign(newest=[60, 200, np.nan]))
    np.testing.assert_allclose(found[:2], [60, 200], rtol=0.02)
    assert 50 < found[2] < 150
    assert model.predict(rows[:1].assign(season=np.nan, newest=60)) == pytest.approx(60, rel=0.02)


@pytest.mark.parametrize(("days", "expected"), [(200, 100), (400, 50)])
def test_a_forecast_uses_the_month_only_after_a_whole_year(days, expected):
    rows = pd.DataFrame({"day": pd.date_range("2021-01-01", periods=days), "lag": 100.0})
    model = fit_lags(rows.assign(sales=np.where(rows["day"].dt.month == 3, 50.0, 100)), ["lag"])
    assert model.predict(rows[70:71]) == pytest.approx(expected, abs=10)


def test_a_passed_baseline_check_reports_the_metric_of_its_rule():
    truth = np.arange(200.0)
    said = RegressionPredictions(truth=truth, predicted=truth + 1)
    baseline = build_column_baseline(pd.Series(truth + 2, name="last"), said)
    rule = BaselineCheck(metric="mean_absolute_error", column="last", confidence=0)
    metrics = {"mean_absolute_error": 1.0, "root_mean_squared_error": 1.0}
    assert "mean_absolute_error 1 vs. 2" in check_baseline(said, baseline, metrics, rule).reason


def test_a_monthly_table_is_not_told_to_retrain_weekly(tmp_path):
    rows = build_rows(30, "MS").drop(columns="store").assign(x=1.0)
    project = build_project(rows, "sales", time="day", refit=True)
    write_frame(rows, tmp_path / "clean")
    plan = parse_plan(build_arguments(project).plan)
    found = validate_history(str(tmp_path / "clean"), project, plan, Objective(goal=Goal.AMOUNT))
    assert found.choice.reasons[-1].startswith("Retrain when new rows arrive, about every 31 days")
