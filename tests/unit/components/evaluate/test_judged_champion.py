"""Without `champion.metric`, the gates of a rollout judge the hold-out."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from scipy.special import expit
from sklearn import metrics
from sluice import ModelEvidence
from sluice.services.approvals.comparison import Evaluation, describe_differences
from sluice_components.draft.infer import infer_project
from sluice_components.evaluate.judging import judge_pair
from sluice_components.evaluation_report import format_value
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_components.project.checks import Champion
from sluice_components.project.config import as_parameter
from sluice_components.project.source import Source
from sluice_components.register.checks import read_evaluation
from sluice_components.row_units import RowUnits
from sluice_package.objective import Objective
from support.models.stages import build_project, run_stages

RANDOM, COUNT = np.random.default_rng(5), 6000
X = RANDOM.uniform(-2, 2, COUNT)
ROWS = pd.DataFrame(
    {
        "x": X,
        "y": np.where(RANDOM.random(COUNT) < expit(X - 2), "late", "early"),
        "shop": np.arange(COUNT) % 2,
        "at": pd.date_range("2024-01-01", periods=COUNT, freq="s"),
    }
)
WEIGHTED, SIMILAR = {"class_weight": "balanced"}, {"C": 0.05}


def train(folder, parameters, old=None, rows=ROWS, **sections):
    sections |= {
        "estimator": {"class": "sklearn.linear_model.LogisticRegression", "parameters": parameters},
        "features": {"numeric": ["x"]},
        "split": {"method": "random", "holdout": 0.5},
    }
    return run_stages(build_project(rows, "y", **{"champion": {}} | sections), rows, folder, old)


@pytest.fixture(scope="module")
def champion(tmp_path_factory):
    return train(tmp_path_factory.mktemp("champion"), {})


@pytest.mark.parametrize(
    ("parameters", "sections", "expected"),
    [
        (SIMILAR, {}, ("Safe", "not worse", True)),
        (WEIGHTED, {}, ("Harm", "worse", False)),
        (WEIGHTED, {"checks": {"objective": False}}, ("Harm", "inconclusive", True)),
        (
            WEIGHTED,
            {"champion": {"metric": "roc_auc", "margin": 0.01}},
            ("Harm", "inconclusive", True),
        ),
        (WEIGHTED, {"champion": {"margin": 0.5}}, ("TradeOff", "inconclusive", True)),
        (SIMILAR, {"time": "at"}, ("Inconclusive", "inconclusive", True)),
        (
            SIMILAR,
            {"champion": {"group": "shop", "reject": "unproven"}},
            ("Inconclusive", "not proven", False),
        ),
    ],
    ids=["similar", "harm", "allowed", "own metric", "own margin", "one day", "two groups"],
)
def test_only_a_safe_model_is_called_not_worse(tmp_path, champion, parameters, sections, expected):
    found = read_evaluation(train(tmp_path, parameters, champion, **sections))

    assert (found.champion.verdict, found.champion.standing, found.accepted) == expected
    assert found.champion.value == pytest.approx(found.metrics[found.champion.metric])
    assert ("not worse" in found.champion.describe()) == (expected[0] == "Safe")
    if found.champion.metric == "roc_auc":
        # class weights move the threshold, but both models rank the rows alike
        assert found.champion.low == found.champion.difference == found.champion.high == 0
    elif expected[0] != "Inconclusive":
        assert found.champion.low < found.champion.difference < found.champion.high


@pytest.mark.parametrize(("keys", "margin"), [({}, None), ({"margin": 0}, 0)])
def test_a_margin_of_zero_differs_from_the_default_in_a_pipeline(keys, margin):
    assert Champion.model_validate(as_parameter(Champion(**keys))).gate_margin == margin


def test_settings_of_a_metric_are_refused_without_one():
    with pytest.raises(ValueError, match="require `metric`"):
        Champion(confidence=0.9)


def test_a_draft_suggests_a_group_column(tmp_path):
    ROWS[:600].assign(shop=np.arange(600) % 40).to_csv(tmp_path / "rows.csv", index=False)

    draft = infer_project("rows", Source(path="rows.csv"), tmp_path, "y")

    assert "`group: shop`" in " ".join(draft.findings)


def test_an_approval_shows_the_verdict_only_against_the_same_stable_model(tmp_path, champion):
    new = train(tmp_path, WEIGHTED, champion)
    stored = Evaluation(champion=read_evaluation(new).champion)
    model, stable = (
        ModelEvidence(uri="models:/m/1", digest=one.digest, metrics=one.metrics["metrics"])
        for one in (new, champion)
    )

    same, other = (
        describe_differences(SimpleNamespace(model=model, stable=one), stored)
        for one in (stable, replace(stable, digest="sha256:0"))
    )

    assert same.endswith("was Harm.")
    assert "worse on accuracy" in other


@pytest.mark.parametrize(
    ("objective", "measure"),
    [
        ({"loss": "squared"}, metrics.mean_squared_error),
        ({"loss": "absolute"}, metrics.mean_absolute_error),
        ({"quantile": 0.9}, partial(metrics.mean_pinball_loss, alpha=0.9)),
    ],
    ids=["squared", "absolute", "pinball"],
)
@pytest.mark.parametrize("outlier", [0, 1e4])
def test_the_comparison_shows_the_errors_that_scikit_learn_computes(objective, measure, outlier):
    random = np.random.default_rng(0)
    truth = random.uniform(10, 20, 3000)
    new, old = truth + random.uniform(-2, 2, 3000), truth + random.uniform(-1, 1, 3000)
    truth[-1] += outlier
    pair = (
        RegressionPredictions(truth=truth, predicted=new),
        RegressionPredictions(truth=truth, predicted=old),
    )

    text = judge_pair(Objective(goal="amount", **objective), pair, RowUnits()).describe()

    assert format_value(measure(truth, new)) in text
    assert format_value(measure(truth, old)) in text
    assert ("outlying" in text) == (bool(outlier) and objective.get("loss") != "squared")


@pytest.mark.parametrize(("step", "verdict"), [("43s", "Inconclusive"), ("57s", "Safe")])
def test_days_begin_at_midnight_in_the_sources_time_zone(tmp_path, step, verdict):
    """Three local days, which touch four days in UTC, or four local days."""
    rows = ROWS.assign(at=pd.date_range("2024-01-01", periods=COUNT, freq=step))
    local = {"source": {"path": "rows.csv", "timezone": "Asia/Tokyo"}, "time": "at", "rows": rows}
    old = train(tmp_path / "old", {}, **local)

    assert read_evaluation(train(tmp_path, SIMILAR, old, **local)).champion.verdict == verdict


@pytest.mark.parametrize(("step", "verdict"), [("43s", "Inconclusive"), ("57s", "Safe")])
def test_days_begin_at_midnight_by_the_offset_in_the_cells(tmp_path, step, verdict):
    times = pd.date_range("2024-01-01", periods=COUNT, freq=step, tz="America/Denver")
    local = {"time": "at", "rows": ROWS.assign(at=times)}
    old = train(tmp_path / "old", {}, **local)

    assert read_evaluation(train(tmp_path, SIMILAR, old, **local)).champion.verdict == verdict


@pytest.mark.parametrize(("scale", "verdict"), [(1, "Safe"), (1000, "Inconclusive")])
def test_unusual_days_without_labels_withhold_safe(tmp_path, scale, verdict):
    """The new model differs only by a small slope, which shows where the input is large."""
    is_recent = ROWS.index >= 0.8 * COUNT
    rows = ROWS.assign(
        x=np.where(is_recent, scale * X, X),
        y=(X + np.random.default_rng(1).normal(size=COUNT)),
        at=pd.date_range("2024-01-01", periods=COUNT, freq="7min"),
    )
    rows.loc[is_recent, "y"] = np.nan
    columns = {"x": "float", "y": "float", "at": "timestamp"}
    schema = [{"name": name, "type": kind, "nullable": True} for name, kind in columns.items()]
    old = None
    for alpha in (30, 1):
        estimator = {"class": "sklearn.linear_model.Ridge", "parameters": {"alpha": alpha}}
        sections = {"schema": schema, "time": "at", "estimator": estimator, "champion": {}}
        old = run_stages(build_project(rows, "y", **sections), rows, tmp_path / str(alpha), old)

    found = read_evaluation(old).champion
    assert found.verdict == verdict
    assert ("1,062 rows on days without any label" in found.reason) == (scale > 1)
