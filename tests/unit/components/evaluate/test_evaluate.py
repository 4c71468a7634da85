"""The whole evaluation stage, with two and three classes."""

import re
from pathlib import Path

import pandas as pd
import pytest
from sluice_components.dataset import write_frame
from sluice_components.errors import LeakageError, ModelError, SourceError
from sluice_components.evaluate.report import html_report, markdown_verdict
from sluice_components.evaluate.show import show_metrics, show_plots
from sluice_components.evaluate.stage import EvaluationConfig, evaluate, evaluate_plain
from sluice_components.evaluation_report import ChampionResult, Evaluation
from sluice_components.project.checks import Acceptance
from sluice_components.project.config import as_parameter
from sluice_components.project.features import Features
from sluice_components.project.metrics import Metric
from sluice_components.train.stage import train_plain
from support.data.training_projects import wine_rows
from support.data.training_rows import (
    FEATURES,
    TARGET,
    estimator,
    examples,
    fitted,
    refusing,
    trips,
)
from support.messages import assert_message, raises

CONFIG = EvaluationConfig(
    target=TARGET,
    features=FEATURES.names,
    acceptance=(Acceptance(metric=Metric.ROC_AUC, minimum=0.6),),
    slices=("carrier",),
    protected=("carrier",),
    seed=7,
)
TRAIN, HOLDOUT = trips(600), trips(400, seed=9)


def evaluation(model=None, config: EvaluationConfig = CONFIG, holdout: pd.DataFrame = HOLDOUT):
    """Evaluate a model on the hold-out."""
    model = model or fitted(TRAIN).model
    return evaluate(model, examples(TRAIN), examples(holdout), config)


def wines() -> tuple[object, pd.DataFrame, EvaluationConfig]:
    """Return a model of three growers, its hold-out and the evaluation configuration."""
    rows = wine_rows().sample(frac=1, random_state=3).astype({"grower": object})
    features = Features(numeric=tuple(name for name in rows.columns if name != "grower"))
    train, holdout = rows.iloc[:120], rows.iloc[120:]
    model = fitted(train, features=features, target="grower").model
    return model, holdout, EvaluationConfig(target="grower", features=features.names, seed=7)


def test_an_evaluation_survives_being_written_and_read():
    found = evaluation()
    assert Evaluation.model_validate_json(found.model_dump_json()) == found


@pytest.mark.slow
def test_equal_arguments_give_equal_findings():
    assert evaluation() == evaluation()


def test_a_model_that_meets_its_rules_is_accepted():
    found = evaluation()
    assert found.accepted
    assert found.refusals == ()
    assert found.champion.standing is ChampionResult.NOT_ASKED


def test_a_model_that_fails_a_rule_is_not_accepted_and_the_rule_is_reported():
    strict = (Acceptance(metric=Metric.BRIER, maximum=0.01),)
    found = evaluation(
        config=EvaluationConfig(target=TARGET, features=FEATURES.names, acceptance=strict)
    )
    assert not found.accepted
    assert_message(found.refusals[0], "brier <= 0.01", mask=[r"0\.(?!01\b)\d+"])


def test_three_classes_are_evaluated_like_two():
    model, holdout, config = wines()
    found = evaluate(model, examples(holdout), examples(holdout), config)
    assert found.classes == ("alba", "bruno", "carlo")
    assert len(found.confusion) == len(found.roc) == 3
    assert found.metrics["roc_auc"] > 0.95


def test_a_class_unseen_in_training_counts_as_wrong():
    model, holdout, config = wines()
    strange = holdout.assign(grower="dora")
    found = evaluate(model, examples(holdout), examples(strange), config)
    assert found.classes[-1] == "dora"
    assert found.metrics["accuracy"] == 0


def test_a_model_without_probabilities_has_no_brier_score_and_fails_a_rule_on_it():
    model = fitted(TRAIN, estimator("svm.LinearSVC")).model
    rule = (Acceptance(metric=Metric.BRIER, maximum=0.5),)
    config = EvaluationConfig(target=TARGET, features=FEATURES.names, acceptance=rule)
    found = evaluation(model, config)
    assert "brier" not in found.metrics
    assert found.metrics["roc_auc"] > 0.6
    assert_message(found.refusals[0], "brier")


def test_a_missing_column_is_reported():
    with raises(SourceError, "UnknownColumn", "'hour'"):
        evaluation(holdout=HOLDOUT.drop(columns="hour"))


def test_an_empty_holdout_is_refused():
    with raises(SourceError, "NoRows"):
        evaluation(holdout=HOLDOUT.iloc[:0])


def test_a_category_that_the_model_refuses_is_reported_with_a_remedy():
    model = fitted(TRAIN, features=refusing()).model
    with raises(ModelError, "PredictionFailed", "ZZ", "features.unseen: ignore"):
        evaluation(model, holdout=HOLDOUT.assign(carrier="ZZ"))


@pytest.mark.slow
def test_the_report_is_self_contained():
    page = html_report(evaluation(), "late & later")
    assert "<title>late &amp; later · Sluice</title>" in page
    assert page.count("<figure") == 7
    assert page == html_report(evaluation(), "late & later")
    assert not re.search(r"(?:src|href)=[\"']https?:", page)
    assert "<script" not in page


@pytest.mark.slow
def test_the_report_escapes_markup_in_class_names():
    rows = TRAIN.assign(**{TARGET: TRAIN[TARGET].map({0: "<on time>", 1: "late"})})
    model = fitted(rows).model
    held = HOLDOUT.assign(**{TARGET: HOLDOUT[TARGET].map({0: "<on time>", 1: "late"})})
    page = html_report(evaluation(model, holdout=held), "title")
    assert "<on time>" not in page
    assert "&lt;on time&gt;" in page


def test_the_verdict_lists_every_rule():
    found = evaluation()
    lines = markdown_verdict(found).splitlines()
    assert found.accepted
    assert_message(lines[0])
    (rule,) = (line for line in lines if "roc_auc >= 0.6" in line)
    assert_message(rule, mask=[r"0\.\d{4}\b"])


def test_metrics_confusion_matrix_and_roc_curve_are_logged_to_kubeflow():
    found, sink = evaluation(), Sink()
    show_metrics(found, sink)
    show_plots(found, sink)
    assert sink.scalars.keys() == found.metrics.keys()
    assert sum(map(sum, sink.matrix)) == len(HOLDOUT)
    assert len(sink.curve) == 3


def test_the_stage_writes_findings_report_and_verdict(tmp_path):
    found = run(tmp_path, TRAIN, HOLDOUT)
    written = Evaluation.model_validate_json((tmp_path / "evaluation").read_bytes())
    assert written == found
    assert "<figure" in (tmp_path / "report").read_text()
    assert found.accepted
    assert (tmp_path / "verdict").read_text() == markdown_verdict(found)


def test_rows_that_were_trained_on_are_refused(tmp_path):
    leaky = pd.concat([HOLDOUT, TRAIN.iloc[[3]]])
    with raises(LeakageError, "HoldoutOverlap", 1, 401):
        run(tmp_path, TRAIN, leaky)


def test_a_training_table_with_another_digest_is_refused(tmp_path):
    with raises(LeakageError, "TrainingDataMismatch", "sha256:0000", mask=[r"sha256:[0-9a-f]+"]):
        run(tmp_path, TRAIN, HOLDOUT, trained_on="sha256:" + "0" * 64)


class Sink:
    """A test double with the logging methods of Kubeflow's artifacts."""

    def __init__(self) -> None:
        self.scalars: dict[str, float] = {}
        self.matrix: list[list[int]] = []
        self.curve: tuple[list[float], ...] = ()

    def log_metric(self, metric: str, value: float) -> None:
        self.scalars[metric] = value

    def log_confusion_matrix(self, categories: list[str], matrix: list[list[int]]) -> None:
        assert len(categories) == len(matrix)
        self.matrix = matrix

    def log_roc_curve(self, fpr: list[float], tpr: list[float], threshold: list[float]) -> None:
        self.curve = (fpr, tpr, threshold)


def run(folder: Path, train: pd.DataFrame, holdout: pd.DataFrame, trained_on: str = ""):
    """Train and evaluate from files, as the pipeline does."""
    write_frame(train, folder / "train")
    write_frame(holdout, folder / "holdout")
    plan = {
        "features": as_parameter(FEATURES),
        "target": TARGET,
        "estimator": as_parameter(estimator()),
        "seed": 7,
    }
    facts = train_plain(str(folder / "train"), plan, str(folder / "model"))
    names = ("model", "train", "holdout", "evaluation", "report", "verdict")
    demands = {
        "target": TARGET,
        "features": list(FEATURES.names),
        "acceptance": [{"metric": "roc_auc", "minimum": 0.6}],
    }
    paths = {name: str(folder / name) for name in names}
    return evaluate_plain(paths, demands, trained_on or facts["training_digest"], "", "Trips")
