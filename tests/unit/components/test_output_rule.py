"""Target limits, the threshold and class probabilities are the same on every prediction path."""

import numpy as np
import pandas as pd
import pytest
from sklearn.dummy import DummyClassifier
from sklearn.metrics import mean_absolute_error, precision_score, recall_score
from sklearn.svm import LinearSVC
from sluice_components.compile.stage import find_differences
from sluice_components.errors import ModelError, TargetError
from sluice_components.export.bundle import Model
from sluice_components.export.edge import export_edge
from sluice_components.holdout_predictions import predict_holdout
from sluice_components.predict.errors import OutputError
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.stage import predict
from sluice_components.project.source import Source
from sluice_components.project.target import Target
from sluice_components.split.target import require_positive_class
from sluice_package.contract import Contract
from sluice_package.model_loader import load_model
from sluice_package.portable.output_rule import OutputRule
from sluice_package.portable.session import Outputs, SessionError
from sluice_package.predictor import Predictor, load_predictor
from sluice_pipelines.verification import make_again
from support.messages import raises
from support.models.stages import build_project, list_problems, run_stages

RANDOM = np.random.default_rng(3)
USAGE = RANDOM.normal(0, 1, 400).round(3)
NOISY = USAGE + RANDOM.normal(0, 0.7, 400)
SCORES = pd.DataFrame({"usage": USAGE, "score": np.clip(5 + 6 * NOISY, 0, 10).round(2)})
CHURN = pd.DataFrame({"usage": USAGE, "outcome": np.where(NOISY < -0.7, "leaves", "stays")})
GRID = pd.DataFrame({"usage": np.linspace(-4, 4, 81).round(1)})


@pytest.fixture(scope="module")
def scores(tmp_path_factory):
    limited = {"name": "score", "type": "float", "minimum": 0, "maximum": 10}
    project = build_project(SCORES, "score", schema=[{"name": "usage", "type": "float"}, limited])
    return run_stages(project, SCORES, tmp_path_factory.mktemp("scores"))


@pytest.fixture(scope="module")
def churn(tmp_path_factory):
    target = {"column": "outcome", "positive": "leaves", "threshold": 0.2}
    project = build_project(CHURN, "outcome", target=target)
    return run_stages(project, CHURN, tmp_path_factory.mktemp("churn"))


def predict_grid(path, package, folder, **options):
    if path == "edge":
        bundle = Model(export_edge(package, folder / "edge").folder)
        return pd.DataFrame(bundle.predict(GRID, **options))
    if path == "batch":
        GRID.to_csv(folder / "grid.csv", index=False)
        job = BatchJob(
            model=ModelChoice(uri=str(package.folder)),
            source=Source(path=str(folder / "grid.csv")),
            target=str(folder / "out.csv"),
            **options,
        )
        predict(job, Locations())
        return pd.read_csv(folder / "out.csv")
    predictor = load_predictor(package, compiled=path == "onnx")
    assert predictor.engine == path
    found = predictor.predict_columns({"usage": GRID["usage"].to_numpy()})
    table = pd.DataFrame(found.probabilities, columns=list(found.classes))
    outputs = {"confidence": found.confidences, "lower": found.lower, "upper": found.upper}
    return table.add_prefix("probability_").assign(prediction=found.predictions, **outputs)


@pytest.mark.parametrize("path", ["original", "onnx", "batch", "edge"])
def test_predictions_and_intervals_stay_within_the_limits(scores, tmp_path, path):
    raw, margin = load_model(scores).predict(GRID), scores.contract.interval.margin
    assert raw.min() < 0
    assert raw.max() > 10
    found = predict_grid(path, scores, tmp_path)
    assert list(found["prediction"]) == pytest.approx(raw.clip(0, 10))
    assert list(found["lower"]) == pytest.approx((raw.clip(0, 10) - margin).clip(0))
    assert list(found["upper"]) == pytest.approx((raw.clip(0, 10) + margin).clip(max=10))


@pytest.mark.parametrize("path", ["original", "onnx", "batch", "edge"])
def test_the_threshold_decides_and_each_class_has_a_probability(churn, tmp_path, path):
    leaves = load_model(churn).predict_proba(GRID)[:, 0]
    assert ((leaves > 0.2) & (leaves < 0.5)).any()
    found = predict_grid(path, churn, tmp_path, probabilities=True)
    assert list(found["probability_leaves"]) == pytest.approx(leaves)
    assert list(found["probability_stays"]) == pytest.approx(1 - leaves)
    assert list(found["prediction"]) == list(np.where(leaves >= 0.2, "leaves", "stays"))
    assert list(found["confidence"]) == pytest.approx(np.where(leaves >= 0.2, leaves, 1 - leaves))


@pytest.mark.parametrize("path", ["batch", "edge"])
def test_probabilities_are_added_only_on_request(churn, tmp_path, path):
    assert predict_grid(path, churn, tmp_path).filter(like="probability").columns.empty


@pytest.mark.parametrize(("path", "error"), [("batch", OutputError), ("edge", SessionError)])
def test_a_regression_has_no_probabilities(scores, tmp_path, path, error):
    with raises(error, "NoProbabilities"):
        predict_grid(path, scores, tmp_path, probabilities=True)


def test_regression_metrics_describe_the_clipped_predictions(scores):
    held = pd.read_parquet(scores.folder.parent / "holdout")
    served = load_model(scores).predict(held[["usage"]]).clip(0, 10)
    error = mean_absolute_error(held["score"], served)
    assert scores.metrics["metrics"]["mean_absolute_error"] == pytest.approx(error)
    assert scores.metrics["performance"]["loss"] == pytest.approx(error)


def test_class_metrics_refer_to_the_positive_class_at_the_threshold(churn):
    held = pd.read_parquet(churn.folder.parent / "holdout")
    pair = (
        held["outcome"] == "leaves",
        load_model(churn).predict_proba(held[["usage"]])[:, 0] >= 0.2,
    )
    assert churn.metrics["metrics"]["recall"] == pytest.approx(recall_score(*pair))
    assert churn.metrics["metrics"]["precision"] == pytest.approx(precision_score(*pair))
    assert churn.profile.answers.prediction.categories["leaves"] == pair[1].sum()
    assert "0.2 or more" in churn.card


def test_an_older_contract_is_not_clipped(scores):
    older = scores.contract.model_dump(exclude={"minimum", "maximum"})
    model, contract = load_model(scores), Contract.model_validate(older)
    assert contract.model_dump() == older
    assert Predictor(model, contract).predict(GRID).predictions == list(model.predict(GRID))


@pytest.mark.integration
def test_a_model_with_limits_can_be_verified(scores):
    assert make_again(scores, base=scores.folder.parent).differences == ()


def test_limits_do_not_hide_a_non_finite_prediction():
    clipped = OutputRule(minimum=0, maximum=1).clip(np.array([-np.inf, np.nan, np.inf, 2]))
    assert list(np.isfinite(clipped)) == [False, False, False, True]


def test_a_compiled_model_on_the_other_side_of_the_threshold_differs(churn):
    model = DummyClassifier().fit(GRID[:5], ["leaves", *["stays"] * 4])
    close = np.array([[0.2 - 1e-9, 0.8 + 1e-9]])
    found = Outputs(prediction=np.array([1]), refused=np.array([False]), probabilities=close)
    columns = {"usage": np.zeros(1)}
    assert find_differences(model, columns, found, None, churn.contract) == [np.inf]


@pytest.mark.parametrize(("stated", "text"), [(True, "1"), (0, "0"), ("no", "no")])
def test_the_positive_class_is_read_as_its_canonical_text(stated, text):
    assert Target(column="outcome", positive=stated).positive == text


@pytest.mark.parametrize(
    ("classes", "code"),
    [(["a", "b"], "InvalidPositiveClass"), (["a", "b", "c"], "RequiresTwoClasses")],
)
def test_the_positive_class_must_be_one_of_two(classes, code):
    with raises(TargetError, code, "a, b"):
        require_positive_class(pd.DataFrame({"y": classes}), Target(column="y", positive="c"))


def test_a_regression_takes_no_threshold(tmp_path):
    project = build_project(SCORES, "score", target={"column": "score", "threshold": 0.3})
    (problem,) = list_problems(project, tmp_path)
    assert (problem.path, problem.code) == (("target", "threshold"), "RequiresTwoClasses")


def test_a_threshold_requires_probabilities():
    inputs, truth = CHURN[["usage"]], CHURN["outcome"].to_numpy()
    model = LinearSVC().fit(inputs, truth)
    with raises(ModelError, "NoProbabilities", "LinearSVC"):
        predict_holdout(model, inputs, truth, ("leaves", "stays"), OutputRule(threshold=0.3))
