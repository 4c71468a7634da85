"""Conversion of LightGBM models from their text format, which has full double precision."""

from typing import Any, Final

import numpy as np
from sluice_package.portable.session_inputs import Array

from sluice_components.compile.answers import Answer, Link, invert_link
from sluice_components.compile.features import Features
from sluice_components.compile.graph import Graph, NotCompiledError
from sluice_components.compile.trees import Tree, add_ensemble, check_size, select_columns

_LINKS: Final[dict[str, Link]] = {
    "binary": "binary",
    "multiclass": "softmax",
    "multiclassova": "logit",
    "cross_entropy": "logit",
    "poisson": "log",
    "gamma": "log",
    "tweedie": "log",
}
"""Link by objective. Other objectives are tried as plain sums and verified by the comparison."""
# bits of `decision_type`
_CATEGORICAL: Final = 1
_MISSING_LEFT: Final = 2
_ZERO_IS_MISSING: Final = 4
_NAN_IS_MISSING: Final = 8
_ZERO: Final = float(np.float32(1e-35))
"""LightGBM treats values up to this magnitude as 0."""


def convert_lightgbm(graph: Graph, model: Any, features: Features) -> Answer:
    """Convert a LightGBM estimator or Booster, up to its best iteration."""
    if getattr(model, "pred_early_stop", False):
        raise NotCompiledError(
            "LightGBM's `pred_early_stop` has no ONNX converter", code="NoConverter"
        )
    booster = getattr(model, "booster_", model)
    text = booster.model_to_string().partition("\nend of trees")[0]
    header, *members = (_parse_fields(part) for part in text.split("\nTree="))
    check_size(sum(2 * int(one["num_leaves"]) - 1 for one in members))
    if booster.pandas_categorical:
        raise NotCompiledError(
            "LightGBM's categorical splits have no ONNX converter", code="NoConverter"
        )
    targets = int(header["num_tree_per_iteration"])
    trees = [_read_tree(one, place % targets) for place, one in enumerate(members)]
    trees, matrix = select_columns(graph, trees, features)
    scores = add_ensemble(graph, trees, matrix.tensor)
    if "average_output" in header:
        scores = graph.add("Div", scores, len(trees) / targets)
    objective = header.get("objective", "")
    if (slope := float(objective.partition("sigmoid:")[2] or 1)) != 1:
        scores = graph.add("Mul", scores, slope)
    return invert_link(graph, scores, _LINKS.get(objective.partition(" ")[0], "identity"))


def _parse_fields(text: str) -> dict[str, str]:
    return dict(line.partition("=")[::2] for line in text.splitlines())


def _read_tree(fields: dict[str, str], target: int) -> Tree:
    """Read a tree as its splits followed by its leaves, which LightGBM numbers -1, -2 and so on."""
    leaves = int(fields["num_leaves"])

    def read(name: str, dtype: Any = np.int64) -> Array:
        return np.array(fields[name].split() + ["0"] * leaves, dtype=dtype)

    def read_children(name: str) -> Array:
        children = read(name)
        return np.select([children > 0, children < 0], [children, leaves - 1 + ~children], -1)

    kinds, thresholds = read("decision_type"), read("threshold", np.float64)
    if (kinds & _CATEGORICAL).any():
        raise NotCompiledError(
            "LightGBM's categorical splits have no ONNX converter", code="NoConverter"
        )
    if (kinds & _ZERO_IS_MISSING).any() or fields.get("is_linear") == "1":
        raise NotCompiledError(
            "LightGBM's `zero_as_missing` and `linear_tree` have no ONNX converter",
            code="NoConverter",
        )
    return Tree(
        left=read_children("left_child"),
        right=read_children("right_child"),
        feature=read("split_feature"),
        threshold=np.where(thresholds == -_ZERO, np.nextafter(-_ZERO, -1), thresholds),
        # NaN is treated as 0 if the feature had no NaN in training.
        missing_left=np.where(kinds & _NAN_IS_MISSING, kinds & _MISSING_LEFT > 0, thresholds >= 0),
        value=np.array(["0"] * (leaves - 1) + fields["leaf_value"].split(), dtype=np.float64),
        target=target,
    )
