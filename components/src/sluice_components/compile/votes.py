"""The sum of a forest's trees; votes for classes are added one by one, as scikit-learn does.

A leaf of TreeEnsemble has a single number, and a forest's leaf has one for each class. So the trees
only name their leaves, whose values are then looked up. The operator is a third quicker with one
sum over a few trees, which fit the cache, than with an output for each of many: hence a few trees
share one double, each in bits of its own.
"""

from dataclasses import replace
from typing import Final

import numpy as np
from sluice_package.portable.session_inputs import Array

from sluice_components.compile.graph import Graph
from sluice_components.compile.trees import Tree, add_trees

_EXACT_BITS: Final = 53
_MOST_SHARING: Final = 4
_GROUP_VALUES: Final = 256
"""Trees times classes that are looked up at once; this bounds the memory."""


def add_votes(graph: Graph, trees: list[Tree], matrix: str) -> str:
    """For each row of a matrix of doubles, the sum of its leaves' rows of values."""
    order = _order_rows(graph, trees[0], matrix)
    add = _add_numbers if trees[0].value.shape[1] == 1 else _add_classes
    total = add(graph, trees, graph.add("Gather", matrix, order))
    return graph.add("ScatterND", total, graph.add("Unsqueeze", order, [1]), total)


def _order_rows(graph: Graph, tree: Tree, matrix: str) -> str:
    """By their leaf in one tree: similar rows in succession run a tenth quicker through all."""
    leaves = add_trees(graph, [replace(tree, value=np.arange(len(tree.left)))], matrix)
    flat = graph.add("Squeeze", leaves, [1])
    return graph.add_many(2, "TopK", flat, graph.add("Shape", flat))[1]


def _add_numbers(graph: Graph, trees: list[Tree], matrix: str) -> str:
    """A regression has no ties to break, and needs no lookup."""
    flat = [replace(one, value=one.value.ravel()) for one in trees]
    return graph.add("Sum", *_add_in_groups(graph, flat, matrix, _MOST_SHARING))


def _add_in_groups(graph: Graph, trees: list[Tree], matrix: str, size: int) -> list[str]:
    return [add_trees(graph, trees[at : at + size], matrix) for at in range(0, len(trees), size)]


def _add_classes(graph: Graph, trees: list[Tree], matrix: str) -> str:
    size, total = max(1, _GROUP_VALUES // trees[0].value.shape[1]), None
    for start in range(0, len(trees), size):
        votes = _find_votes(graph, trees[start : start + size], matrix)
        terms = graph.add("Concat", total, votes, axis=0) if total else votes
        total = graph.add("ReduceSum", terms, [0])
    return graph.add("Squeeze", total, [0])


def _find_votes(graph: Graph, trees: list[Tree], matrix: str) -> str:
    """In the shape [trees, rows, classes]."""
    numbered, tables = zip(*map(_number_leaves, trees), strict=True)
    sizes = np.array([[len(table)] for table in tables])
    bits = int(sizes.max()).bit_length()
    sharing = min(_EXACT_BITS // bits, _MOST_SHARING)
    words, places = np.divmod(np.arange(len(trees)), sharing)
    units = (1 << bits * places)[:, np.newaxis]
    shifted = [
        replace(one, value=one.value * unit) for one, unit in zip(numbered, units, strict=True)
    ]
    sums = _add_in_groups(graph, shifted, matrix, sharing)

    by_tree = graph.add("Gather", graph.add("Transpose", graph.join(sums)), words)
    lowered = graph.cast(graph.add("Mul", by_tree, 1 / units), np.int64)
    leaves = graph.add("BitwiseAnd", lowered, (1 << bits) - 1)
    rows = graph.add("Add", leaves, sizes.cumsum(axis=0) - sizes)
    return graph.add("Gather", np.concatenate(tables), rows)


def _number_leaves(tree: Tree) -> tuple[Tree, Array]:
    """A tree that answers with a row of a table, and that table; equal leaves share a row."""
    is_leaf = tree.left < 0
    values = np.ascontiguousarray(tree.value[is_leaf])
    whole_rows = values.view(f"V{values[0].nbytes}").ravel()  # much quicker than `axis=0`
    _, first, rows = np.unique(whole_rows, return_index=True, return_inverse=True)
    numbers = np.zeros(len(is_leaf), dtype=np.int64)
    numbers[is_leaf] = rows
    return replace(tree, value=numbers), values[first]
