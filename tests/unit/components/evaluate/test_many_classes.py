"""Checks and plots of a model with many classes, whose names may be long."""

import numpy as np
import pandas as pd
import pytest
from sklearn.linear_model import RidgeClassifier
from sklearn.naive_bayes import GaussianNB
from sluice_components.evaluate.curves import roc_curves
from sluice_components.evaluate.leakage_hints import check_leakage
from sluice_components.evaluate.plots import chart_confusion, chart_importances, chart_roc
from sluice_components.evaluation_report import CheckState, Importance
from sluice_components.holdout_predictions import predict_again, predict_holdout, rank_again
from sluice_components.project.checks import LeakageCheck
from support.messages import assert_message

CLASSES = [f"kind {number:02}" for number in range(40)]
TRUTH = np.repeat(CLASSES, 30)
PLACES = np.repeat([*range(39), 38.1], 30)
"""The last two classes overlap, and all others are well separated."""
INPUTS = pd.DataFrame({"size": np.random.default_rng(1).normal(PLACES, 0.1)})
MODEL = GaussianNB().fit(INPUTS, TRUTH)
SAID = predict_holdout(MODEL, INPUTS, TRUTH, CLASSES)


@pytest.mark.parametrize(
    ("rule", "state"), [(None, CheckState.PASSED), (LeakageCheck(), CheckState.FAILED)]
)
def test_an_imperfect_model_fails_the_leakage_check_only_with_an_explicit_limit(rule, state):
    importances = [Importance(feature="size", mean=0.5, deviation=0)]
    assert check_leakage(MODEL, INPUTS, SAID, importances, rule).state is state


def test_the_weakest_classes_are_plotted_regardless_of_their_position():
    chart = chart_roc(roc_curves(SAID))
    assert_message("\n".join([chart.title, *(line.label for line in chart.lines)]), 6, "kind 39")


def test_the_most_frequent_errors_replace_a_large_confusion_matrix():
    table = 30 * np.eye(40, dtype=int)
    table[2, 1], table[39, 38] = 1, 9
    chart = chart_confusion(CLASSES, table.tolist())
    assert chart.labels == ["kind 39 → kind 38", "kind 02 → kind 01"]
    assert [one.values for one in chart.series] == [[9, 1]]  # noqa: PD011 - not a pandas series


def test_long_names_leave_room_for_the_plot():
    names = [f"how much do you agree {'with this ' * 20}{number}" for number in range(3)]
    importances = [Importance(feature=name, mean=0.1, deviation=0) for name in names]
    assert "how much do you…this with this 2" in chart_confusion(names, np.eye(3)).labels
    assert chart_importances(importances, "r2").labels == names  # a table wraps its labels


@pytest.mark.parametrize("learner", [GaussianNB, RidgeClassifier])
def test_scores_computed_alone_equal_those_of_a_full_prediction(learner):
    model, others = learner().fit(INPUTS, TRUTH), INPUTS[::-1]
    known = predict_holdout(model, INPUTS, TRUTH, CLASSES)
    whole = predict_again(model, others, known)
    assert np.array_equal(rank_again(model, others, known).ranking, whole.ranking)
