"""Checks a LightGBM text model, because LightGBM aborts the process on a malformed tree.

Source: LightGBM 4.6, the text that `Booster.save_model` writes
"""

import re
from itertools import pairwise
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray
from sluice_package.model_loader import format_exception

from sluice_components.imported.request import ModelImportError

_TREE_OR_END: Final = re.compile(rb"^(?:Tree=|end of trees)", re.MULTILINE)
_REQUIRED: Final = ("split_feature", "threshold", "left_child", "right_child")
_PER_NODE: Final = (*_REQUIRED, "split_gain", "decision_type", "internal_value", "internal_count")
_PER_LEAF: Final = ("leaf_value", "leaf_count")

Fields = dict[str, str]


def check_lightgbm_file(path: Path) -> None:
    """Check that LightGBM can parse and traverse each tree of a model.

    Raises:
        ModelImportError: The file was edited, or a tree is invalid.
    """
    content = path.read_bytes() if path.is_file() else b""
    content = re.sub(rb"\r\n?", b"\n", content)  # as the loader reads it
    if b"\nend of trees" not in content:
        return  # loading reports a truncated file or another format
    starts = [found.start() for found in _TREE_OR_END.finditer(content)]
    trees = [content[start:end] for start, end in pairwise(starts)]
    try:
        header = _parse_fields(content[: starts[0]])
        if "tree_sizes" in header and header["tree_sizes"].split() != [str(len(t)) for t in trees]:
            _refuse("the trees do not have the lengths in `tree_sizes`")
        if min(int(header["num_class"]), int(header.get("num_tree_per_iteration", 1))) < 1:
            _refuse("the number of classes is not positive")
        for tree in trees:
            _check_tree(_parse_fields(tree), int(header["max_feature_idx"]) + 1)
    except (ValueError, LookupError, OverflowError) as error:
        raise ModelImportError(
            f"cannot be loaded as lightgbm: {format_exception(error)}",
            hint="save the model again with `save_model`, and do not edit the file",
            code="ModelLoadFailed",
        ) from error


def _refuse(fault: str) -> None:
    raise ValueError(fault)


def _parse_fields(content: bytes) -> Fields:
    lines = (line.partition("=") for line in content.decode(errors="replace").split("\n"))
    return {name: value for name, _, value in lines}


def _check_tree(tree: Fields, features: int) -> None:
    leaves = int(tree["num_leaves"])
    if leaves < 1 or int(tree["num_cat"]) < 0:
        _refuse("a tree has a negative count")
    if leaves == 1:
        float(tree["leaf_value"])
        return
    counts = dict.fromkeys(_PER_NODE, leaves - 1) | dict.fromkeys(_PER_LEAF, leaves)
    numbers = {
        name: _parse_numbers(tree, name, count)
        for name, count in counts.items()
        if name in tree or name in {*_REQUIRED, "leaf_value"}
    }
    children = np.sort(np.concatenate([numbers["left_child"], numbers["right_child"]]))
    # Leaves are negative. Each leaf, and each node except the root, has exactly one parent.
    if not np.array_equal(children, np.r_[-leaves:0, 1 : leaves - 1]):
        _refuse("the nodes of a tree are not connected correctly")
    if not ((numbers["split_feature"] >= 0) & (numbers["split_feature"] < features)).all():
        _refuse("a tree uses a feature that the model does not have")
    if sets := int(tree["num_cat"]):
        _parse_numbers(tree, "cat_threshold", _parse_numbers(tree, "cat_boundaries", sets + 1)[-1])


def _parse_numbers(tree: Fields, name: str, count: int) -> NDArray[np.float64]:
    numbers = np.array(tree[name].split(), np.float64)
    if len(numbers) != count:
        _refuse(f"`{name}` of a tree has {len(numbers)} values instead of {count}")
    return numbers
