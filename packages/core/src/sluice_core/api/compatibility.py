"""`spec.compatibility`: which differences from the stable model a candidate may have."""

from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel

UNCHECKED = "unchecked"
_Text = Annotated[str, Field(min_length=1, max_length=512)]


class ClassMapping(ApiModel):
    """One class that the candidate has renamed."""

    candidate: _Text
    """Name of the class in the candidate."""
    stable: _Text
    """Name of the same class in the stable model."""


class Compatibility(ApiModel):
    """Differences between the candidate and the stable model that do not hold the rollout."""

    accept: tuple[_Text, ...] = Field(default=(), max_length=256)
    """Differences as the status names them, for example `input/visits` or `range/age`. `input/*`
    accepts all differences of one kind. `unchecked` lets a candidate start although the interfaces
    cannot be read."""
    classes: tuple[ClassMapping, ...] = Field(default=(), max_length=256)
    """Renamed classes. Clients receive the candidate's names."""

    def accepts(self, difference: str) -> bool:
        """Return whether `accept` lists the difference or its kind."""
        return difference in self.accept or f"{difference.partition('/')[0]}/*" in self.accept
