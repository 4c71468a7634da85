"""From the scores of an estimator to its answer."""

from dataclasses import dataclass
from typing import Any, Literal, TypeAlias

import numpy as np

from sluice_components.compile.graph import Graph

Link: TypeAlias = Literal["identity", "log", "logit", "binary", "softmax"]


@dataclass(frozen=True, slots=True)
class Answer:
    """The last tensors of an estimator."""

    values: str
    """Doubles: one column of numbers, or for each class a probability, or else a score."""
    classes: str | None = None
    """The index of each row's class, if that may be another than the first largest value's."""


def invert_link(graph: Graph, scores: str, link: Link, dtype: Any = np.float64) -> Answer:
    """Computed in the type of the scores, so that what is a tie to the original is one here."""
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
    return Answer(graph.cast(values, np.float64))
