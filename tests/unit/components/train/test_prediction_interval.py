"""Prediction intervals have their stated coverage."""

import pickle

import numpy as np
import pandas as pd
import pytest
from sklearn.tree import DecisionTreeRegressor
from sluice_components.dataset import write_frame
from sluice_components.errors import TrainingError
from sluice_components.prediction_interval import choose_calibration_rows, find_margin
from sluice_components.train.stage import train_plain
from support.messages import raises


@pytest.mark.parametrize("coverage", [0.5, 0.9, 0.95])
def test_the_next_error_is_within_the_margin_at_the_stated_coverage(coverage):
    # heavy-tailed errors, which a formula for normal errors would not cover
    draws = np.random.default_rng(7).standard_t(2, size=(4000, 40))
    held = [abs(last) <= find_margin(known, coverage) for *known, last in draws]
    # three standard deviations on each side, plus the resolution of 39 rows above
    assert coverage - 0.024 <= np.mean(held) <= coverage + 1 / 40 + 0.024


@pytest.mark.slow
def test_a_model_refitted_on_all_rows_keeps_the_coverage_of_the_first_margin():
    # a tree that memorizes its training rows, with noisy targets
    random, held = np.random.default_rng(7), []
    for _ in range(200):
        cells = random.normal(size=(150, 2))
        truth = cells.sum(axis=1) + random.standard_t(3, size=150)
        first, last = (
            DecisionTreeRegressor(random_state=7).fit(cells[:rows], truth[:rows])
            for rows in (80, 100)
        )
        margin = find_margin(truth[80:100] - first.predict(cells[80:100]), 0.9)
        held.append(np.mean(abs(truth[100:] - last.predict(cells[100:])) <= margin))
    assert 0.89 <= np.mean(held) <= 0.95


def test_a_time_series_model_is_trained_on_its_latest_rows(tmp_path):
    days = pd.date_range("2024-01-01", periods=100)
    frame = pd.DataFrame({"at": days, "heat": np.arange(100.0), "sold": np.arange(100.0)})
    write_frame(frame, tmp_path / "train")
    plan = {
        "features": {"numeric": ["heat"]},
        "target": "sold",
        "estimator": {"class": "sklearn.tree.DecisionTreeRegressor"},
        "seed": 7,
        "interval": 0.9,
        "time": "at",
    }

    facts = train_plain(str(tmp_path / "train"), plan, str(tmp_path / "model"))

    model = pickle.loads((tmp_path / "model").read_bytes())
    assert model.predict(frame[["heat"]].tail(1)) == [99.0]
    assert (facts["rows"], facts["interval"]["rows"]) == (100, 20)
    assert facts["interval"]["margin"] == 19.0  # the first model saw only targets up to 79


def test_a_fifth_of_the_rows_is_used_for_calibration_and_equal_rows_stay_together():
    frame = pd.DataFrame({"x": np.arange(1000) // 2, "y": np.arange(1000) // 2})
    chosen = choose_calibration_rows(frame, 0.9)
    assert 200 <= chosen.sum() <= 201
    assert not set(frame["x"][chosen]) & set(frame["x"][~chosen])


def test_with_a_time_column_the_latest_rows_are_used_for_calibration():
    frame = pd.DataFrame({"at": pd.date_range("2024-01-01", periods=50)[::-1], "y": range(50)})
    assert frame["y"][choose_calibration_rows(frame, 0.9, "at")].tolist() == list(range(10))


def test_rows_of_one_group_are_used_for_calibration_together():
    frame = pd.DataFrame({"who": np.arange(1000) // 10, "y": range(1000)})
    chosen = choose_calibration_rows(frame, 0.9, by=["who"])
    assert chosen.sum() == 200
    assert not set(frame["who"][chosen]) & set(frame["who"][~chosen])


def test_too_few_rows_for_a_coverage_are_refused_with_a_remedy():
    with raises(TrainingError, "TooFewRows", 40, "0.99", "target.interval"):
        choose_calibration_rows(pd.DataFrame({"y": range(40)}), 0.99)
