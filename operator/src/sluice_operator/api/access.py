"""Who may ask a deployment, and how much: `spec.access`."""

from sluice_operator.api.base import ApiModel


class Access(ApiModel):
    """What the gateway demands of callers."""

    anonymous: bool = False
    """Says that callers without a token are meant to get answers."""
