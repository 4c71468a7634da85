"""Validation of a model's predictions: `spec.outputs`."""

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Decimal, SignedDecimal

Prediction = Annotated[str, Field(max_length=64)]


class OutputAction(StrEnum):
    """The action to take on an invalid prediction."""

    FLAG = "Flag"
    """Clients get the prediction unchanged, marked in the `flagged` output."""
    REPLACE = "Replace"
    """Clients get a replacement, marked in the `flagged` and `replaced` outputs."""


class Outputs(ApiModel):
    """Which predictions are valid, and how invalid ones are handled."""

    minimum: SignedDecimal | None = None
    """Lowest valid number. Default: the lowest target in the package's profile."""
    maximum: SignedDecimal | None = None
    """Highest valid number. Default: the highest target in the package's profile."""
    classes: tuple[Prediction, ...] = Field(default=(), max_length=32)
    """Valid classes. Default: the classes that the model was trained on."""
    min_confidence: Decimal | None = None
    """A predicted class with a lower probability is invalid."""
    max_refused_share: Decimal | None = None
    """Share of invalid predictions above which an alert fires. Default: twice the share on the
    package's hold-out set, and at least 0.01.
    """
    action: OutputAction = OutputAction.FLAG
    """Action to take on an invalid prediction."""
    replacement: Prediction | None = None
    """Replace: the class or number to return. Default: the nearest number in the range, or the
    valid class that was most frequent in training.
    """
