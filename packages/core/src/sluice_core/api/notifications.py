"""Which receivers are notified about a deployment's rollouts: `spec.notifications`."""

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Name


class Notifications(ApiModel):
    """Selects receivers that an administrator has defined. A deployment cannot set a URL."""

    receivers: tuple[Name, ...] = Field(default=(), max_length=8)
    """Names of opt-in receivers. Other receivers are notified without being listed."""
