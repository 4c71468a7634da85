"""Conversion of a model to an ONNX file. docs/internals/compilation.md lists the tensors."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import numpy as np
from sluice_package.compiled import Inputs
from sluice_package.contract import Contract
from sluice_package.schema import ColumnType

from sluice_components.compile.estimators import convert_estimator
from sluice_components.compile.features import Feature, Numbers, Texts, Times
from sluice_components.compile.graph import Graph


@dataclass(frozen=True, slots=True, kw_only=True)
class Conversion:
    """An ONNX file that has not been compared yet."""

    content: bytes
    inputs: Inputs
    learned: Mapping[str, list[Any]] = field(default_factory=dict)
    """The categories, words and split values to probe, by input column."""


def plan_inputs(contract: Contract) -> Inputs:
    """Return the columns of each input tensor, in contract order."""

    def select(*types: ColumnType) -> tuple[str, ...]:
        return tuple(column.name for column in contract.input.columns if column.type in types)

    return Inputs(
        numbers=select(ColumnType.INTEGER, ColumnType.FLOAT, ColumnType.BOOLEAN),
        texts=select(ColumnType.STRING),
        times=select(ColumnType.TIMESTAMP),
    )


def convert_model(model: Any, contract: Contract) -> Conversion:
    """Convert a whole pipeline or, for an imported model, its `native` model.

    Raises:
        NotCompiledError: A step has no converter, or is too large.
    """
    graph, inputs = Graph(), plan_inputs(contract)
    by_name = _add_inputs(graph, inputs)
    features = [by_name[column.name] for column in contract.input.columns]
    graph.cutoff = _find_cutoff(contract)
    answer = convert_estimator(graph, getattr(model, "native", model), features)
    graph.require_finite(graph.add("ReduceSum", answer.values, [1]), 1)
    if not contract.classes:
        graph.add_output("prediction", graph.add("Squeeze", answer.values, [1]), np.float64, "rows")
    else:
        places = answer.classes or graph.add("ArgMax", answer.values, axis=1, keepdims=0)
        graph.add_output("prediction", places, np.int64, "rows")
        if hasattr(model, "predict_proba"):
            shape = "rows", len(contract.classes)
            graph.add_output("probabilities", answer.values, np.float64, *shape)
    inputs = inputs.model_copy(update={"words": tuple(graph.word_rules)})
    return Conversion(content=graph.finish(), inputs=inputs, learned=graph.learned)


def _find_cutoff(contract: Contract) -> float:
    if contract.threshold is None:
        return 0.5
    is_first = contract.positive == contract.classes[0]
    return 1 - contract.threshold if is_first else contract.threshold


def _add_inputs(graph: Graph, inputs: Inputs) -> dict[str, Feature]:
    features: dict[str, Feature] = {}
    kinds = ("numbers", Numbers, np.float64), ("texts", Texts, object), ("times", Times, np.int64)
    for tensor, kind, dtype in kinds:
        if names := getattr(inputs, tensor):
            block = kind(graph.add_input(tensor, dtype, "rows", len(names)), len(names))
            features |= {name: Feature(block, place, name) for place, name in enumerate(names)}
    if inputs.texts:
        graph.add_input("missing_texts", np.bool_, "rows", len(inputs.texts))
    return features
