"""Sketches of a model's predictions, which complement the profile of its data."""

from collections import Counter
from collections.abc import Sequence
from typing import Self

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.category_sketch import CategorySketch
from sluice_package.errors import ProfileError
from sluice_package.number_sketch import NumberSketch
from sluice_package.sketch import Sketch, merge_sketches


class AnswerProfile(BaseModel):
    """Mergeable sketches of one model's predictions on a set of rows."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    rows: int = Field(ge=0)
    prediction: Sketch
    """Predicted classes as canonical strings, as in the ledger, or a regression's predictions."""
    confidence: NumberSketch | None = None
    """Probabilities of the predicted classes, or None if the model provides none."""

    @classmethod
    def from_classes(
        cls, predictions: Sequence[str], confidence: NDArray[np.float64] | None = None
    ) -> Self:
        """Build the profile of a classifier's predictions.

        Shapes: confidence: (rows,) float64, one per prediction.
        """
        if confidence is not None and len(confidence) != len(predictions):
            raise ProfileError(
                f"The numbers of predictions ({len(predictions)}) and confidences"
                f" ({len(confidence)}) differ",
                hint="pass one confidence per prediction",
                code="LengthMismatch",
            )
        return cls(
            rows=len(predictions),
            prediction=CategorySketch.from_counts(Counter(predictions), missing=0),
            confidence=None if confidence is None else NumberSketch.from_values(confidence),
        )

    @classmethod
    def from_numbers(cls, predictions: NDArray[np.float64]) -> Self:
        """Build the profile of a regression model's predictions.

        Shapes: predictions: (rows,) float64.
        """
        return cls(rows=len(predictions), prediction=NumberSketch.from_values(predictions))

    def merge(self, other: "AnswerProfile") -> "AnswerProfile":
        """Return the combined profile of both sets of rows. All counts are exact.

        Raises:
            ProfileError: Only one profile has confidences, or the predictions differ in kind.
        """
        if (self.confidence is None) != (other.confidence is None):
            raise ProfileError(
                "Only one profile has confidences",
                hint="merge profiles of the same model",
                code="IncompatibleProfiles",
            )
        confidence = None
        if self.confidence is not None and other.confidence is not None:
            confidence = self.confidence.merge(other.confidence)
        return AnswerProfile(
            rows=self.rows + other.rows,
            prediction=merge_sketches("Prediction", self.prediction, other.prediction),
            confidence=confidence,
        )
