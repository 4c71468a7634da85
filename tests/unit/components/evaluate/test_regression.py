"""Evaluation results that are specific to regression."""

import re

import numpy as np
import pytest
from sklearn import metrics as reference
from sluice_components.evaluate.acceptance import check_rule
from sluice_components.evaluate.champion import Challenger, ChampionModel, _compare, _find_obstacle
from sluice_components.evaluate.confidence_interval import paired_interval
from sluice_components.evaluate.metrics import measure, measure_all
from sluice_components.evaluate.report import html_report, markdown_verdict
from sluice_components.evaluate.show import show_plots
from sluice_components.evaluate.stage import EvaluationConfig, evaluate
from sluice_components.evaluation_report import ChampionResult, Evaluation
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_components.project.checks import Acceptance, Champion
from sluice_components.project.metrics import RegressionMetric
from sluice_package.contract import PredictionInterval
from support.data.training_rows import FEATURES, estimator, examples, fitted, trips
from support.messages import assert_message

INTERVAL = PredictionInterval(coverage=0.9, margin=9.9, rows=100)
REFERENCES = {
    RegressionMetric.MEAN_ABSOLUTE_ERROR: reference.mean_absolute_error,
    RegressionMetric.ROOT_MEAN_SQUARED_ERROR: reference.root_mean_squared_error,
    RegressionMetric.MEDIAN_ABSOLUTE_ERROR: reference.median_absolute_error,
    RegressionMetric.MEAN_ABSOLUTE_PERCENTAGE_ERROR: reference.mean_absolute_percentage_error,
    RegressionMetric.R2: reference.r2_score,
}


def guesses(noise, seed=1, rows=400, interval=None):
    """Return predictions with the given noise. The ground truth depends only on `rows`."""
    truth = np.random.default_rng(rows).gamma(2, 50, rows)
    predicted = truth + np.random.default_rng(seed).normal(0, noise, rows)
    return RegressionPredictions(truth=truth, predicted=predicted, interval=interval)


def rides(rows=600, seed=5):
    """Trips that take longer late in the day, with 6 minutes of random noise."""
    frame = trips(rows, seed)
    chance = np.random.default_rng(seed).normal(0, 6, rows)
    return frame.assign(minutes=30 + 3 * frame["hour"] + 9 * (frame["carrier"] == "BB") + chance)


def ride_model(learner="linear_model.Ridge"):
    return fitted(rides(), estimator(learner), target="minutes").model


@pytest.fixture(scope="module")
def found() -> Evaluation:
    config = EvaluationConfig(
        target="minutes",
        features=FEATURES.names,
        acceptance=(Acceptance(metric=RegressionMetric.R2, minimum=0.5),),
        slices=("carrier",),
        protected=("carrier",),
        interval=INTERVAL,
    )
    return evaluate(ride_model(), examples(rides()), examples(rides(seed=9)), config)


@pytest.mark.parametrize("metric", REFERENCES, ids=str)
def test_a_metric_equals_scikit_learns(metric):
    some = guesses(noise=20)
    assert measure(metric, some) == pytest.approx(REFERENCES[metric](some.truth, some.predicted))


@pytest.mark.parametrize("metric", REFERENCES, ids=str)
def test_a_metric_equals_scikit_learns_for_negative_targets(metric):
    truth, predicted = np.array([-4.0, -1.0, 2.0]), np.array([-3.0, 1.0, 2.5])
    found = measure(metric, RegressionPredictions(truth=truth, predicted=predicted))
    assert found == pytest.approx(REFERENCES[metric](truth, predicted))


def test_percentage_error_is_not_measurable_for_a_zero_target():
    answers = RegressionPredictions(truth=np.array([0.0, 2.0]), predicted=np.array([1.0, 2.0]))
    assert set(measure_all(answers)) == {"mean_absolute_error", "root_mean_squared_error",
                                         "median_absolute_error", "r2"}  # fmt: skip
    rule = Acceptance(metric=RegressionMetric.MEAN_ABSOLUTE_PERCENTAGE_ERROR, maximum=0.1)
    assert_message(check_rule(rule, measure_all(answers)).reason)


@pytest.mark.parametrize("metric", REFERENCES, ids=str)
def test_a_clearly_better_model_lies_above_zero_in_either_metric_direction(metric):
    pair = guesses(noise=10), guesses(noise=30, seed=2)
    assert paired_interval(metric, pair, 0.95, seed=3).low > 0
    assert paired_interval(metric, pair[::-1], 0.95, seed=3).high < 0


def test_an_error_metric_above_its_limit_is_reported_with_both_values():
    rule = Acceptance(metric=RegressionMetric.MEAN_ABSOLUTE_ERROR, maximum=1_000_000)
    outcome = check_rule(rule, {"mean_absolute_error": 1_234_567.8})
    assert outcome.rule == "mean_absolute_error <= 1000000"
    assert_message(outcome.reason, "1,234,568", "1000000")


def test_a_regression_is_compared_with_its_champion_and_not_with_a_classifier():
    frame = rides(seed=9)
    truth = frame["minutes"].to_numpy()
    inputs = frame[list(FEATURES.names)].astype({"hour": "float64"})
    new = Challenger(model=ride_model(), frame=frame, inputs=inputs, truth=truth)
    guess = ChampionModel(
        digest="", model=ride_model("dummy.DummyRegressor"), features=(), is_regression=True
    )
    pair = (
        RegressionPredictions(truth=truth, predicted=new.model.predict(inputs)),
        RegressionPredictions(truth=truth, predicted=guess.model.predict(inputs)),
    )
    rule = Champion(metric=RegressionMetric.MEAN_ABSOLUTE_ERROR)
    assert _find_obstacle(new, guess) == ""
    assert _compare(rule, guess, pair, 7).standing is ChampionResult.NOT_WORSE
    classifier = ChampionModel(digest="", model=None, features=())
    assert_message(_find_obstacle(new, classifier))


def test_the_evaluation_has_the_regression_results(found):
    assert found.accepted
    assert (found.classes, found.confusion, found.importance_metric) == ((), (), "r2")
    assert found.importances[0].feature == "hour"
    assert found.metrics["interval_coverage"] == pytest.approx(0.9, abs=0.05)
    assert sum(found.actual.rows) == sum(found.residuals.rows) == found.rows == 600
    assert found.answers.prediction.count == 600
    assert Evaluation.model_validate_json(found.model_dump_json()) == found


def test_only_an_interval_that_is_too_narrow_for_the_hold_out_is_widened(found):
    later, model = rides(seed=9), ride_model()
    later["minutes"] += 12  # twice the noise
    config = EvaluationConfig(target="minutes", features=FEATURES.names, interval=INTERVAL)
    shifted = evaluate(model, examples(rides()), examples(later), config)
    errors = (later["minutes"] - model.predict(later[list(FEATURES.names)])).abs()
    assert found.widened is None
    assert shifted.metrics["interval_coverage"] < 0.5
    assert (errors <= shifted.widened.margin).mean() == pytest.approx(0.9, abs=0.01)


def test_groups_are_compared_by_their_errors(found):
    (part,) = found.protected
    assert {group.value for group in part.groups} == {"AA", "BB", "CC"}
    for group in part.groups:
        assert group.mean_absolute_error_low < group.mean_absolute_error
        assert abs(group.metrics["mean_error"]) < 3
    assert part.gaps["mean_absolute_error"] < 2


@pytest.mark.slow
def test_the_report_of_a_regression_shows_its_errors_and_no_classes(found):
    page = html_report(found, "rides")
    assert_message("\n".join(re.findall(r"<(?:figcaption|th scope=.col.)>([^<]+)<", page)))
    (method,) = (cell for cell in re.findall(r"<td>([^<]+)<", page) if "conformal" in cell)
    assert_message(method, found.interval.rows)
    facts = markdown_verdict(found).splitlines()
    assert_message(
        next(line for line in facts if found.holdout_digest[:19] in line),
        mask=[r"sha256:[0-9a-f]+"],
    )
    show_plots(found, None)  # Kubeflow has no plot for numbers
