"""Conversion of a model to an ONNX file. docs/internals/compilation.md lists the tensors."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import numpy as np
from sluice_package.compiled import Inputs
from sluice_package.contract import Contract
from sluice_package.schema import ColumnType

from sluice_components.compile.answers import Answer, invert_link
from sluice_components.compile.features import Feature, Features, Numbers, Texts, Times, multiply
from sluice_components.compile.graph import Graph, NotCompiledError
from sluice_components.compile.lightgbm_trees import convert_lightgbm
from sluice_components.compile.other_steps import convert_other_estimator
from sluice_components.compile.sklearn_trees import (
    LINKS,
    convert_boosting,
    convert_forest,
    convert_histogram_boosting,
)
from sluice_components.compile.transformers import convert_transformer
from sluice_components.compile.xgboost_trees import convert_xgboost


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
    answer = _convert_estimator(graph, getattr(model, "native", model), features)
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


def _convert_estimator(graph: Graph, model: Any, features: Features) -> Answer:
    """Convert a fitted estimator. A user-defined subclass is not treated as its parent class."""
    path = f"{type(model).__module__}.{type(model).__name__}"
    found = (convert for prefix, convert in _CONVERTERS.items() if path.startswith(prefix))
    return next(found, convert_other_estimator)(graph, model, features)


def _convert_pipeline(graph: Graph, pipeline: Any, features: Features) -> Answer:
    for _, step in pipeline.steps[:-1]:
        features = convert_transformer(graph, step, features)
    return _convert_estimator(graph, pipeline[-1], features)


def _convert_search(graph: Graph, search: Any, features: Features) -> Answer:
    return _convert_estimator(graph, search.best_estimator_, features)


def _convert_vote(graph: Graph, vote: Any, features: Features) -> Answer:
    if getattr(vote, "voting", "soft") != "soft":
        raise NotCompiledError(
            "VotingClassifier with hard voting has no ONNX converter", code="NoConverter"
        )
    graph.cutoff = None  # a tie depends on the last bits of every member
    stated = vote._weights_not_none  # noqa: SLF001 - excludes dropped estimators
    weights = np.array(stated or [1] * len(vote.estimators_), dtype=np.float64)
    terms = [
        graph.add("Mul", _convert_estimator(graph, one, features).values, weight)
        for one, weight in zip(vote.estimators_, weights, strict=True)
    ]
    return Answer(graph.add("Div", graph.add("Sum", *terms), weights.sum()))


def _convert_linear(graph: Graph, model: Any, features: Features) -> Answer:
    is_logistic = type(model).__name__.startswith("LogisticRegression")
    if not hasattr(model, "coef_") or (hasattr(model, "predict_proba") and not is_logistic):
        return convert_other_estimator(graph, model, features)
    weights = np.atleast_2d(model.coef_).T
    intercept = np.asarray(model.intercept_, dtype=np.float64)
    scores = graph.add("Add", multiply(graph, features, weights), intercept)
    is_single = weights.shape[1] == 1
    if is_logistic:
        return invert_link(graph, scores, "binary" if is_single else "softmax")
    if loss := getattr(model, "_base_loss", None):
        return invert_link(graph, scores, LINKS[type(loss.link).__name__])
    if hasattr(model, "classes_") and is_single:
        return Answer(graph.join([graph.add("Neg", scores), scores]))
    return Answer(scores)


_CONVERTERS: Final[dict[str, Callable[[Graph, Any, Features], Answer]]] = {
    "sklearn.pipeline.Pipeline": _convert_pipeline,
    "sklearn.model_selection._search": _convert_search,
    "sklearn.ensemble._voting.": _convert_vote,
    "sklearn.linear_model.": _convert_linear,
    "sklearn.svm._classes.Linear": _convert_linear,
    "sklearn.tree.": convert_forest,
    "sklearn.ensemble._forest.": convert_forest,
    "sklearn.ensemble._gb.": convert_boosting,
    "sklearn.ensemble._hist_gradient_boosting.": convert_histogram_boosting,
    "lightgbm.": convert_lightgbm,
    "xgboost.": convert_xgboost,
}
"""Converters by prefix of the fully qualified class name."""
