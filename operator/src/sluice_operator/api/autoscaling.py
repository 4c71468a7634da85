"""How many replicas a revision gets by its load: `spec.autoscaling`."""

from typing import Annotated

from pydantic import Field

from sluice_operator.api.base import ApiModel
from sluice_operator.api.scalars import Decimal, Duration


class Autoscaling(ApiModel):
    """Bounds and targets for Kubernetes' HorizontalPodAutoscaler; a laptop ignores them."""

    min_replicas: Annotated[int, Field(ge=1, le=100)] = 1
    """Fewest copies of each revision."""
    max_replicas: Annotated[int, Field(ge=1, le=100)]
    """Most copies of each revision."""
    target_in_flight: Decimal = 2.0
    """Mean number of requests that one replica should have running or waiting."""
    target_latency: Duration | None = None
    """Mean time of a request, waiting included, above which busy replicas are joined by more."""
    scale_down_delay: Duration | None = None
    """How long the load must stay low before replicas are removed; without it five minutes."""
