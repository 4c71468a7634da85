"""Conversion of XGBoost models from their JSON format. XGBoost compares and adds in 32 bits."""

import json
from typing import Any, Final

import numpy as np
from sluice_package.portable.session_inputs import Array

from sluice_components.compile.answers import Answer, Link, invert_link
from sluice_components.compile.features import Features
from sluice_components.compile.graph import Graph, NotCompiledError
from sluice_components.compile.trees import (
    Tree,
    add_ensemble,
    build_baseline,
    check_size,
    select_columns,
)

_LINKS: Final[dict[str, Link]] = {
    "binary:logistic": "binary",
    "multi:softprob": "softmax",
    "multi:softmax": "softmax",
    "reg:logistic": "logit",
    "count:poisson": "log",
    "reg:gamma": "log",
    "reg:tweedie": "log",
}
"""Link by objective. Other objectives are tried as plain sums and verified by the comparison."""


def convert_xgboost(graph: Graph, model: Any, features: Features) -> Answer:
    """Convert an estimator up to its best iteration, or a whole Booster, as each one predicts."""
    is_estimator = hasattr(model, "get_booster")
    booster = model.get_booster() if is_estimator else model
    if is_estimator and hasattr(model, "best_iteration"):
        booster = booster[: model.best_iteration + 1]
    learner = json.loads(booster.save_raw("json"))["learner"]
    trees, matrix = select_columns(graph, _read_trees(learner), features)
    rounded = graph.cast(matrix.tensor, np.float32)
    if not is_estimator:  # a DMatrix rejects infinity
        graph.forbid_infinite(rounded, matrix.width)
    for missing in _list_missing(model, features):
        is_missing = graph.add("Equal", rounded, np.float32(missing))
        rounded = graph.add("Where", is_missing, np.float32(np.nan), rounded)
    link = _LINKS.get(learner["objective"]["name"], "identity")
    baseline = np.broadcast_to(_read_baseline(learner, link), max(one.target for one in trees) + 1)
    scores = add_ensemble(graph, build_baseline(baseline) + trees, rounded, np.float32)
    return invert_link(graph, scores, link, np.float32)


def _list_missing(model: Any, features: Features) -> list[float]:
    """Return the values other than NaN that count as missing, including 0 for sparse input."""
    stated = getattr(model, "missing", None)
    values = [] if stated is None or np.isnan(stated) else [stated]
    return [*values, 0.0] if any(one.is_sparse for one in features) else values


def _read_baseline(learner: dict[str, Any], link: Link) -> Array:
    base = np.array(json.loads(learner["learner_model_param"]["base_score"]), dtype=np.float32)
    if link in {"binary", "logit"}:
        return np.asarray(-np.log(1 / base - 1))
    return np.log(base) if link == "log" else base


def _read_trees(learner: dict[str, Any]) -> list[Tree]:
    booster = learner["gradient_booster"]
    if booster["name"] != "gbtree":
        raise NotCompiledError(
            f"XGBoost's {booster['name']} booster has no ONNX converter", code="NoConverter"
        )
    if "c" in learner["feature_types"]:
        raise NotCompiledError(
            "XGBoost's categorical splits have no ONNX converter", code="NoConverter"
        )
    members, targets = booster["model"]["trees"], booster["model"]["tree_info"]
    check_size(sum(len(one["left_children"]) for one in members))
    return [_read_tree(one, target) for one, target in zip(members, targets, strict=True)]


def _read_tree(tree: dict[str, Any], target: int) -> Tree:
    numbers = np.array(tree["split_conditions"], dtype=np.float32)
    return Tree(
        left=np.array(tree["left_children"]),
        right=np.array(tree["right_children"]),
        feature=np.array(tree["split_indices"]),
        threshold=np.nextafter(numbers, np.float32(-np.inf)),  # XGBoost sends equal values right
        missing_left=np.array(tree["default_left"]),
        value=numbers,
        target=target,
    )
