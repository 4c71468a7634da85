"""Conversion of any library's trees to TreeEnsemble, which compares in its input dtype.

A row exactly on a split follows the original's branch only if both compare the same numbers:
doubles for histogram gradient boosting and LightGBM, and inputs rounded to 32 bits for
scikit-learn's other trees and for XGBoost.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from sluice_package.portable.session_inputs import Array

from sluice_components.compile.features import Features, Numbers, build_matrix, note_values
from sluice_components.compile.graph import Graph, NotCompiledError

MAX_NODES: Final = 1_000_000
"""ONNX Runtime loads this many nodes in about the time it takes to import sklearn and unpickle."""
_PROBED_SPLITS: Final = 3000
_MAX_NARROW_FEATURES: Final = 256
_NARROW_ROWS: Final = 4096
"""Rows per run if there are few features. `in_leaf_order` saves more with more rows."""
_MIN_TUNED_NODES: Final = 2000
"""Smaller ensembles gain less from ordered rows and mirrored splits than those cost."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tree:
    """A tree as per-node arrays, root first. A value at or below the threshold goes left."""

    left: Array
    """Negative for a leaf."""
    right: Array
    feature: Array
    threshold: Array
    missing_left: Array
    value: Array
    target: int = 0
    """The column of the output that its leaves are added to."""


def check_size(nodes: int) -> None:
    """Reject trees so large that they would slow down server startup."""
    if nodes > MAX_NODES:
        raise NotCompiledError(
            f"the model's trees have {nodes:,} nodes, and more than {MAX_NODES:,} load too slowly "
            "in ONNX Runtime; train fewer or smaller trees",
            code="TooManyNodes",
        )


def build_constant(value: float, target: int) -> Tree:
    """Return a constant tree. TreeEnsemble has no base values and requires at least one split."""
    zeros = np.zeros(3, dtype=np.int64)
    return Tree(
        left=np.array([1, -1, -1]),
        right=np.array([2, -1, -1]),
        feature=zeros,
        threshold=zeros,
        missing_left=zeros,
        value=np.full(3, value),
        target=target,
    )


def build_baseline(values: Array) -> list[Tree]:
    """Return a constant tree for each output column."""
    return [build_constant(value, target) for target, value in enumerate(values.ravel())]


def select_columns(
    graph: Graph, trees: Sequence[Tree], features: Features
) -> tuple[list[Tree], Numbers]:
    """Return the reindexed trees and an input matrix without the sparse columns no split uses."""
    read = np.concatenate([tree.feature[tree.left >= 0] for tree in trees]).astype(np.int64)
    thresholds = np.concatenate([tree.threshold[tree.left >= 0] for tree in trees])
    probed = slice(None, None, len(read) // _PROBED_SPLITS + 1)
    for place in np.unique(read[probed]).tolist():
        note_values(graph, features[place], thresholds[probed][read[probed] == place])
    kept = np.array([type(one.block) is Numbers for one in features])
    kept[read] = kept[0] = True
    places = kept.cumsum() - 1
    matrix = build_matrix(graph, [features[place] for place in np.flatnonzero(kept).tolist()])
    if len(features) <= _MAX_NARROW_FEATURES:
        graph.allow_rows(_NARROW_ROWS)
    moved = [replace(tree, feature=places[tree.feature * (tree.left >= 0)]) for tree in trees]
    return moved, Numbers(matrix, int(kept.sum()))


def add_ensemble(graph: Graph, trees: Sequence[Tree], matrix: str, dtype: Any = np.float64) -> str:
    """Return the same sums as `add_trees`, faster if there are many rows."""
    trees, matrix = send_missing_right(graph, trees, matrix, dtype)
    return in_leaf_order(
        graph, trees, matrix, lambda rows: add_trees(graph, trees, rows, dtype), dtype
    )


def send_missing_right(
    graph: Graph, trees: Sequence[Tree], matrix: str, dtype: Any = np.float64
) -> tuple[Sequence[Tree], str]:
    """Return equivalent trees in which NaN always goes right, and the matrix that they read.

    The operator then skips its test for NaN at every split, which saves 10% to 20%. A split that
    sends NaN left is mirrored: it swaps its branches and reads a negated copy of its column.
    """
    edges = np.concatenate([one.threshold[_sends_missing_left(one)] for one in trees])
    width = max(int(one.feature.max()) for one in trees) + 1
    is_faster = edges.size and _is_large(trees) and width <= len(trees)  # copying costs per column
    # The number just below 0 is subnormal, and some libraries make the processor read those as 0.
    if not (is_faster and edges.all()):
        return trees, matrix
    kept = graph.add("Slice", matrix, [0], [width], [1])
    mirrored = [_mirror_splits(one, width, dtype) for one in trees]
    return mirrored, graph.join([kept, graph.add("Neg", kept)])


def _mirror_splits(tree: Tree, width: int, dtype: Any) -> Tree:
    """Use that `x > t` equals `-x <= u`, where u is the number just below -t."""
    flips = _sends_missing_left(tree)
    edges = tree.threshold.astype(dtype)
    below = np.where(edges == np.inf, np.nan, np.nextafter(-edges, dtype(-np.inf)))
    return replace(
        tree,
        left=np.where(flips, tree.right, tree.left),
        right=np.where(flips, tree.left, tree.right),
        feature=tree.feature + width * flips,
        threshold=np.where(flips, below, edges),
        missing_left=np.zeros_like(flips),
    )


def _sends_missing_left(tree: Tree) -> Array:
    return np.logical_and(tree.left >= 0, tree.missing_left).astype(bool)


def _is_large(trees: Sequence[Tree]) -> bool:
    return sum(len(one.left) for one in trees) >= _MIN_TUNED_NODES


def in_leaf_order(
    graph: Graph,
    trees: Sequence[Tree],
    matrix: str,
    compute: Callable[[str], str],
    dtype: Any = np.float64,
) -> str:
    """Run `compute` on rows that are sorted by their leaves in two trees, and undo the sorting.

    Similar rows take the same branches, so the CPU predicts them better, which saves 10% to 20%.
    """
    if not _is_large(trees):
        return compute(matrix)
    first, second = trees[len(trees) // 50], trees[len(trees) // 10]  # a baseline may come first
    keys = [
        replace(first, value=np.arange(len(first.left)) * len(second.left), target=0),
        replace(second, value=np.arange(len(second.left)), target=0),
    ]
    leaves = add_trees(graph, keys, matrix, dtype)
    order = graph.add_many(2, "TopK", leaves, graph.add("Shape", leaves, end=1), axis=0)[1]
    result = compute(graph.add("GatherND", matrix, order))
    return graph.add("ScatterND", result, order, result)


def add_trees(graph: Graph, trees: Sequence[Tree], matrix: str, dtype: Any = np.float64) -> str:
    """Sum the trees of each target, in order. `dtype` is the dtype of the matrix."""
    trees = [one if one.left[0] >= 0 else build_constant(one.value[0], one.target) for one in trees]

    def join(field: str) -> Array:
        return np.concatenate([getattr(tree, field) for tree in trees])

    sizes = np.array([len(tree.left) for tree in trees])
    roots = sizes.cumsum() - sizes
    is_leaf = join("left") < 0
    is_split = ~is_leaf
    numbers = np.where(is_leaf, is_leaf.cumsum(), is_split.cumsum()) - 1  # per node type
    left, right = ((join(side) + roots.repeat(sizes))[is_split] for side in ("left", "right"))
    targets = np.array([tree.target for tree in trees])
    return graph.add(
        "TreeEnsemble",
        matrix,
        n_targets=int(targets.max()) + 1,
        tree_roots=numbers[roots].tolist(),
        nodes_modes=np.zeros(len(left), dtype=np.uint8),  # BRANCH_LEQ
        nodes_featureids=join("feature")[is_split].tolist(),
        nodes_splits=join("threshold")[is_split].astype(dtype),
        nodes_missing_value_tracks_true=join("missing_left")[is_split].astype(int).tolist(),
        nodes_truenodeids=numbers[left].tolist(),
        nodes_trueleafs=is_leaf[left].astype(int).tolist(),
        nodes_falsenodeids=numbers[right].tolist(),
        nodes_falseleafs=is_leaf[right].astype(int).tolist(),
        leaf_targetids=targets.repeat(sizes)[is_leaf].tolist(),
        leaf_weights=join("value")[is_leaf].astype(dtype),
    )
