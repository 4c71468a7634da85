"""The checks beyond metrics, and whether each one blocks registration."""

import numpy as np
import pandas as pd
import pytest
from sluice_components.evaluate.baseline import build_constant, check_baseline
from sluice_components.evaluate.metrics import measure_all
from sluice_components.evaluate.report import html_report
from sluice_components.evaluate.slices import check_fairness
from sluice_components.evaluate.stability import add_noise, check_stability
from sluice_components.evaluate.stage import EvaluationConfig, evaluate
from sluice_components.evaluation_report import CheckState
from sluice_components.holdout_predictions import RegressionPredictions, predict_holdout
from sluice_components.project.checks import (
    BaselineCheck,
    Checks,
    LeakageCheck,
)
from sluice_components.project.metrics import Metric
from support.data.training_rows import FEATURES, TARGET, answers, estimator, examples, fitted, trips
from support.messages import assert_message

DECIMAL = r"\d+\.\d+"
STUMP = estimator("tree.DecisionTreeClassifier", min_samples_leaf=10_000)
TRAIN, HOLDOUT = trips(600), trips(400, seed=9)


def found_of(learner=None, checks=None, train=TRAIN, holdout=HOLDOUT):
    """The evaluation of a model on trips, and its checks by name."""
    config = EvaluationConfig(
        target=TARGET,
        features=FEATURES.names,
        numeric=FEATURES.numeric,
        checks=checks or Checks(),
    )
    found = evaluate(fitted(train, learner).model, examples(train), examples(holdout), config)
    return found, {one.name: one for one in found.checks}


@pytest.mark.slow
def test_a_valid_model_passes_all_checks():
    strict = Checks(
        baseline=BaselineCheck(metric=Metric.ROC_AUC, margin=0.1),
        stability={},
        leakage=LeakageCheck(),
    )
    found, checks = found_of(checks=strict)
    assert found.accepted
    assert list(checks) == ["constant", "baseline", "stability", "leakage"]
    assert {one.state for one in found.checks} == {CheckState.PASSED}
    assert "<h3>Stability</h3>" in html_report(found, "title")


def test_a_constant_model_is_refused_if_the_check_is_enabled():
    found, checks = found_of(STUMP, Checks(constant=True))
    assert not found.accepted
    assert_message(found.refusals[0], "constant", mask=[DECIMAL])
    assert_message(checks["baseline"].reason, mask=[DECIMAL])


@pytest.mark.parametrize(
    ("learner", "checks"),
    [(STUMP, Checks()), (estimator("dummy.DummyClassifier"), Checks(constant=True))],
)
def test_a_constant_model_otherwise_passes_with_a_warning(learner, checks):
    found, _ = found_of(learner, checks)
    assert found.accepted
    assert_message(found.warnings[0], mask=[DECIMAL])


def test_the_whole_interval_must_meet_the_baseline_margin():
    said = answers([0, 1] * 50, [0.3, 0.6] * 50)
    constant, metrics = build_constant(np.array(["0", "1"]), said), measure_all(said)
    states = [
        check_baseline(said, constant, metrics, BaselineCheck(metric=Metric.BRIER, margin=margin))
        for margin in (0.1, 0.2)
    ]
    assert [one.state for one in states] == [CheckState.PASSED, CheckState.FAILED]
    assert_message(states[1].reason, "0.2", mask=[DECIMAL])


class LastDigit:
    """A model that predicts from a digit that a little noise changes."""

    classes_ = np.array([0, 1])

    def predict(self, inputs):
        return (inputs["distance"].to_numpy() * 100 // 1 % 2).astype(int)


def test_a_noise_sensitive_model_is_refused_if_the_check_is_enabled():
    rng = np.random.default_rng(2)
    inputs = pd.DataFrame({"distance": rng.gamma(2, 400, 500)})
    said = predict_holdout(LastDigit(), inputs, np.full(500, "1"), ("0", "1"))
    for rule, state in (
        (None, CheckState.WARNING),
        (Checks(stability={}).stability, CheckState.FAILED),
    ):
        result = check_stability(LastDigit(), inputs, ["distance"], said, rule)
        assert result.state is state
        assert_message(result.reason, mask=[r"\d+(\.\d+)?"])


def test_noise_preserves_whole_numbers_zeros_and_missing_values():
    rng = np.random.default_rng(2)
    hours = np.array([0.0, 5, 23, np.nan])
    assert np.array_equal(add_noise(hours, 0.01, rng), hours, equal_nan=True)
    amounts = np.append(rng.gamma(2, 400, 500), [0, np.nan])
    shaken = add_noise(amounts, 0.01, rng)
    assert shaken[500] == 0
    assert np.isnan(shaken[501])
    assert np.nanmax(shaken) <= np.nanmax(amounts)
    assert 0 < np.nanmean(np.abs(shaken - amounts)) < 0.01 * np.nanstd(amounts)


@pytest.mark.parametrize(
    ("rows", "share", "state"),
    [
        (200, 0.9, CheckState.FAILED),
        (60, 0.65, CheckState.WARNING),
        (200, 0.5, CheckState.PASSED),
        (20, 0.9, CheckState.WARNING),
    ],
)
def test_a_fairness_gap_fails_only_if_it_is_significant(rows, share, state):
    yes = int(rows * share)
    said = answers([1] * 2 * rows, [0.9, 0.1] * (rows // 2) + [0.9] * yes + [0.1] * (rows - yes))
    groups = {"side": pd.Series(["left"] * rows + ["right"] * rows)}
    result = check_fairness(groups, said, Checks(fairness={"true_positive_rate": 0.1}).fairness)
    assert result.state is state
    assert_message(result.reason, "side", mask=[DECIMAL])


def test_groups_of_a_regression_are_compared_by_their_mean_errors():
    rng = np.random.default_rng(2)
    truth = rng.normal(0, 10, 400)
    said = RegressionPredictions(truth=truth, predicted=truth + np.repeat([0, 5], 200))
    groups = {"side": pd.Series(["left", "right"]).repeat(200)}
    result = check_fairness(groups, said, Checks(fairness={"mean_error": 2}).fairness)
    assert result.state is CheckState.FAILED
    assert_message(result.reason, "mean_error", "'right'", "'left'", 5, 0, 2, mask=[DECIMAL])


@pytest.mark.slow
def test_a_feature_that_leaks_the_target_is_reported():
    leaky = [rows.assign(hour=rows[TARGET] * 10) for rows in (TRAIN, HOLDOUT)]
    found, checks = found_of(None, None, *leaky)
    assert found.accepted
    assert_message(checks["leakage"].reason, "roc_auc", 1, "'hour'", mask=[DECIMAL])
    assert not found_of(None, Checks(leakage=LeakageCheck()), *leaky)[0].accepted


def test_a_feature_that_only_one_class_has_is_reported():
    late = [rows.assign(hour=rows["hour"].where(rows[TARGET] == 1)) for rows in (TRAIN, HOLDOUT)]
    reason = found_of(None, None, *late)[1]["leakage"].reason
    assert_message(reason, "'hour'", "'1'", mask=[DECIMAL])
