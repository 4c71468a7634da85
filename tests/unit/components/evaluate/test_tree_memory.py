"""Boosted trees rerun only if one of their columns has changed, and predict the same."""

import numpy as np
import pandas as pd
import pytest
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.ensemble._hist_gradient_boosting.predictor import TreePredictor
from sklearn.pipeline import make_pipeline
from sluice_components.evaluate.importance import importances
from sluice_components.evaluate.tree_memory import remember_trees
from sluice_components.holdout_predictions import predict_numbers

RANDOM = np.random.default_rng(0)
ROWS = pd.DataFrame(RANDOM.normal(size=(200, 6)), columns=[*"abcdef"]).assign(
    b=lambda rows: rows["b"].where(rows["b"] < 1), kind=RANDOM.integers(0, 4, 200)
)
TRUTH = (ROWS["a"] + ROWS["b"].fillna(3) + ROWS["kind"] % 2).to_numpy()


@pytest.mark.parametrize(
    ("kind", "truth", "method"),
    [
        (HistGradientBoostingRegressor, TRUTH, "predict"),
        (HistGradientBoostingClassifier, TRUTH > 1, "predict_proba"),
        (HistGradientBoostingClassifier, np.digitize(TRUTH, [0, 2]), "predict_proba"),
    ],
)
def test_predictions_are_identical_for_each_shuffled_column(kind, truth, method):
    estimator = kind(max_iter=10, max_depth=2, categorical_features=["kind"])
    model = make_pipeline(estimator).fit(ROWS, truth)
    remembering, twice = remember_trees(model, ROWS), pd.concat([ROWS, ROWS])

    for name in ROWS:
        rows = twice.assign(**{name: RANDOM.permutation(twice[name].to_numpy())})
        assert np.array_equal(getattr(remembering, method)(rows), getattr(model, method)(rows))


def test_importances_rerun_only_the_trees_that_use_a_column(monkeypatch):
    model = make_pipeline(HistGradientBoostingRegressor(max_iter=10, max_depth=1)).fit(ROWS, TRUTH)
    said, calls, predict = predict_numbers(model, ROWS, TRUTH), [], TreePredictor.predict

    def note(self, *arguments, **options):
        calls.append(self)
        return predict(self, *arguments, **options)

    monkeypatch.setattr(TreePredictor, "predict", note)
    importances(model, ROWS, said, seed=0)

    assert len(calls) == 2 * 10  # once unchanged, and once for the tree's only column
