"""The estimator of a new project. See docs/internals/public-tables.md for its benchmark."""

from collections.abc import Iterator
from typing import Final

from sluice_components.draft.target import Goal

_MANY_ROWS: Final = 1000
"""Row count from which trees beat a linear model, except on text, whose words are weak signals."""
_MOST_CLASSES: Final = 50
"""Class limit for trees. Each class adds 100 trees, and every request evaluates all of them."""
_FEW_CLASSES: Final = 10
_SMALL_CLASS: Final = 50
"""A smaller class may keep only one training row after the split, which early stopping rejects."""
MANY_POSITIVES: Final = 500
"""With fewer rows of a rare class, deep trees memorize them. See docs/internals/thresholds.md."""
_REGRESSION_TREES: Final = (
    "class: sklearn.ensemble.HistGradientBoostingRegressor",
    "# without early stopping, trees fit the noise of a small table; tol: 0 suits any unit",
    "parameters: {early_stopping: true, tol: 0}",
)


def prefers_trees(goal: Goal, *, has_text: bool) -> bool:
    """Return whether boosted trees suit the table better than a linear model."""
    if goal.classes > _MOST_CLASSES or (goal.classes and has_text):
        return False
    return goal.column.rows >= _MANY_ROWS


def write_estimator(goal: Goal, *, has_text: bool, is_rare: bool = False) -> str:
    """Return the `estimator` section as YAML."""
    has_trees = prefers_trees(goal, has_text=has_text)
    if not goal.classes and not has_trees:
        return "estimator: {class: sklearn.linear_model.Ridge}"
    trees = _write_trees(goal, is_rare=is_rare) if goal.classes else _REGRESSION_TREES
    lines = trees if has_trees else _write_linear_model(has_text=has_text)
    return "\n  ".join(["estimator:", *lines])


def _write_trees(goal: Goal, *, is_rare: bool) -> Iterator[str]:
    # The penalty is relative to the sum of p (1 - p) in a leaf, which is small with many classes.
    penalty = 10 if goal.classes <= _FEW_CLASSES else 1
    stopping = ", early_stopping: false" if is_rare or goal.smallest_class < _SMALL_CLASS else ""
    depth = ", max_depth: 3" if is_rare and goal.smallest_class < MANY_POSITIVES else ""
    yield "class: sklearn.ensemble.HistGradientBoostingClassifier"
    yield "# without regularization, trees are overconfident, especially about rare classes"
    yield f"parameters: {{l2_regularization: {penalty}{depth}{stopping}}}"


def _write_linear_model(*, has_text: bool) -> Iterator[str]:
    yield "class: sklearn.linear_model.LogisticRegression"
    if has_text:
        yield "# TF-IDF values are small, so they need weak regularization (a large C)"
    yield f"parameters: {{{'C: 10, ' if has_text else ''}max_iter: 1000}}"
