"""A user's own loss: the expression language, `compare` and gates."""

import math
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
import sluice
from sklearn import metrics
from sluice.errors import InvalidInputError
from sluice_core.errors import SpecError
from sluice_core.loss import RowLoss
from sluice_core.types import Verdict
from support.rollout.pairs import AMOUNT, CLASSIFY, HOUR, Rollout, binary, build_pairs, delay

MISS = "abs(prediction - label) > 0.1 * label"
RNG = np.random.default_rng(3)
PRICE = RNG.lognormal(4, 0.5, 6000)
OLD, BETTER, WORSE = (PRICE * RNG.normal(1, one, len(PRICE)) for one in (0.1, 0.07, 0.13))
SPIKY = PRICE * RNG.normal(1, np.where(RNG.random(len(PRICE)) < 0.1, 0.5, 0.03))
"""It is within 10% more often than `OLD`, but has a larger squared error."""
GRADE = RNG.integers(5, size=4000)
NEAR, FAR = (np.where(RNG.random(4000) < 0.2, abs(GRADE - one), GRADE) for one in (1, 4))


def gate(loss=MISS, **more):
    return {"metric": "CustomLoss", "loss": loss, **more}


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        (MISS, [0, 1, 1]),
        ("3 * max(label - prediction, 0) + max(prediction - label, 0)", [1, 30, 2]),
        ("label != 0 and abs(prediction / label - 1) > 0.1", [0, 1, 0]),
        ("abs(prediction - label) / label if label else 7", [0.01, 0.5, 7]),
        ("not 0.9 * label <= prediction <= 1.1 * label", [0, 1, 1]),
        ("(prediction > label) + (prediction != label)", [2, 1, 2]),
        ("log(prediction - label) > 5", [0, math.nan, 0]),
        ("prediction - label + 9 ** 9 ** 9 ** 9", [math.inf] * 3),
    ],
)
def test_expression_is_computed_for_each_row(expression, expected):
    found = RowLoss(expression).compute(np.array([100.0, 20, 0]), np.array([101.0, 10, 2]), np.nan)

    np.testing.assert_allclose(found, expected)


@pytest.mark.parametrize(
    ("expression", "problem"),
    [
        ("open('labels.csv').read() == label != prediction", "not supported"),
        ("label.size + prediction", "not supported"),
        ("abs(prediction - label) + max", "not supported"),
        ("prediction - label + b'x'", "not supported"),
        ("prediction - label[0]", "not supported"),
        ("abs(label, prediction)", "not supported"),
        ("[label for _ in prediction]", "not supported"),
        ("price - prediction - label", "not supported"),
        (f"prediction - label + {10**400}", "not supported"),
        ("label = prediction", "not a valid expression"),
        ("label + " * 100 + "prediction", "more than 500 characters"),
        ("-" * 450 + "label - prediction", "too many operations"),
        ("abs(label)", "must use label, and prediction"),
        ("prediction == label", "highest for perfect predictions"),
        ("abs(prediction - label) <= 0.1 * label", "highest for perfect predictions"),
        ("abs(prediction - label) / label < 0.1", "highest for perfect predictions"),
    ],
    ids=lambda one: one[:30],
)
def test_unusable_expression_is_refused(expression, problem):
    with pytest.raises(SpecError, match=problem):
        RowLoss(expression).check()


@pytest.mark.parametrize(
    "loss",
    [
        MISS,
        lambda label, prediction: np.abs(prediction - label) > 0.1 * label,
        lambda label, prediction: 1 if math.fabs(prediction - label) > 0.1 * label else 0,
        lambda label, prediction: (prediction - label).abs().gt(0.1 * label),
        lambda y_pred, y_true: abs(y_pred - y_true) > 0.1 * y_true,
    ],
    ids=["expression", "arrays", "scalars", "pandas", "prediction first"],
)
def test_compare_judges_by_the_loss_instead_of_the_squared_error(loss):
    found = sluice.compare(PRICE, OLD, SPIKY, loss=loss)

    assert (found.verdict, sluice.compare(PRICE, OLD, SPIKY).verdict) == ("Safe", "Harm")
    assert found.gates[0].figures[0].stable == pytest.approx(np.mean(abs(OLD / PRICE - 1) > 0.1))
    assert sluice.compare(PRICE, SPIKY, OLD, loss=loss).verdict == "Harm"


def test_model_that_rarely_loses_needs_no_more_labels():
    rarely = np.where(np.arange(len(PRICE)) < 3, 2, 1.01) * PRICE

    assert sluice.compare(PRICE, OLD, rarely, loss=MISS).verdict == "Safe"
    assert sluice.compare(PRICE, rarely, OLD, loss=MISS).verdict == "Harm"


@pytest.mark.parametrize(
    ("names", "loss"),
    [
        (range(5), "abs(label - prediction)"),
        (range(5), lambda label, prediction: [0, 1, 2, 3, 4][abs(label - prediction)]),
        ("abcde", lambda label, prediction: abs(ord(label) - ord(prediction))),
        ("01234", lambda label, prediction: abs("01234".index(label) - int(prediction))),
    ],
)
def test_classes_reach_the_loss_as_they_were_passed(names, loss):
    found = sluice.compare(*np.array(list(names))[[GRADE, NEAR, FAR]], loss=loss)

    assert found.verdict == "Harm"
    assert found.metrics["custom_loss"]["candidate"] == pytest.approx(abs(GRADE - FAR).mean())


@pytest.mark.parametrize("loss", ["(probability - label) ** 2", lambda y, p: (p - y) ** 2])
def test_probabilities_reach_the_loss_as_they_were_passed(loss):
    scores = np.random.default_rng(0).beta(9, 0.5, 4000)
    labels = np.random.default_rng(1).random(4000) < scores

    found = sluice.compare(labels.astype(int), scores, scores**2, loss=loss)

    assert found.gates[0].figures[0].stable == pytest.approx(np.mean((scores - labels) ** 2))
    with pytest.raises(InvalidInputError, match="write `probability`"):
        sluice.compare(labels.astype(int), scores, scores**2, loss="abs(prediction - label)")


def test_misspelled_class_is_refused():
    names = np.array(list("abcde"))[[GRADE, NEAR, FAR]]

    with pytest.raises(InvalidInputError, match="names 'A', which is not a class"):
        sluice.compare(*names, loss="(label != prediction) * where(label == 'A', 9, 1)")


def test_segments_and_days_are_judged():
    is_small = np.arange(len(PRICE)) % 10 == 0
    new = np.where(is_small, 1.5 * PRICE, PRICE * 1.01)
    days = pd.Timestamp("2026-01-01") + pd.to_timedelta(np.arange(len(PRICE)) % 2, "D")

    assert sluice.compare(PRICE, OLD, new, loss=MISS).verdict == "Safe"
    assert sluice.compare(PRICE, OLD, new, loss=MISS, segments={"s": is_small}).verdict == "Harm"
    assert "more days" in sluice.compare(PRICE, OLD, new, loss=MISS, time=days).need


@pytest.mark.parametrize(
    ("loss", "problem"),
    [
        (lambda y, p: np.log(y - p) ** 2, "not a finite number"),
        (lambda y, p: abs(y - p) / (y > 30), "it is inf"),
        (lambda y, p: y - p, "negative"),
        (lambda y, p: math.sqrt(y - p), "fails for the label .* ValueError"),
        (lambda y, p: None, "fails for the label"),
        (lambda y, p: abs(y - p) * RNG.random(), "random"),
        (lambda y, p: abs(y - p) / np.mean(y), "depends on other rows"),
        (lambda y, p: abs(y - p) < 0.1 * y, "perfect predictions have a higher loss"),
        (lambda y, p: p / y, "perfect predictions have a higher loss"),
        ("prediction / label", "perfect predictions have a higher loss"),
        (metrics.mean_absolute_error, "pass the function as `metric`"),
        ("sqrd", "not supported"),
    ],
)
def test_compare_refuses_a_loss_that_cannot_be_trusted(loss, problem):
    with pytest.raises(InvalidInputError, match=problem):
        sluice.compare(PRICE, OLD, WORSE, loss=loss)


@pytest.mark.parametrize("loss", [lambda y, p: y, lambda y, p: 0 * y, "prediction != label"])
def test_loss_that_cannot_tell_models_apart_is_not_safe(loss):
    assert sluice.compare(PRICE, OLD, WORSE, loss=loss).verdict == "Inconclusive"


def test_loss_cannot_change_the_rows():
    def loss(label, prediction):
        prediction -= label
        return abs(prediction)

    found = sluice.compare(PRICE, OLD, WORSE, loss=loss)

    assert found.metrics["custom_loss"] == pytest.approx(found.metrics["mean_absolute_error"])


@pytest.mark.parametrize(
    ("new", "verdict"), [(BETTER, "Safe"), (WORSE, "Harm"), (SPIKY, "TradeOff")]
)
def test_metric_of_all_rows_is_judged_by_resampling(new, verdict):
    def closeness(labels, predictions):
        return 1 / (1 + np.median(abs(labels - predictions)))

    found = sluice.compare(PRICE[:2000], OLD[:2000], new[:2000], metric=closeness)

    assert found.verdict == verdict
    assert found.gates[-1].low < found.gates[-1].loss < found.gates[-1].high
    assert "closeness" in found.to_html()


@pytest.mark.parametrize(("new", "phase"), [(SPIKY, "Healthy"), (WORSE, "RolledBack")])
def test_shadow_is_judged_by_the_gates_loss(new, phase):
    assert (
        Rollout(build_pairs([OLD, new], PRICE), gate(), replace(AMOUNT, custom_loss=MISS)).outcome
        == phase
    )


@pytest.mark.parametrize(
    "loss", ["where(label == 1, 5, 1) * (label != prediction)", "(probability - label) ** 2"]
)
def test_shadow_judges_classes_and_probabilities(loss):
    assert Rollout(binary(noise=3), gate(loss), CLASSIFY).evidence.verdict is Verdict.HARM


@pytest.mark.parametrize(("name", "outcome"), [("fraud", "RolledBack"), ("Fraud", "Shadowing")])
def test_misspelled_class_cannot_make_a_shadow_safe(name, outcome):
    """The candidate has fewer errors in all, but misses more of the costly class."""
    kind, chance = np.random.default_rng(0).random((2, 6000))
    labels, wrong = np.where(kind < 0.3, [["fraud"], ["ok"]], [["ok"], ["fraud"]]).astype(object)
    old, new = (
        np.where(chance < np.where(kind < 0.3, *rates), wrong, labels)
        for rates in ((0.2, 0.3), (0.35, 0.1))
    )
    loss = f"(prediction != label) * (20 if label == '{name}' else 1)"
    objective = replace(CLASSIFY, positive="ok")

    rollout = Rollout(build_pairs([old, new], labels), gate(loss), objective)

    assert rollout.outcome == outcome
    assert ("quotes a class" in rollout.findings) == (name == "Fraud")
    worse = build_pairs([old, np.where(chance < 0.45, wrong, labels)], labels)
    assert Rollout(worse, gate(loss), objective).evidence.verdict is Verdict.HARM


def test_model_that_loses_after_its_promotion_is_undone():
    is_later = np.arange(len(PRICE)) >= 3000
    pairs = build_pairs([OLD, np.where(is_later, 1.2 * PRICE, BETTER)], PRICE)
    pairs = replace(pairs, times=np.where(is_later, 100 * pairs.times, pairs.times))
    rollout = Rollout(pairs, gate(), AMOUNT)
    rollout.has_later_pairs, promoted = True, rollout.wait(0).status.stable

    assert rollout.status.candidate is None
    assert rollout.wait(120 * HOUR).status.rejected == (promoted.name,)


def test_shadow_also_waits_for_the_objectives_loss():
    rarely = "abs(prediction - label) > 0.35 * label"
    pairs, squared = build_pairs([OLD, BETTER], PRICE), {"metric": "MeanSquaredError"}

    assert Rollout(pairs, squared, AMOUNT).outcome == "Healthy"
    assert Rollout(pairs, squared, replace(AMOUNT, custom_loss=rarely)).outcome == "Shadowing"


def test_objectives_loss_guards_a_rollout_that_has_another_gate():
    pairs, objective = build_pairs([SPIKY, OLD], PRICE), replace(AMOUNT, custom_loss=MISS)

    rollout = Rollout(pairs, {"metric": "MeanSquaredError"}, objective)

    assert rollout.status.gates["shadow-quality"].evidence.verdict is Verdict.HARM
    assert rollout.outcome != "Healthy"


@pytest.mark.parametrize(
    ("loss", "problem"),
    [
        ("abs(prediction - label) / (label > 15)", "not a finite number in"),
        ("prediction - label", "negative"),
        ("label / (1 + abs(prediction - label)) + (prediction > 9 * label) * 999", "perfect"),
    ],
)
def test_invalid_loss_gives_a_shadow_no_verdict(loss, problem):
    segments = {"half": np.where(PRICE > 55, "high", "low")}
    pairs = replace(build_pairs([OLD, BETTER], PRICE), segments=segments)

    rollout = Rollout(pairs, gate(loss, by=["half"]), AMOUNT)

    assert rollout.evidence.verdict is Verdict.INCONCLUSIVE
    assert problem in rollout.findings


@pytest.mark.parametrize(("wild", "problem"), [(0.0, ""), (1e-30, "retry the rollout")])
def test_corrected_label_leaves_no_wrong_sums(wild, problem):
    is_first = np.arange(len(PRICE)) == 0
    pairs = delay(build_pairs([OLD, WORSE], PRICE), is_first, 2 * HOUR)
    pairs = replace(pairs, provisional=np.where(is_first, wild, np.nan))

    rollout = Rollout(pairs, gate("abs(prediction / label - 1)"), AMOUNT).wait(9 * HOUR)

    assert problem in rollout.findings
    assert (rollout.evidence.verdict is Verdict.HARM) == (not problem)
