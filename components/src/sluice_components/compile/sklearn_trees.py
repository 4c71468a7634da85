"""Conversion of scikit-learn's decision trees, forests and both kinds of gradient boosting."""

from dataclasses import replace
from typing import Any, Final

import numpy as np
from sklearn.utils import get_tags

from sluice_components.compile.answers import Answer, Link, invert_link
from sluice_components.compile.features import Features
from sluice_components.compile.graph import Graph, NotCompiledError
from sluice_components.compile.trees import (
    Tree,
    add_ensemble,
    add_votes,
    build_baseline,
    check_size,
    select_columns,
)

LINKS: Final[dict[str, Link]] = {
    "IdentityLink": "identity",
    "LogLink": "log",
    "LogitLink": "binary",
    "MultinomialLogit": "softmax",
}
_ABOVE_ZERO: Final = 1e-300
"""Splits 32-bit inputs as 0 does, but can be mirrored. See `send_missing_right`."""


def convert_forest(graph: Graph, forest: Any, features: Features) -> Answer:
    """Convert a tree or forest. Class votes are summed as in scikit-learn, so ties match."""
    members = [one.tree_ for one in getattr(forest, "estimators_", [forest])]
    check_size(sum(one.node_count for one in members))
    trees, matrix = _round_inputs(graph, forest, [_read_tree(one) for one in members], features)
    return Answer(graph.add("Div", add_votes(graph, trees, matrix), float(len(trees))))


def convert_boosting(graph: Graph, model: Any, features: Features) -> Answer:
    """Convert a GradientBoostingClassifier or GradientBoostingRegressor."""
    if model.init not in {None, "zero"}:
        raise NotCompiledError(
            f"{type(model).__name__} with `init` has no ONNX converter", code="NoConverter"
        )
    check_size(sum(one.tree_.node_count for one in model.estimators_.flat))
    trees = [
        replace(
            _read_tree(one.tree_),
            value=model.learning_rate * one.tree_.value.ravel(),
            target=target,
        )
        for stage in model.estimators_
        for target, one in enumerate(stage)
    ]
    trees, matrix = _round_inputs(graph, model, trees, features)
    baseline = build_baseline(model._raw_predict_init(np.zeros((1, len(features)))))  # noqa: SLF001
    scores = add_ensemble(graph, baseline + trees, matrix)
    return invert_link(graph, scores, _find_link(model))


def convert_histogram_boosting(graph: Graph, model: Any, features: Features) -> Answer:
    """Convert a HistGradientBoostingClassifier or HistGradientBoostingRegressor."""
    if model.is_categorical_ is not None:
        raise NotCompiledError(
            f"categorical splits of {type(model).__name__} have no ONNX converter",
            code="NoConverter",
        )
    stages, baseline = model._predictors, model._baseline_prediction  # noqa: SLF001
    check_size(sum(len(one.nodes) for stage in stages for one in stage))
    trees = [_read_nodes(one.nodes, target) for stage in stages for target, one in enumerate(stage)]
    trees, matrix = select_columns(graph, trees, features)
    scores = add_ensemble(graph, build_baseline(baseline) + trees, matrix.tensor)
    return invert_link(graph, scores, _find_link(model))


def _find_link(model: Any) -> Link:
    link = LINKS.get(type(model._loss.link).__name__)  # noqa: SLF001
    if link is None:
        raise NotCompiledError(
            f"the `loss` of this {type(model).__name__} has no ONNX converter", code="NoConverter"
        )
    return link


def _round_inputs(
    graph: Graph, model: Any, trees: list[Tree], features: Features
) -> tuple[list[Tree], str]:
    """Round the inputs to 32 bits and reject overflows, as scikit-learn's trees do."""
    trees, matrix = select_columns(graph, trees, features)
    rounded = graph.cast(graph.cast(matrix.tensor, np.float32), np.float64)
    if get_tags(model).input_tags.allow_nan and not any(one.is_sparse for one in features):
        graph.forbid_infinite(rounded, matrix.width)
    else:
        graph.require_finite(rounded, matrix.width)
    return trees, rounded


def _read_tree(tree: Any) -> Tree:
    return Tree(
        left=tree.children_left,
        right=tree.children_right,
        feature=tree.feature,
        threshold=np.where(tree.threshold == 0, _ABOVE_ZERO, tree.threshold),
        missing_left=tree.missing_go_to_left,
        value=tree.value[:, 0],
    )


def _read_nodes(nodes: Any, target: int) -> Tree:
    return Tree(
        left=np.where(nodes["is_leaf"], -1, nodes["left"].astype(np.int64)),
        right=nodes["right"],
        feature=nodes["feature_idx"],
        threshold=nodes["num_threshold"],
        missing_left=nodes["missing_go_to_left"],
        value=nodes["value"],
        target=target,
    )
