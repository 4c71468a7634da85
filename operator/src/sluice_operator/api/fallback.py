"""What users get when the model gives no answer: `spec.fallback`."""

from enum import StrEnum

from pydantic import Field

from sluice_operator.api.base import ApiModel
from sluice_operator.api.scalars import Duration


class Datatype(StrEnum):
    """Type of a prediction in the V2 protocol."""

    BYTES = "BYTES"
    INT64 = "INT64"
    FP64 = "FP64"
    BOOL = "BOOL"


class DefaultAnswer(ApiModel):
    """The prediction for every row when no revision answers."""

    value: str = Field(max_length=64)
    """A class or a number, in quotes."""
    datatype: Datatype
    """That of the model's own output `prediction`, so that clients read both alike."""


class Fallback(ApiModel):
    """Who answers when the model fails or is too slow."""

    previous: bool = True
    """Stable answers for a candidate, and the stable before it, which stays loaded, for stable."""
    default: DefaultAnswer | None = None
    """The answer when no revision gives one; without it, users get the error."""
    timeout: Duration | None = None
    """Time after which a revision is too slow, and has failed; each one that is asked gets it."""
