"""Two models with 20 numeric inputs, and minimal ONNX graphs of them for the peers."""

import json
import pickle
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import sluice
from lightgbm import LGBMClassifier
from onnx import helper
from onnx.numpy_helper import from_array
from sklearn.ensemble import RandomForestClassifier

COLUMNS = [f"x{place}" for place in range(20)]
MODELS = ("boosted", "forest")


def draw(rows: int, seed: int) -> tuple[pd.DataFrame, Any]:
    """Return random inputs and their labels."""
    dice = np.random.default_rng(seed)
    x = dice.normal(size=(rows, len(COLUMNS))).clip(-3, 3).round(3)
    score = x @ np.linspace(1, 0, len(COLUMNS)) ** 3 + x[:, 0] * x[:, 1] + np.sin(2 * x[:, 2])
    return pd.DataFrame(x, columns=COLUMNS), (score + dice.normal(size=rows) > 0).astype(int)


def build_bodies(rows: int, count: int) -> list[bytes]:
    """Return different requests with this many records each."""
    records = draw(rows * count, 3)[0].to_dict("records")
    parts = (records[at : at + rows] for at in range(0, len(records), rows))
    return [json.dumps({"instances": part}, separators=(",", ":")).encode() for part in parts]


def prepare_models(client: sluice.Client) -> None:
    """Fit both models, register them, and write the peers' files to the working directory."""
    boosted = LGBMClassifier(n_estimators=200, n_jobs=1, verbosity=-1, random_state=0)
    forest = RandomForestClassifier(100, max_depth=10, random_state=0)
    sample, labels = draw(2_000, 1)
    for name, model in zip(MODELS, (boosted, forest), strict=True):
        model.fit(*draw(5_000, 0))
        Path(f"{name}.pkl").write_bytes(pickle.dumps(model))
        client.import_model(model, sample.assign(y=labels), target="y", name=name)
    trees = [
        _read_boosted(one["tree_structure"]) for one in boosted.booster_.dump_model()["tree_info"]
    ]
    Path("boosted.onnx").write_bytes(_to_onnx(trees, "f8", "Sigmoid"))
    trees = [_read_forest(one.tree_, 0, len(forest)) for one in forest]
    Path("forest.onnx").write_bytes(_to_onnx(trees, "f4", "Identity"))


def _read_boosted(node: Any) -> Any:
    """Return a leaf's value, or the feature, threshold and children of a split."""
    if "leaf_value" in node:
        return node["leaf_value"]
    children = (_read_boosted(node[side]) for side in ("left_child", "right_child"))
    return node["split_feature"], node["threshold"], *children


def _read_forest(tree: Any, at: int, trees: int) -> Any:
    if tree.children_left[at] < 0:
        return tree.value[at, 0, 1] / trees
    edge = np.float32(tree.threshold[at])
    edge = edge if edge <= tree.threshold[at] else np.nextafter(edge, np.float32("-inf"))
    sides = (tree.children_left, tree.children_right)
    return int(tree.feature[at]), edge, *(_read_forest(tree, side[at], trees) for side in sides)


def _to_onnx(trees: list[Any], dtype: str, link: str) -> bytes:
    splits, leaves = list[Any](), list[float]()

    def add(node: Any) -> tuple[int, int]:
        if not isinstance(node, tuple):
            leaves.append(node)
            return len(leaves) - 1, 1
        at = len(splits)
        splits.append(None)
        splits[at] = (node[0], node[1], *add(node[2]), *add(node[3]))
        return at, 0

    roots = [add(tree)[0] for tree in trees]
    feature, edge, left, left_leaf, right, right_leaf = zip(*splits, strict=True)
    ensemble = helper.make_node(
        "TreeEnsemble",
        ["x"],
        ["sum"],
        domain="ai.onnx.ml",
        n_targets=1,
        tree_roots=roots,
        nodes_modes=from_array(np.zeros(len(splits), np.uint8)),
        nodes_featureids=feature,
        nodes_splits=from_array(np.array(edge, dtype)),
        nodes_truenodeids=left,
        nodes_trueleafs=left_leaf,
        nodes_falsenodeids=right,
        nodes_falseleafs=right_leaf,
        leaf_targetids=[0] * len(leaves),
        leaf_weights=from_array(np.array(leaves, dtype)),
    )
    kind = helper.np_dtype_to_tensor_dtype(np.dtype(dtype))
    x = helper.make_tensor_value_info("x", kind, [None, len(COLUMNS)])
    p = helper.make_tensor_value_info("p", kind, [None, 1])
    graph = helper.make_graph([ensemble, helper.make_node(link, ["sum"], ["p"])], "model", [x], [p])
    opsets = [helper.make_opsetid("", 21), helper.make_opsetid("ai.onnx.ml", 5)]
    return bytes(helper.make_model(graph, opset_imports=opsets, ir_version=10).SerializeToString())
