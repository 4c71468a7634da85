"""What the answers of a model must keep: `spec.outputs`."""

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from sluice_operator.api.base import ApiModel
from sluice_operator.api.scalars import Decimal, SignedDecimal

Prediction = Annotated[str, Field(max_length=64)]


class OutputAction(StrEnum):
    """What becomes of an answer that is refused."""

    FLAG = "Flag"
    """Users get it as it is, marked in the output `flagged`."""
    REPLACE = "Replace"
    """Users get another value, marked in the outputs `flagged` and `replaced`."""


class Outputs(ApiModel):
    """Which answers are sensible, and what becomes of the others."""

    minimum: SignedDecimal | None = None
    """Lowest number; without it, the lowest target in the package's profile."""
    maximum: SignedDecimal | None = None
    """Highest number; without it, the highest target in the package's profile."""
    classes: tuple[Prediction, ...] = Field(default=(), max_length=32)
    """Classes that may be answered; without any, those that the model was trained on."""
    min_confidence: Decimal | None = None
    """A class with a lower probability is refused."""
    max_refused_share: Decimal | None = None
    """Share of refused rows above which an alert fires; without it, twice the share on the
    package's hold-out, and at least 0.01."""
    action: OutputAction = OutputAction.FLAG
    """What becomes of an answer that is refused."""
    replacement: Prediction | None = None
    """Replace: the class or number to answer; without it, the nearest number in the range, or the
    allowed class that was commonest in training."""
