"""Conversion of a pipeline's final estimator and of the meta-estimators that wrap it."""

from collections.abc import Callable
from typing import Any, Final

import numpy as np

from sluice_components.compile.answers import Answer, invert_link
from sluice_components.compile.features import Features, multiply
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


def convert_estimator(graph: Graph, model: Any, features: Features) -> Answer:
    """Convert a fitted estimator. A user-defined subclass is not treated as its parent class."""
    path = f"{type(model).__module__}.{type(model).__name__}"
    found = (convert for prefix, convert in _CONVERTERS.items() if path.startswith(prefix))
    return next(found, convert_other_estimator)(graph, model, features)


def _convert_pipeline(graph: Graph, pipeline: Any, features: Features) -> Answer:
    for _, step in pipeline.steps[:-1]:
        features = convert_transformer(graph, step, features)
    return convert_estimator(graph, pipeline[-1], features)


def _convert_search(graph: Graph, search: Any, features: Features) -> Answer:
    return convert_estimator(graph, search.best_estimator_, features)


def _convert_vote(graph: Graph, vote: Any, features: Features) -> Answer:
    if getattr(vote, "voting", "soft") != "soft":
        raise NotCompiledError(
            "VotingClassifier with hard voting has no ONNX converter", code="NoConverter"
        )
    graph.cutoff = None  # a tie depends on the last bits of every member
    stated = vote._weights_not_none  # noqa: SLF001 - excludes dropped estimators
    weights = np.array(stated or [1] * len(vote.estimators_), dtype=np.float64)
    terms = [
        graph.add("Mul", convert_estimator(graph, one, features).values, weight)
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
