"""Decision trees, forests and both kinds of gradient boosting of scikit-learn."""

from dataclasses import replace
from typing import Any, Final

import numpy as np
from sklearn.utils import get_tags
from sluice_package.portable.session_inputs import Array

from sluice_components.compile.answers import Answer, Link, invert_link
from sluice_components.compile.features import Features
from sluice_components.compile.graph import Graph, NotCompiledError
from sluice_components.compile.trees import (
    Tree,
    add_trees,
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
_GROUP_NODES: Final = 40_000
"""Trees run in groups that fit the processor's cache."""
_GROUP_VALUES: Final = 256
"""Of trees times classes in a group."""


def convert_forest(graph: Graph, forest: Any, features: Features) -> Answer:
    """Trees find leaves, whose values are added tree by tree and then divided.

    That is scikit-learn's order, so a tie between classes is broken alike. A leaf of the operator
    itself could vote for one class only.
    """
    members = [one.tree_ for one in getattr(forest, "estimators_", [forest])]
    nodes = sum(one.node_count for one in members)
    check_size(nodes)
    trees, matrix = _round_inputs(graph, forest, [_read_tree(one) for one in members], features)
    classes = trees[0].value.shape[1]
    size = max(1, min(_GROUP_NODES * len(trees) // nodes, _GROUP_VALUES // classes))
    total = None
    for start in range(0, len(trees), size):
        group, table = _number_leaves(trees[start : start + size])
        leaves = graph.add("Transpose", add_trees(graph, group, matrix, np.float32))
        votes = graph.add("Gather", table, graph.cast(leaves, np.int32))
        total = graph.add(
            "ReduceSum", graph.add("Concat", total, votes, axis=0) if total else votes, [0]
        )
    return Answer(graph.add("Div", graph.add("Squeeze", total, [0]), float(len(trees))))


def convert_boosting(graph: Graph, model: Any, features: Features) -> Answer:
    """GradientBoostingClassifier and GradientBoostingRegressor."""
    if model.init not in {None, "zero"}:
        raise NotCompiledError(f"{type(model).__name__} with `init` has no converter")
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
    scores = add_trees(graph, baseline + trees, graph.cast(matrix, np.float64))
    return invert_link(graph, scores, _find_link(model))


def convert_histogram_boosting(graph: Graph, model: Any, features: Features) -> Answer:
    """HistGradientBoostingClassifier and HistGradientBoostingRegressor."""
    if model.is_categorical_ is not None:
        raise NotCompiledError(f"categorical splits of {type(model).__name__} have no converter")
    stages, baseline = model._predictors, model._baseline_prediction  # noqa: SLF001
    check_size(sum(len(one.nodes) for stage in stages for one in stage))
    trees = [_read_nodes(one.nodes, target) for stage in stages for target, one in enumerate(stage)]
    trees, matrix = select_columns(graph, trees, features)
    scores = add_trees(graph, build_baseline(baseline) + trees, matrix.tensor)
    return invert_link(graph, scores, _find_link(model))


def _find_link(model: Any) -> Link:
    link = LINKS.get(type(model._loss.link).__name__)  # noqa: SLF001
    if link is None:
        raise NotCompiledError(f"the `loss` of this {type(model).__name__} has no converter")
    return link


def _round_inputs(
    graph: Graph, model: Any, trees: list[Tree], features: Features
) -> tuple[list[Tree], str]:
    """These trees read 32 bits, and raise for a number that has no room in them."""
    trees, matrix = select_columns(graph, trees, features)
    rounded = graph.cast(matrix.tensor, np.float32)
    if get_tags(model).input_tags.allow_nan and not any(one.is_sparse for one in features):
        graph.forbid_infinite(rounded, matrix.width)
    else:
        graph.require_finite(graph.cast(rounded, np.float64), matrix.width)
    return trees, rounded


def _number_leaves(trees: list[Tree]) -> tuple[list[Tree], Array]:
    """Trees that each answer with a row of a table, and that table; pure leaves share rows."""
    numbered, rows = [], [np.eye(trees[0].value.shape[1])]
    for target, tree in enumerate(trees):
        is_pure = (tree.value.max(axis=1) == 1) & (np.count_nonzero(tree.value, axis=1) == 1)
        is_mixed = (tree.left < 0) & ~is_pure
        own = sum(map(len, rows)) + is_mixed.cumsum() - 1
        places = np.where(is_mixed, own, tree.value.argmax(axis=1))
        numbered.append(replace(tree, value=places, target=target))
        rows.append(tree.value[is_mixed])
    return numbered, np.concatenate(rows)


def _read_tree(tree: Any) -> Tree:
    return Tree(
        left=tree.children_left,
        right=tree.children_right,
        feature=tree.feature,
        threshold=tree.threshold,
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
