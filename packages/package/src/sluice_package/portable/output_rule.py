"""Target limits and the decision threshold, shared by evaluation, servers, batches and bundles."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, Final, Self

import numpy as np

from .session_inputs import Array

PROBABILITY_PREFIX: Final = "probability_"
"""Prefix of the column that holds the probability of one class."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OutputRule:
    """How the raw output of a model becomes a prediction. The default changes nothing."""

    minimum: float | None = None
    maximum: float | None = None
    positive: str | None = None
    """The positive class of a binary classifier. The default is the model's second class."""
    threshold: float | None = None
    """The positive class is predicted if its probability is at least this value."""

    @classmethod
    def from_contract(cls, contract: Mapping[str, Any]) -> Self:
        """Read the rule from the JSON form of a contract."""
        return cls(**{field.name: contract.get(field.name) for field in fields(cls)})

    def clip(self, numbers: Array) -> Array:
        """Return the numbers within the limits. Non-finite values remain, as they are errors."""
        if self.minimum is None and self.maximum is None:
            return numbers
        return np.where(np.isfinite(numbers), np.clip(numbers, self.minimum, self.maximum), numbers)

    def find_interval(self, predictions: Array, margin: Array) -> tuple[list[float], list[float]]:
        """Return the lower and upper bounds around clipped predictions."""
        return self.clip(predictions - margin).tolist(), self.clip(predictions + margin).tolist()

    def apply_threshold(self, probabilities: Array, classes: Sequence[str]) -> Array:
        """Return the index of each row's class, given the probabilities of two classes."""
        assert self.threshold is not None
        positive = 1 if self.positive is None else classes.index(self.positive)
        is_positive = reaches_threshold(probabilities[:, positive], self.threshold)
        chosen: Array = np.where(is_positive, positive, 1 - positive)
        return chosen


def reaches_threshold(scores: Any, threshold: float) -> Any:
    """Return whether scores are at least the threshold, or equal it in a lower precision."""
    single, half = round_threshold(threshold)
    return (scores >= threshold) | (scores == single) | (scores == half)


def round_threshold(threshold: float) -> tuple[float, float]:
    """Return a threshold in single and half precision: 0.7 is 0.69999999, and 0.1 is 0.099976.

    Half precision keeps three digits. A longer threshold stays as it is, or 0.5 would reach 0.5001.
    """
    with np.errstate(over="ignore"):
        single, half = float(np.float32(threshold)), float(np.float16(threshold))
    return single, half if float(f"{half:.3g}") == threshold else threshold


NO_RULE: Final = OutputRule()


def scale_margin(predictions: Array, margin: float, power: float, least: float) -> Array:
    """Return each prediction's margin, given the fields of a `PredictionInterval`."""
    margins: Array = margin * np.maximum(np.abs(predictions), least) ** power
    return margins
