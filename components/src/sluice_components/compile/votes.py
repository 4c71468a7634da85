"""Summation of a forest's trees. Class votes are added one by one, as in scikit-learn.

A TreeEnsemble leaf holds one number, but a forest's leaf holds one per class. The trees therefore
output leaf indices, whose values are then looked up. The operator is a third faster with one sum
over a few trees, which fit in the cache, than with one output for each of many trees. A few trees
therefore share one double, each using its own bits.

A small forest with two classes needs no lookup, because one class is the complement of the other.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

import numpy as np
from sluice_package.portable.session_inputs import Array

from sluice_components.compile.graph import Graph
from sluice_components.compile.trees import (
    Tree,
    add_ensemble,
    add_trees,
    in_leaf_order,
    send_missing_right,
)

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


def add_votes(graph: Graph, trees: Sequence[Tree], matrix: str) -> str:
    """Return the sum of the leaf values of all trees for each row of a matrix of doubles."""
    classes = trees[0].value.shape[1]
    is_small = sum(len(one.left) for one in trees) <= _MAX_CACHED_NODES
    if classes == 2 and is_small and graph.cutoff is not None:  # noqa: PLR2004
        return _add_two_classes(graph, trees, matrix, graph.cutoff)
    add = _add_numbers if classes == 1 else _add_classes
    trees, matrix = send_missing_right(graph, trees, matrix)
    return in_leaf_order(graph, trees, matrix, partial(add, graph, trees))


def _add_two_classes(graph: Graph, trees: Sequence[Tree], matrix: str, cutoff: float) -> str:
    """Sum the second class, and the first only in rows whose prediction depends on its rounding."""
    firsts, seconds = ([replace(one, value=one.value[:, at]) for one in trees] for at in (0, 1))
    votes = float(len(trees))
    second = add_ensemble(graph, seconds, matrix)
    distance = graph.add("Abs", graph.add("Sub", second, cutoff * votes))
    is_close = graph.add("Squeeze", graph.add("Less", distance, _ROUNDING * votes), [1])
    close = graph.add("Transpose", graph.add("NonZero", is_close))
    exact = add_trees(graph, firsts, graph.add("GatherND", matrix, close))
    first = graph.add("ScatterND", graph.add("Sub", votes, second), close, exact)
    return graph.join([first, second])


def _add_numbers(graph: Graph, trees: Sequence[Tree], matrix: str) -> str:
    """Sum regression trees directly, because there are no ties to break and no lookup is needed."""
    flat = [replace(one, value=one.value.ravel()) for one in trees]
    return graph.add("Sum", *_add_in_groups(graph, flat, matrix, _MOST_SHARING))


def _add_in_groups(graph: Graph, trees: Sequence[Tree], matrix: str, size: int) -> list[str]:
    return [add_trees(graph, trees[at : at + size], matrix) for at in range(0, len(trees), size)]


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
