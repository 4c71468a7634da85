"""A custom loss, from its declaration to tuning, the champion and the drafted policy."""

import numpy as np
import pandas as pd
import pytest
import sluice
import yaml
from sluice._helper import SHARED
from sluice.services.compare.loss_expression import write_expression
from sluice.services.installation.registry import open_workspace
from sluice.services.policy.default_policy import build_quality_gate
from sluice_core.loss import RowLoss
from support.matrix import tasks

SIZE, NOISE = np.random.default_rng(0).normal(size=(2, 3000)).round(4)
SALES = pd.DataFrame({"size": SIZE, "y": 20 + 3 * SIZE + NOISE})


@pytest.fixture
def client(tmp_path):
    yield sluice.Client(workspace=tmp_path / "workspace")
    SHARED.stop()


@pytest.mark.slow
def test_loss_decides_tuning_and_the_champion_comparison(client):
    name = "sklearn.linear_model.QuantileRegressor"
    estimator = {"class": "sklearn.linear_model.Ridge"}
    space = {"class": name, "parameters": {"alpha": [0.0], "quantile": [0.3, 0.9]}}
    tune = {"trials": 3, "folds": 2, "method": "grid", "estimators": [space]}
    given = {"target": "y", "name": "sales", "loss": lambda y, said: max(9 * (y - said), said - y)}

    run = client.train(SALES, config={"estimator": estimator, "tune": tune}, **given)
    open_workspace(run.model.workspace).set_registered_model_alias("sales", "champion", "1")

    assert run.metrics["custom_loss"] == pytest.approx(1.75, rel=0.15)
    with pytest.raises(sluice.TrainingError, match=r"loses at least .* in custom loss"):
        client.train(SALES, config={"estimator": estimator}, **given)


def test_drafted_gate_has_the_loss(tmp_path):
    package, _ = tasks.build_packages(tasks.ALERTS, tmp_path)

    gate = yaml.safe_load(f"{{{build_quality_gate(package).fields}}}")

    assert (gate["metric"], gate["loss"]) == ("CustomLoss", tasks.ALERTS.loss)


def test_acceptance_and_the_constant_use_the_loss(tmp_path):
    task, rule = tasks.ALERTS, {"metric": "custom_loss", "maximum": 0.5}
    project = task.build_project(acceptance=[rule])

    found = tasks.evaluate_model(project, task.build_model("old"), task.draw(1), tmp_path)

    assert not found.acceptance[0].passed
    assert found.baseline.answer == "always 'yes'"
    assert found.baseline.metrics["custom_loss"] == pytest.approx(0.5, abs=0.03)


@pytest.mark.parametrize(
    ("loss", "problem"), [(abs, "must be text"), ("prediction == label", "highest for perfect")]
)
def test_project_refuses_an_unusable_loss(loss, problem):
    with pytest.raises(ValueError, match=problem):
        tasks.STOCK.build_project(objective={"goal": "amount", "loss": loss})


def compute_shortage(y_pred, y_true):
    gap = y_true - y_pred
    if gap > 0:
        return np.float64(3) * gap
    return min(-gap, 2) if 0 < y_true < 30 else 0


@pytest.mark.parametrize(
    "loss",
    [
        lambda label, prediction: abs(prediction - label) > 0.1 * label,
        lambda y, p: np.where((p > y) & ~(y < 20), 2 ** (p - y), np.square(y - p) / 3),
        lambda y, p: np.clip(np.abs(np.log1p(p) - np.log1p(y)), 0, 0.1) + (y > p).astype(float),
        compute_shortage,
    ],
)
def test_function_becomes_an_expression_with_the_same_values(loss):
    labels, predictions = SALES["y"].to_numpy(), 20 + 4 * SIZE
    pairs = zip(labels, predictions, strict=True)
    expected = [loss(*(one[::-1] if loss is compute_shortage else one)) for one in pairs]

    found = RowLoss(write_expression(loss)).compute(labels, predictions, np.nan)

    np.testing.assert_allclose(found, np.array(expected, dtype=float))


def test_expression_names_classes_and_the_probability():
    written = write_expression(lambda label, proba: (proba - (label == "it's")) ** 2)

    assert written == """(probability - (label == "it's")) ** 2"""


@pytest.mark.parametrize(
    "loss",
    [
        lambda y, p: {"fraud": 20}.get(y, 1) * (y != p),
        lambda y, p: np.mean(abs(y - p)),
        lambda y, p: abs(y - p).astype(int),
        lambda y, p: abs(y - p) * np.random.default_rng().random(),
        lambda y, p: next(n for n in range(100) if y - n < p),
    ],
)
def test_function_without_an_equal_expression_is_refused(loss):
    with pytest.raises(sluice.InvalidInputError, match="cannot be written as an expression"):
        write_expression(loss)
