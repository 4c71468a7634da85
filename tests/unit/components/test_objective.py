"""The objective of a project, from its draft to the package and the champion comparison."""

from functools import partial
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from scipy.special import expit, logit
from sklearn.tree import DecisionTreeClassifier
from sluice_components.draft.infer import infer_project
from sluice_components.errors import AcceptanceError, ProjectError, TargetError
from sluice_components.project.load import load_project
from sluice_components.project.source import Source
from sluice_components.register.checks import read_evaluation, require_accepted
from sluice_components.train.threshold import ThresholdPlan, choose_threshold, tune_threshold
from sluice_package.model_loader import load_model
from sluice_package.objective import (
    Costs,
    Goal,
    Objective,
    read_objective,
)
from sluice_package.reference import Reference
from support.messages import raises
from support.models.stages import build_project, run_stages


def draw(rows=4000, seed=0):
    """About 4% are `fraud`, which is the first class in sorted order."""
    random = np.random.default_rng(seed)
    x = random.normal(size=rows)
    is_fraud = random.random(rows) < expit(1.1 * x.clip(max=2) - 3.7)
    return pd.DataFrame({"x": x, "y": np.where(is_fraud, "fraud", "ok")})


ROWS = draw()
AUTO = {"column": "y", "threshold": "auto"}
WEAK = {"class": "sklearn.linear_model.LogisticRegression", "parameters": {"C": 0.01}}
SVM = {"class": "sklearn.svm.LinearSVC"}


def train(folder, rows=ROWS, old=None, **sections):
    project = build_project(rows, "y")
    project = project.model_validate(project.model_dump(by_alias=True) | sections)
    return run_stages(project, rows, folder, old)


def refusals(package):
    return "; ".join(read_evaluation(package).refusals)


def load(folder, text):
    (folder / "sluice.yaml").write_text(text)
    return load_project(folder / "sluice.yaml")


def infer(package):
    """Return the objective of a package from a release that stored none."""
    parts = {one: getattr(package, one) for one in ("contract", "profile", "metrics", "lineage")}
    return read_objective(SimpleNamespace(manifest=SimpleNamespace(files=()), **parts))


def draft(folder, rows):
    rows.to_csv(folder / "rows.csv", index=False)
    return infer_project("rows", Source(path="rows.csv"), folder, "y").text


@pytest.fixture(scope="module")
def detector(tmp_path_factory):
    return train(tmp_path_factory.mktemp("detector"), target=AUTO, refit=True)


@pytest.mark.parametrize(
    ("rare", "usual", "positive"),
    [("fraud", "ok", "fraud"), ("No", "Yes", "0"), (True, False, "1"), (1.0, 0.0, "1")],
)
def test_a_draft_detects_a_rare_class_by_its_name_in_training(tmp_path, rare, usual, positive):
    text = draft(tmp_path, ROWS.assign(y=ROWS.y.map({"fraud": rare, "ok": usual})))

    project = load(tmp_path, text)

    assert "objective: {goal: detect}" in text
    assert (project.target.positive, project.target.threshold) == (positive, "auto")


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("detect, costs: {false_positive: 0, false_negative: 1}", "above 0, but it is 0"),
        ("detect, costs: {false_positive: 1, false_negative: -2}", "above 0, but it is -2"),
        ("amount", "does not fit a classification"),
    ],
)
def test_an_invalid_objective_is_explained(tmp_path, keys, message):
    text = draft(tmp_path, ROWS).replace("goal: detect", f"goal: {keys}")

    with pytest.raises(ProjectError, match=message):
        load(tmp_path, text)


@pytest.mark.parametrize(
    ("rare", "usual", "share", "threshold", "detected"),
    [
        ("defect", "fine", 0.2, 0.3, None),
        ("defect", "fine", 0.2, None, None),
        ("defect", "fine", 0.45, "auto", None),
        (0, 1, 0.2, None, None),
        ("defect", "fine", 0.2, "auto", "defect"),
        ("worn", "fine", 0.2, 0.3, "worn"),
        (1, 0, 0.45, None, "1"),
    ],
)
def test_detect_needs_a_positive_class_unless_it_is_evident(
    tmp_path, rare, usual, share, threshold, detected
):
    x = np.random.default_rng(1).random(400)
    rows = pd.DataFrame({"x": x, "y": np.where(x < np.quantile(x, share), rare, usual)})
    target = {"column": "y", "threshold": threshold}
    run = partial(train, tmp_path, rows, objective={"goal": "detect"})

    if detected is None:
        with pytest.raises(TargetError, match=r"set `target\.positive`"):
            run(target=target)
        target["positive"] = detected = str(rare)
    assert read_objective(run(target=target)).positive == detected


@pytest.mark.slow
def test_the_final_model_flags_as_many_new_rows_as_were_positive(detector):
    scores = load_model(detector).predict_proba(draw(50_000, seed=1)[["x"]])[:, 0]

    flagged = (scores >= detector.contract.threshold).mean()

    assert flagged == pytest.approx((ROWS.y == "fraud").mean(), rel=0.15)
    assert not refusals(detector)
    assert "accuracy" not in " ".join(read_evaluation(detector).warnings)


def test_the_package_its_card_and_its_report_name_the_objective(detector):
    expected = Objective(goal=Goal.DETECT, positive="fraud", has_probabilities=True)
    report = detector.folder.with_name("report").read_text()

    assert Reference.from_package(detector).objective == expected
    assert "objective is to detect" in detector.card
    assert f"{detector.contract.threshold} or more" in detector.card
    assert "objective is to detect" in report
    assert "Precision and recall of class fraud" in report
    assert not {"objective", "thresholds"} & detector.metrics.keys()


def test_an_older_package_gets_the_same_objective_by_inference(detector):

    assert infer(detector) == read_objective(detector)


@pytest.mark.parametrize("threshold", [None, 0.9])
def test_a_common_positive_class_is_not_detected(tmp_path, threshold):
    model = train(tmp_path, target={"column": "y", "positive": "ok", "threshold": threshold})

    assert (read_objective(model).goal, infer(model).goal) == (Goal.CLASSIFY,) * 2


@pytest.mark.parametrize("shift", [0, 3], ids=["calibrated", "class weights"])
def test_costs_give_the_threshold_at_which_both_errors_cost_the_same(shift):
    random = np.random.default_rng(0)
    odds = random.normal(-4, 1.5, 50_000)
    costs = Costs(false_positive=1, false_negative=19)

    found = choose_threshold(expit(odds + shift), random.random(len(odds)) < expit(odds), costs)

    assert expit(logit(found) - shift) == pytest.approx(0.05, rel=0.1)


@pytest.mark.parametrize("folds", [{"by": ["day"]}, {"time": "day"}])
def test_threshold_folds_keep_groups_and_periods_whole(folds):
    rows = ROWS.assign(day=pd.to_datetime(ROWS.index // 100, unit="D"))
    sizes = []

    def fit(part):
        sizes.extend(part.day.value_counts())
        return DecisionTreeClassifier(max_depth=1).fit(part[["x"]], part.y)

    model = fit(rows)
    rule = tune_threshold(
        model, rows, fit, ThresholdPlan(target="y", features=("x",), **folds)
    ).rule

    assert sizes == [100] * 40 * 5
    assert rule is not None
    assert 0 < (model.predict_proba(rows[["x"]])[:, 0] >= rule.threshold).mean() < 0.5


def test_five_positives_are_too_few_for_a_threshold(tmp_path):
    rows = pd.concat([ROWS[ROWS.y == "ok"][:300], ROWS[ROWS.y == "fraud"][:5]])

    with raises(TargetError, "TooFewPositives", "only 4 rows of the class 'fraud'"):
        train(tmp_path, rows, target=AUTO, split={"method": "stratified", "holdout": 0.2})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sections", "reason"),
    [
        ({"estimator": WEAK}, "never predicts the class 'fraud'"),
        ({"estimator": SVM, "target": AUTO}, "has no probabilities"),
        ({"estimator": SVM, "objective": {"goal": "score"}}, "requires probabilities"),
    ],
)
def test_a_model_that_cannot_serve_its_objective_is_rejected(tmp_path, sections, reason):
    assert reason in refusals(train(tmp_path, **sections))


@pytest.mark.slow
@pytest.mark.parametrize(
    "sections", [{"checks": {"detection": False}}, {"target": AUTO | {"threshold": 0.5}}]
)
def test_a_first_model_that_finds_nothing_on_purpose_gets_a_warning(tmp_path, sections):
    found = read_evaluation(train(tmp_path, estimator=WEAK, **sections))

    assert found.accepted
    assert "never predicts" in found.warnings[-1]


RANKING = {"metric": "roc_auc", "margin": 0.01, "reject": "worse"}


def test_a_candidate_cannot_hide_lost_recall_behind_another_objective(tmp_path, detector):
    sections = {"estimator": WEAK, "objective": {"goal": "classify"}, "champion": RANKING}

    new = train(tmp_path, draw(8000, seed=2), detector, **sections)

    assert "recall of the class 'fraud' is 0% instead of" in refusals(new)


def test_more_recall_for_more_false_alarms_is_only_reported(tmp_path, detector):
    objective = {"goal": "detect", "costs": {"false_positive": 1, "false_negative": 30}}

    new = train(tmp_path, ROWS, detector, target=AUTO, objective=objective, champion=RANKING)

    assert not refusals(new)
    assert "the candidate flags" in read_evaluation(new).warnings[-1]
    assert read_evaluation(new).champion.verdict == "TradeOff"
    assert read_objective(new).is_declared


@pytest.mark.slow
def test_a_forecast_that_halves_the_total_is_rejected(tmp_path):
    rows = ROWS.assign(y=np.random.default_rng(3).gamma(0.5, 10 + ROWS.x))
    median = {"class": "sklearn.svm.LinearSVR"}
    rule = {"metric": "mean_absolute_error"}

    new = train(tmp_path / "b", rows, train(tmp_path / "a", rows), estimator=median, champion=rule)

    assert "of the true total" in refusals(new)
    inferred = infer(new)
    assert inferred.loss == read_objective(new).loss == "absolute"
    assert inferred.error_cap == pytest.approx(read_objective(new).error_cap, rel=0.4)


@pytest.mark.slow
@pytest.mark.parametrize(("value", "key"), [(1e9, "maximum"), (-1e9, "minimum")])
def test_a_rejection_names_an_outlier_in_the_target(tmp_path, value, key):
    rows = ROWS.assign(y=ROWS.x.mask(ROWS.index == 7, value))
    package = train(tmp_path, rows, acceptance=[{"metric": "r2", "minimum": 0.05}])

    with pytest.raises(AcceptanceError, match=f"is an outlier .* `{key}`"):
        require_accepted(read_evaluation(package), None)


@pytest.mark.slow
def test_a_class_that_the_new_data_lacks_is_noticed(tmp_path):
    rows = ROWS.assign(y=np.select([ROWS.x > 2, ROWS.x > 0], ["peak", "high"], "low"))
    old, rule = train(tmp_path / "a", rows), {"metric": "accuracy", "margin": 0.05}

    new = train(tmp_path / "b", rows[rows.y != "peak"], old, champion=rule)

    assert "cannot predict the champion's class 'peak'" in refusals(new)
