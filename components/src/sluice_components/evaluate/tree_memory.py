"""Caches the output of boosted trees, so that shuffling a column reruns only the trees that use it.

Source: `BaseHistGradientBoosting._predict_iterations` of scikit-learn 1.9.
"""

# ruff: noqa: SLF001 - scikit-learn has no public access to these trees

from copy import copy
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.pipeline import Pipeline

_BOOSTED = (HistGradientBoostingClassifier, HistGradientBoostingRegressor)


def remember_trees(model: Any, rows: pd.DataFrame) -> Any:
    """Return an equivalent model for one or more copies of `rows`, with some columns changed."""
    if not (isinstance(model, Pipeline) and type(model[-1]) in _BOOSTED):
        return model
    estimator = copy(model[-1])
    estimator._predict_iterations = _TreeMemory(model[-1]).add_outputs
    found = Pipeline([*model.steps[:-1], (model.steps[-1][0], estimator)])
    found.predict(rows)
    return found


class _TreeMemory:
    def __init__(self, estimator: Any) -> None:
        self._categories = estimator._bin_mapper.make_known_categories_bitsets()
        self._trees = [
            (output, tree, tree.nodes["feature_idx"][tree.nodes["is_leaf"] == 0])
            for trees in estimator._predictors
            for output, tree in enumerate(trees)
        ]
        self._first = np.empty(0, dtype=np.int64)
        self._outputs: list[NDArray[np.float64]] = []

    def add_outputs(
        self, rows: Any, _trees: Any, sums: NDArray[np.float64], _is_binned: Any, threads: int
    ) -> None:
        """Add each tree's output to `sums` in the usual order, which gives identical numbers."""
        bits, settings = rows.view(np.int64), (*self._categories, threads)
        if not self._outputs:
            self._first = bits
            self._outputs = [tree.predict(rows, *settings) for _, tree, _ in self._trees]
        copies = len(rows) // len(self._first)
        changed = (bits != np.tile(self._first, (copies, 1))).any(axis=0)
        for (output, tree, columns), known in zip(self._trees, self._outputs, strict=True):
            is_new = changed[columns].any()
            sums[:, output] += tree.predict(rows, *settings) if is_new else np.tile(known, copies)
