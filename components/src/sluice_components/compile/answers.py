"""Conversion of an estimator's raw scores to its output."""

from dataclasses import dataclass
from typing import Any, Literal, TypeAlias

import numpy as np

from sluice_components.compile.graph import Graph

Link: TypeAlias = Literal["identity", "log", "logit", "binary", "softmax"]


@dataclass(frozen=True, slots=True)
class Answer:
    """The output tensors of an estimator."""

    values: str
    """Doubles: one column for regression, or a probability or score per class."""
    classes: str | None = None
    """The class index of each row, if it can differ from the argmax of `values`."""


def invert_link(graph: Graph, scores: str, link: Link, dtype: Any = np.float64) -> Answer:
    """Apply the inverse link in the dtype of the scores, so that ties match the original."""
    values, one = scores, dtype(1)
    if link == "log":
        values = graph.add("Exp", scores)
    elif link == "softmax":
        values = graph.add("Softmax", scores)
    elif link != "identity":
        odds = graph.add("Exp", graph.add("Neg", scores))
        values = graph.add("Div", one, graph.add("Add", odds, one))
    if link == "binary":
        values = graph.join([graph.add("Sub", one, values), values])
    return Answer(values if dtype is np.float64 else graph.cast(values, np.float64))
