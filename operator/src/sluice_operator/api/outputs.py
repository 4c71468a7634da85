"""What the answers of a model must keep: `spec.outputs`."""

from sluice_operator.api.base import ApiModel
from sluice_operator.api.scalars import SignedDecimal


class Outputs(ApiModel):
    """Which answers are sensible, and what becomes of the others."""

    minimum: SignedDecimal | None = None
    """Lowest number; without it, by the profile of the package."""
