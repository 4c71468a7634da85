"""Conversion of any library's trees to TreeEnsemble, which compares in its input dtype.

A row exactly on a split follows the original's branch only if both compare the same numbers:
doubles for histogram gradient boosting and LightGBM, and inputs rounded to 32 bits for
scikit-learn's other trees and for XGBoost.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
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
"""Rows per run if there are few features. `_in_leaf_order` saves more with more rows."""
_MIN_TUNED_NODES: Final = 2000
"""Smaller ensembles gain less from ordered rows and mirrored splits than those cost."""

_EXACT_BITS: Final = 53
_MOST_SHARING: Final = 5
_MOST_SINGLE_CLASSES: Final = 4
"""Gather costs about as much per leaf as GatherElements does for this many values."""
_GROUP_VALUES: Final = 256
"""Number of trees times classes looked up at once, which limits memory use."""
_MAX_CACHED_NODES: Final = 100_000
"""A larger forest does not fit in the cache, so it is faster in groups of a few trees."""
_ROUNDING: Final = 1e-9
"""An upper bound for the rounding error of a probability."""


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
    """Return the same sums as `_add_trees`, faster if there are many rows."""
    trees, matrix = send_missing_right(graph, trees, matrix, dtype)
    return _in_leaf_order(
        graph, trees, matrix, lambda rows: _add_trees(graph, trees, rows, dtype), dtype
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


def _in_leaf_order(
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
    leaves = _add_trees(graph, keys, matrix, dtype)
    order = graph.add_many(2, "TopK", leaves, graph.add("Shape", leaves, end=1), axis=0)[1]
    result = compute(graph.add("GatherND", matrix, order))
    return graph.add("ScatterND", result, order, result)


def _add_trees(graph: Graph, trees: Sequence[Tree], matrix: str, dtype: Any = np.float64) -> str:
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


def add_votes(graph: Graph, trees: Sequence[Tree], matrix: str) -> str:
    """Return the sum of the leaf values of all trees for each row of a matrix of doubles.

    Class votes are added one by one, as in scikit-learn. A TreeEnsemble leaf holds one number, but
    a forest's leaf holds one per class. The trees therefore output leaf indices, whose values are
    then looked up. The operator is a third faster with one sum over a few trees, which fit in the
    cache, than with one output for each of many trees. A few trees therefore share one double, each
    using its own bits.

    A small forest with two classes needs no lookup, because one class is the complement of the
    other.
    """
    classes = trees[0].value.shape[1]
    is_small = sum(len(one.left) for one in trees) <= _MAX_CACHED_NODES
    if classes == 2 and is_small and graph.cutoff is not None:  # noqa: PLR2004
        return _add_two_classes(graph, trees, matrix, graph.cutoff)
    add = _add_numbers if classes == 1 else _add_classes
    trees, matrix = send_missing_right(graph, trees, matrix)
    return _in_leaf_order(graph, trees, matrix, partial(add, graph, trees))


def _add_two_classes(graph: Graph, trees: Sequence[Tree], matrix: str, cutoff: float) -> str:
    """Sum the second class, and the first only in rows whose prediction depends on its rounding."""
    firsts, seconds = ([replace(one, value=one.value[:, at]) for one in trees] for at in (0, 1))
    votes = float(len(trees))
    second = add_ensemble(graph, seconds, matrix)
    distance = graph.add("Abs", graph.add("Sub", second, cutoff * votes))
    is_close = graph.add("Squeeze", graph.add("Less", distance, _ROUNDING * votes), [1])
    close = graph.add("Transpose", graph.add("NonZero", is_close))
    exact = _add_trees(graph, firsts, graph.add("GatherND", matrix, close))
    first = graph.add("ScatterND", graph.add("Sub", votes, second), close, exact)
    return graph.join([first, second])


def _add_numbers(graph: Graph, trees: Sequence[Tree], matrix: str) -> str:
    """Sum regression trees directly, because there are no ties to break and no lookup is needed."""
    flat = [replace(one, value=one.value.ravel()) for one in trees]
    return graph.add("Sum", *_add_in_groups(graph, flat, matrix, _MOST_SHARING))


def _add_in_groups(graph: Graph, trees: Sequence[Tree], matrix: str, size: int) -> list[str]:
    return [_add_trees(graph, trees[at : at + size], matrix) for at in range(0, len(trees), size)]


def _add_classes(graph: Graph, trees: Sequence[Tree], matrix: str) -> str:
    classes = trees[0].value.shape[1]
    size, totals = max(1, _GROUP_VALUES // classes), list[str]()
    look_up = _look_up_each_class if classes <= _MOST_SINGLE_CLASSES else _look_up_all_classes
    for start in range(0, len(trees), size):
        numbered, tables = zip(*map(_number_leaves, trees[start : start + size]), strict=True)
        votes = look_up(graph, tables, _find_leaves(graph, numbered, max(map(len, tables)), matrix))
        if totals:
            votes = [graph.add("Concat", *two, axis=0) for two in zip(totals, votes, strict=True)]
        totals = [graph.add("ReduceSum", one, [0]) for one in votes]
    if classes <= _MOST_SINGLE_CLASSES:
        return graph.add("Transpose", graph.add("Concat", *totals, axis=0))
    return graph.add("Squeeze", totals[0], [0])


def _find_leaves(graph: Graph, numbered: Sequence[Tree], most: int, matrix: str) -> str:
    """Return the leaf indices, all below `most`, in the shape [trees, rows]."""
    bits = most.bit_length()
    sharing = min(_EXACT_BITS // bits, _MOST_SHARING)
    words, places = np.divmod(np.arange(len(numbered)), sharing)
    units = (1 << bits * places)[:, np.newaxis]
    shifted = [
        replace(one, value=one.value * unit) for one, unit in zip(numbered, units, strict=True)
    ]
    sums = _add_in_groups(graph, shifted, matrix, sharing)
    by_tree = graph.add("Gather", graph.add("Transpose", graph.join(sums)), words)
    lowered = graph.cast(graph.add("Mul", by_tree, 1 / units), np.int64)
    return graph.add("BitwiseAnd", lowered, (1 << bits) - 1)


def _look_up_all_classes(graph: Graph, tables: Sequence[Array], leaves: str) -> list[str]:
    """Look up the leaf values as one tensor of shape [trees, rows, classes]."""
    sizes = np.array([[len(table)] for table in tables])
    rows = graph.add("Add", leaves, sizes.cumsum(axis=0) - sizes)
    return [graph.add("Gather", np.concatenate(tables), rows)]


def _look_up_each_class(graph: Graph, tables: Sequence[Array], leaves: str) -> list[str]:
    """Look up the leaf values as one tensor of shape [trees, rows] per class."""
    most = max(map(len, tables))
    padded = np.stack([np.pad(one, ((0, most - len(one)), (0, 0))) for one in tables])
    return [graph.add("GatherElements", one, leaves, axis=1) for one in padded.transpose(2, 0, 1)]


def _number_leaves(tree: Tree) -> tuple[Tree, Array]:
    """Return a tree that outputs row indices, and the table of its distinct leaf values."""
    is_leaf = tree.left < 0
    values = np.ascontiguousarray(tree.value[is_leaf])
    whole_rows = values.view(f"V{values[0].nbytes}").ravel()  # much quicker than `axis=0`
    _, first, rows = np.unique(whole_rows, return_index=True, return_inverse=True)
    numbers = np.zeros(len(is_leaf), dtype=np.int64)
    numbers[is_leaf] = rows
    return replace(tree, value=numbers), values[first]
