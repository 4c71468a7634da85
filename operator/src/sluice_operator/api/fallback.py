"""What users get when the model gives no answer: `spec.fallback`."""

from sluice_operator.api.base import ApiModel
from sluice_operator.api.scalars import Duration


class Fallback(ApiModel):
    """Who answers when the model fails or is too slow."""

    timeout: Duration | None = None
    """Time after which the model is too slow."""
