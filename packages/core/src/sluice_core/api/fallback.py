"""The response that clients get when the model fails: `spec.fallback`."""

from enum import StrEnum

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Duration


class Datatype(StrEnum):
    """Type of a prediction in the V2 protocol."""

    BYTES = "BYTES"
    INT64 = "INT64"
    FP64 = "FP64"
    BOOL = "BOOL"


class DefaultAnswer(ApiModel):
    """The prediction returned for every row when no revision responds."""

    value: str = Field(max_length=64)
    """A class or a number, in quotes."""
    datatype: Datatype
    """Datatype of the model's `prediction` output, so that clients can parse both alike."""


class Fallback(ApiModel):
    """What serves a request when the model fails or times out."""

    previous: bool = True
    """Falls back from the candidate to stable, and from stable to its still loaded predecessor."""
    default: DefaultAnswer | None = None
    """The prediction to return when no revision responds. If unset, clients get the error."""
    timeout: Duration | None = None
    """Time after which a request to a revision fails. Applies to each revision that is tried."""
