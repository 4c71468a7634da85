"""The constant baseline: its scores, and when it causes a warning."""

import re
from contextlib import suppress
from functools import partial
from html import unescape

import numpy as np
import pandas as pd
import pytest
from sklearn.dummy import DummyClassifier
from sluice_components.errors import ComponentError
from sluice_components.evaluate.baseline import build_constant, check_baseline
from sluice_components.evaluate.metrics import measure_all
from sluice_components.evaluate.report import html_report, markdown_verdict
from sluice_components.evaluate.show import summarize
from sluice_components.evaluate.stage import EvaluationConfig, evaluate
from sluice_components.evaluation_report import CheckState, Evaluation, tabulate_metrics
from sluice_components.holdout_predictions import RegressionPredictions, predict_holdout
from sluice_components.markdown import escape_markdown
from sluice_components.origins.stage import validate_history
from sluice_components.project.checks import Acceptance, BaselineCheck, Checks
from sluice_components.project.metrics import Metric
from sluice_components.project.target import StatedObjective
from sluice_components.split_plan import parse_plan
from sluice_pipelines.arguments import build_arguments
from support.data.training_rows import FEATURES, TARGET, answers, estimator, examples, fitted, trips
from support.messages import assert_message
from support.models.stages import build_project, run_stages

DECIMAL = r"\d+\.\d+"
RULE = Acceptance(metric=Metric.BALANCED_ACCURACY, minimum=0.3)
CONFIG = EvaluationConfig(target=TARGET, features=FEATURES.names, acceptance=(RULE,))


def checked(said, learned):
    """Run the baseline check on predictions, given the training targets."""
    constant, metrics = build_constant(learned, said), measure_all(said)
    return check_baseline(said, constant, metrics)


@pytest.fixture(scope="module")
def poor() -> Evaluation:
    """Evaluate a model that has memorized training rows with random targets."""
    rows = trips(400).assign(**{TARGET: np.random.default_rng(1).random(400) < 0.1})
    held = trips(400, seed=9).assign(**{TARGET: np.random.default_rng(2).random(400) < 0.1})
    model = fitted(rows, estimator("tree.DecisionTreeClassifier")).model
    return evaluate(model, examples(rows), examples(held), CONFIG)


def test_the_baseline_scores_the_same_as_the_scikit_learn_dummy():
    rng = np.random.default_rng(4)
    learned, truth = (rng.choice(["a", "b", "c"], 300, p=[0.2, 0.7, 0.1]) for _ in range(2))
    rows = np.zeros((300, 1))
    guess = predict_holdout(DummyClassifier().fit(rows, learned), rows, truth, ("a", "b", "c"))
    baseline = build_constant(learned, guess).measure(measure_all(guess))
    assert_message(baseline.answer, "'b'")
    assert baseline.metrics == pytest.approx(measure_all(guess))
    assert baseline.metrics["roc_auc"] == 0.5


def test_a_model_worse_than_the_baseline_is_accepted_with_a_warning(poor):
    assert poor.accepted
    (warning,) = poor.warnings
    assert_message(warning, "'0'", "accuracy", "0.8", "log_loss", mask=[DECIMAL])
    page, verdict = html_report(poor, "title"), markdown_verdict(poor)
    assert warning in unescape(re.sub("</?code>", "`", page))
    assert_message(
        next(line for line in verdict.splitlines() if escape_markdown(warning) in line),
        mask=[DECIMAL],
    )
    for text in (page, verdict):
        assert tabulate_metrics(poor)[0][-1] in text


def test_metrics_that_the_project_requires_are_listed_first(poor):
    told = summarize(poor)
    assert told["metrics"][:2] == ["balanced_accuracy", "accuracy"]
    assert told["baseline"]["balanced_accuracy"] == 0.5
    assert told["warnings"] == list(poor.warnings)


def test_a_model_better_than_the_baseline_causes_no_warning():
    said = answers([0, 1] * 50, [0.3, 0.6] * 50)
    found = checked(said, np.array(["0", "1"] * 9))
    assert found.state is CheckState.PASSED
    assert_message(found.reason, mask=[DECIMAL])


def test_too_few_rows_to_beat_the_baseline_cause_a_warning():
    found = checked(answers([0, 1, 1], [0.4, 0.9, 0.3]), np.array(["0", "1"]))
    assert found.state is CheckState.WARNING
    assert_message(found.reason, mask=[DECIMAL])


@pytest.mark.parametrize(("noise", "state"), [(20, CheckState.PASSED), (200, CheckState.WARNING)])
def test_a_regression_baseline_uses_the_median_and_the_mean(noise, state):
    rng = np.random.default_rng(3)
    truth = rng.gamma(2, 50, 400)
    said = RegressionPredictions(truth=truth, predicted=truth + rng.normal(0, noise, 400))
    constant = build_constant(truth, said)
    baseline = constant.measure(measure_all(said))
    assert baseline.metrics["r2"] == pytest.approx(0)
    assert baseline.metrics["mean_absolute_error"] == pytest.approx(
        np.abs(truth - np.median(truth)).mean()
    )
    assert checked(said, truth).state is state


def test_an_old_record_without_a_baseline_is_read_and_shown(poor):
    record = poor.model_dump(mode="json", exclude={"baseline", "checks"})
    old = Evaluation.model_validate(record)
    assert old.accepted
    assert old.warnings == ()
    body = html_report(old, "title").partition("<body>")[2]
    assert "roc_auc" in body
    assert tabulate_metrics(poor)[0][-1] not in body + markdown_verdict(old)


def test_a_class_without_rows_shows_dashes_instead_of_rates(poor):
    of_none = poor.per_class[1].model_copy(update={"name": "rare", "rows": 0})
    page = html_report(poor.model_copy(update={"per_class": (poor.per_class[0], of_none)}), "title")
    assert "<td>rare</td><td>0</td><td>\N{EN DASH}</td><td>\N{EN DASH}</td>" in page


def refusals_of(learner, target, checks, shift=0.0, **settings):
    """Evaluate a model of trips with another target, whose hold-out is `shift` further away."""
    rows, held = (trips(600, seed).assign(**{TARGET: target}) for seed in (5, 9))
    held["distance"] += shift
    config = EvaluationConfig(target=TARGET, features=FEATURES.names, checks=checks, **settings)
    return evaluate(fitted(rows, learner).model, examples(rows), examples(held), config).refusals


def price(rows):
    return rows["distance"].fillna(800) + 10 * rows["hour"]


def coin(rows):
    return np.random.default_rng(int(rows["id"].iloc[0])).random(len(rows)) < 0.25


def test_a_drafted_project_rejects_a_regression_that_ranks_well_but_loses_to_the_mean():
    ridge, drafted = estimator("linear_model.Ridge"), Checks(constant=True)

    (refusal,) = refusals_of(ridge, price, drafted, shift=2000)

    assert_message(refusal, "worse than a constant", "root_mean_squared_error", "constant: false")
    assert refusals_of(ridge, price, drafted) == ()
    assert refusals_of(ridge, price, Checks(), shift=2000) == ()


def test_a_forecast_that_beats_its_baseline_column_must_also_beat_a_constant():
    column = BaselineCheck(metric="mean_absolute_error", column="id", confidence=0)
    checks = Checks(constant=True, baseline=column)

    (refusal,) = refusals_of(estimator("linear_model.Ridge"), price, checks, shift=2000)

    assert "worse than a constant" in refusal


@pytest.mark.parametrize(
    ("objective", "measure"),
    [
        ({"goal": "classify"}, "accuracy"),
        ({"goal": "score"}, "brier"),
        ({"goal": "classify", "costs": {"false_positive": 1, "false_negative": 9}}, "cost"),
    ],
)
def test_a_classifier_is_compared_with_a_constant_on_its_own_objective(objective, measure):
    tree, stated = estimator("tree.DecisionTreeClassifier"), StatedObjective(**objective)

    (refusal,) = refusals_of(tree, coin, Checks(constant=True), objective=stated)

    assert_message(refusal, "worse than a constant", measure)


@pytest.mark.parametrize(("is_weighted", "is_refused"), [(True, False), (False, True)])
def test_a_model_is_compared_with_a_constant_by_the_objectives_weight(is_weighted, is_refused):
    """The model is right on the half of the rows that matters, and far off on the other."""
    rows, held = (trips(600, seed).assign(**{TARGET: price}) for seed in (5, 9))
    is_off = np.arange(len(held)) % 2 == 0
    held["distance"] += 3000 * is_off
    held["size"] = np.where(is_off, 1, 1000) if is_weighted else np.where(is_off, 1000, np.nan)
    stated, checks = StatedObjective(goal="amount", weight="size"), Checks(constant=True)
    config = EvaluationConfig(
        target=TARGET, features=FEATURES.names, checks=checks, objective=stated
    )
    model = fitted(rows, estimator("linear_model.Ridge")).model

    assert bool(evaluate(model, examples(rows), examples(held), config).refusals) == is_refused


@pytest.mark.parametrize("more", [{}, {"goal": "detect"}, {"goal": "score", "capacity": 0.1}])
def test_a_classifier_that_is_wrong_on_the_heavy_rows_loses_to_a_constant(more):
    rows, held = (trips(600, seed) for seed in (5, 9))
    rows[TARGET], is_heavy = rows["hour"] > 17, held.index % 5 == 0
    held = held.assign(**{TARGET: (held["hour"] > 17) ^ is_heavy}, size=1 + 1000 * is_heavy)
    stated = StatedObjective(**{"goal": "classify", "weight": "size"} | more)
    checks = Checks(constant=True)
    config = EvaluationConfig(
        target=TARGET, features=FEATURES.names, checks=checks, objective=stated
    )
    model = fitted(rows, estimator("tree.DecisionTreeClassifier")).model

    (refusal,) = evaluate(model, examples(rows), examples(held), config).refusals

    assert "on its objective: weighted" in refusal


def test_missing_two_rare_rows_does_not_make_a_model_worse_than_a_constant():
    rows, held = (trips(600, seed) for seed in (5, 9))
    rows[TARGET] = rows["hour"] == rows["hour"].max()
    held[TARGET] = held.index.isin(held.index[held["hour"] < 12][:2])
    stated, checks = StatedObjective(goal="detect"), Checks(constant=True)
    config = EvaluationConfig(
        target=TARGET, features=FEATURES.names, checks=checks, objective=stated
    )
    model = fitted(rows, estimator("tree.DecisionTreeClassifier")).model

    assert evaluate(model, examples(rows), examples(held), config).refusals == ()


@pytest.mark.parametrize(("unusual", "is_refused"), [((119, 126), False), ((133, 140), True)])
def test_an_unusual_week_blocks_refits_only_while_it_is_the_newest(tmp_path, unusual, is_refused):
    x, noise = np.random.default_rng(0).normal(size=(2, 24 * 140))
    time, day = pd.date_range("2024-01-01", periods=len(x), freq="h"), np.arange(len(x)) // 24
    y = np.where((day >= unusual[0]) & (day < unusual[1]), -3, 1) * x + 0.3 * noise
    timed = {"time": "time", "refit": True, "split": {"method": "temporal", "holdout": 0.2}}
    rows = pd.DataFrame({"time": time, "x": x, "y": y})
    project = build_project(rows, "y", checks={"constant": True}, **timed)
    plan = parse_plan(build_arguments(project).plan)
    validate = partial(validate_history, str(tmp_path / "clean"), project, plan)

    with suppress(ComponentError):  # a rejected model cannot be packaged
        run_stages(project, rows, tmp_path, validate=validate)

    found = Evaluation.model_validate_json((tmp_path / "evaluation").read_text())
    assert "worse than a constant on its objective" in str(found.checks)
    assert bool(found.refusals) == is_refused
